// A key or a field inside its map: how to read and update it, and how to go through it in pages.

import { DELETED, Problem, getData, hasCode, request, write } from "./api.js";
import { button, h, notice } from "./dom.js";
import { loader } from "./live.js";
import { plural } from "./show.js";
import { showWhole } from "./whole.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { Query } from "./api.js" */
/** @typedef {{node: HTMLElement, refresh: () => void}} Panel */

export const PAGE_SIZE = 50;

export class Part {
  /**
   * @param {string} path of the key
   * @param {AbortSignal} signal of the view
   * @param {string[]} fields from the outermost map inwards
   * @param {EventTarget} events has the event `change` when the key changes
   */
  constructor(path, signal, fields = [], events = new EventTarget()) {
    this.path = path;
    this.signal = signal;
    this.fields = fields;
    this.events = events;
  }

  /** @param {string} field */
  child(field) {
    return new Part(this.path, this.signal, [...this.fields, field], this.events);
  }

  /**
   * @param {string} what
   * @param {Query} query
   */
  read(what, query = [], signal = this.signal) {
    /** @type {Query} */
    const fields = this.fields.map((field) => ["field", field]);
    return getData(`${this.path}/${what}`, [...fields, ...query], signal);
  }

  /** The entity tag of the whole key, or `*` if that is gone or too large to read. */
  async tag() {
    try {
      return (await request(this.path, { method: "HEAD" })).headers.get("ETag") ?? "*";
    } catch (error) {
      if (error instanceof Problem && [404, 422].includes(error.status)) return "*";
      throw error;
    }
  }

  /**
   * @param {unknown} change of this field, or the operation of a counter or set
   * @param {{context?: string, tag?: string, isNew?: boolean}} guards by default, the key must only exist
   */
  async update(change, { context, tag = "*", isNew = false } = {}) {
    const nested = this.fields.reduceRight((inner, field) => ({ [field]: inner }), change);
    const require = isNew ? [{ field: this.fields, exists: false }] : undefined;
    const body = { .../** @type {object} */ (this.fields.length ? { update: nested } : nested), context, require };
    try {
      await write("POST", this.path, { body, condition: { "If-Match": tag } });
    } catch (error) {
      if (tag !== "*" || !hasCode(error, "precondition_failed")) throw error;
      throw new Error(isNew && (await this.has("value")) ? "A field with this name already exists." : DELETED, { cause: error });
    }
  }

  /** @param {string} what */
  has(what) {
    const isMissing = (/** @type {unknown} */ error) => hasCode(error, "not_found", "no_such_field", "no_such_member");
    return this.read(what).then(() => true, (error) => hasCode(error, "wrong_type") || (!isMissing(error) && Promise.reject(error)));
  }

  /**
   * Removes what a context covers, and tells the user if a later write has kept the item.
   * @param {unknown} change
   * @param {string} context
   * @param {string} what reads the item
   */
  async remove(change, context, what) {
    await this.update(change, { context });
    if (await this.has(what).catch(() => false)) notice("It was not removed, because another client has just written it.", true);
  }
}

/**
 * Counting reads everything, so it happens only on demand.
 * @param {Part} part
 * @param {string} noun
 */
export function countButton(part, noun) {
  return button("Count", async () => notice(plural((await part.read("count")).count, noun)));
}

/**
 * @param {Part} part
 * @param {string} name of the part
 */
export function jsonButton(part, name) {
  const show = async () => showWhole(`${name}.json`, JSON.stringify((await part.read("value")).value, null, 2));
  return button("JSON", show, { "aria-label": `JSON of ${name}` });
}

/**
 * Keeps a position in a part, and shows the page that is there.
 * @template {{next: Bytes | null}} Page
 * @param {Part} part
 * @param {(position: {after?: Bytes, sought?: boolean}) => Promise<Page>} read
 * @param {(page: Page) => void} show
 */
export function pager(part, read, show) {
  /** @type {{after?: Bytes, sought?: boolean}[]} */
  const positions = [{}];
  /** @type {Bytes | null} */
  let next = null;
  const back = button("Previous", () => turn(() => positions.pop()));
  const forward = button("Next", () => turn(() => positions.push({ after: next ?? undefined })));
  const node = h("span", { class: "pager", hidden: true }, back, forward);

  const { problem, refresh } = loader(part.signal, async () => {
    const position = positions[positions.length - 1];
    try {
      const page = await read(position);
      if (position !== positions.at(-1)) return;
      next = page.next;
      show(page);
      showButtons();
    } catch (error) {
      // The event for this removal is on its way, and will take the part off the page.
      if (!hasCode(error, "not_found", "no_such_field")) throw error;
    }
  });

  function showButtons() {
    back.setAttribute("aria-disabled", String(positions.length === 1));
    forward.setAttribute("aria-disabled", String(next === null));
    node.hidden &&= positions.length === 1 && next === null;
  }

  /** @param {() => void} move */
  function turn(move) {
    move();
    next = null;
    showButtons();
    refresh();
  }

  /** @param {Bytes} name */
  const seek = (name) => turn(() => positions.push({ after: name, sought: true }));
  return { node, problem, refresh, seek };
}
