// A key or a field inside its map: how to read and update it, and how to go through it in pages.

import { get, hasCode, request } from "./api.js";
import { button, h, notice } from "./dom.js";
import { loader } from "./live.js";
import { plural } from "./show.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { Query } from "./api.js" */
/** @typedef {{node: HTMLElement, refresh: () => void}} Panel */

export const PAGE_SIZE = 50;

export class Part {
  /**
   * @param {string} path of the key
   * @param {AbortSignal} signal of the view
   * @param {string[]} fields from the outermost map inwards
   */
  constructor(path, signal, fields = []) {
    this.path = path;
    this.signal = signal;
    this.fields = fields;
  }

  /** @param {string} field */
  child(field) {
    return new Part(this.path, this.signal, [...this.fields, field]);
  }

  /**
   * @param {string} what
   * @param {Query} query
   */
  read(what, query = []) {
    /** @type {Query} */
    const fields = this.fields.map((field) => ["field", field]);
    return get(`${this.path}/${what}`, [...fields, ...query], this.signal);
  }

  /**
   * @param {unknown} operation on this part
   * @param {string} [context]
   */
  async update(operation, context) {
    const whole = this.fields.reduceRight((inner, field) => ({ update: { [field]: inner } }), operation);
    await request(this.path, { method: "POST", body: { .../** @type {object} */ (whole), context } });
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
