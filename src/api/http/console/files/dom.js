// Builds elements. Strings always become text nodes, so data is never read as markup.

/** @typedef {Node | string | false | null | undefined} Child */
/** @typedef {Record<string, string | number | boolean | undefined>} Attributes */

/**
 * @template {Element} E
 * @param {E} element
 * @param {Child[]} children
 */
export function fill(element, ...children) {
  element.replaceChildren(...children.flatMap((child) => (child ? [child] : [])));
  return element;
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 */
export function withAttributes(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== false && value !== undefined) element.setAttribute(name, value === true ? "" : String(value));
  }
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  return fill(withAttributes(document.createElement(tag), attributes), ...children);
}

/** @param {string} id of an element of index.html */
export function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/**
 * Leaves equal text alone, so that a selection stays and a screen reader does not repeat it.
 * @param {Element} element
 * @param {string} text
 */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** @param {unknown} error */
export function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}

let noticeTimer = 0;

/**
 * Shows a line at the bottom of the window for some seconds.
 * @param {string} text
 */
export function notice(text, failed = false) {
  const line = byId("notice");
  line.textContent = text;
  line.classList.toggle("failed", failed);
  clearTimeout(noticeTimer);
  noticeTimer = window.setTimeout(() => line.replaceChildren(), failed ? 10000 : 3000);
}

/**
 * A button whose failures become a notice. With `aria-disabled` it does nothing, but keeps the focus.
 * @param {Child} label
 * @param {() => unknown} action
 * @param {Attributes} attributes
 */
export function button(label, action, attributes = {}) {
  const element = h("button", { type: "button", ...attributes }, label);
  element.addEventListener("click", async () => {
    try {
      if (element.getAttribute("aria-disabled") !== "true") await action();
    } catch (error) {
      notice(messageOf(error), true);
    }
  });
  return element;
}

let lastId = 0;

/**
 * @param {string} label
 * @param {HTMLElement} control
 * @param {Child[]} beside
 */
export function labelled(label, control, ...beside) {
  control.id = `control-${++lastId}`;
  const line = h("div", { class: "line" }, control, ...beside);
  return h("div", { class: "control" }, h("label", { for: control.id }, label), line);
}

/**
 * @param {readonly string[]} options
 * @param {Attributes} attributes
 */
export function select(options, attributes = {}) {
  return h("select", attributes, ...options.map((option) => h("option", {}, option)));
}

/**
 * A form that runs one submission at a time, and shows why it has failed.
 * @param {Child[]} content
 * @param {Child[]} buttons
 * @param {() => unknown} submit
 */
export function form(content, buttons, submit) {
  const problem = h("p", { class: "problem", role: "alert" });
  const element = h("form", {}, ...content, problem, h("div", { class: "buttons" }, ...buttons));
  element.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (element.hasAttribute("aria-busy")) return;
    element.setAttribute("aria-busy", "true");
    problem.textContent = "";
    try {
      await submit();
    } catch (error) {
      problem.textContent = messageOf(error);
      element.lastElementChild?.scrollIntoView({ block: "nearest" });
    }
    element.removeAttribute("aria-busy");
  });
  return element;
}

/**
 * @template T
 * @typedef {{node: HTMLElement, show?: (item: T) => void}} Row
 */

/**
 * Returns a function that makes `list` show some items. Rows that stay are not touched, and so keep their focus and
 * state. For that, the items must always come in the same order.
 * @template T
 * @param {HTMLElement} list
 * @param {(item: T, index: number) => string} keyOf
 * @param {(item: T) => Row<T>} makeRow
 * @returns {(items: T[]) => void}
 */
export function keyedRows(list, keyOf, makeRow) {
  /** @type {Map<string, Row<T>>} */
  const rows = new Map();
  list.tabIndex = -1;
  return (items) => {
    const keys = items.map(keyOf);
    for (const [key, row] of rows) {
      if (keys.includes(key)) continue;
      if (row.node.contains(document.activeElement)) list.focus({ preventScroll: true });
      row.node.remove();
      rows.delete(key);
    }
    items.forEach((item, index) => {
      const row = rows.get(keys[index]) ?? makeRow(item);
      rows.set(keys[index], row);
      if (!row.node.parentNode) list.insertBefore(row.node, list.children[index] ?? null);
      row.show?.(item);
    });
  };
}
