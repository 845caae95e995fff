// A key or a field inside its map: how to read and update it, and how to go through it in pages.

import { DELETED, Problem, get, hasCode, request } from "./api.js";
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
    return get(`${this.path}/${what}`, [...fields, ...query], signal);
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
   * @param {unknown} operation on this part
   * @param {string} [context]
   * @param {string} tag that the key must have; by default it must only exist
   */
  async update(operation, context, tag = "*") {
    const whole = this.fields.reduceRight((inner, field) => ({ update: { [field]: inner } }), operation);
    const body = { .../** @type {object} */ (whole), context };
    await request(this.path, { method: "POST", body, condition: { "If-Match": tag } }).catch((error) => {
      throw tag === "*" && hasCode(error, "precondition_failed") ? new Error(DELETED) : error;
    });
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
