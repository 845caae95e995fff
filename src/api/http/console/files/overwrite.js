// A dialog whose write replaces a value. It warns if a client has written that value since the dialog opened.

import { DELETED, hasCode } from "./api.js";
import { ask } from "./dialog.js";
import { h } from "./dom.js";
import { loader } from "./live.js";
import { warning } from "./warning.js";

/** A map's tag also changes with its other fields, so a failed condition need not be a conflict. */
const ATTEMPTS_MAX = 4;

/**
 * @template T
 * @typedef {object} Target
 * @property {() => Promise<T>} read the present value
 * @property {(now: T) => import("./dom.js").Child[] | undefined} conflict shows the newer write that would be lost, if any
 * @property {(now: T, tag: string) => Promise<unknown>} save on the condition that the key has this tag
 */

/**
 * @template T
 * @param {import("./part.js").Part} part
 * @param {Omit<Parameters<typeof ask>[0], "submit">} question
 * @param {Target<T>} target
 */
export function askToOverwrite(part, question, { read, conflict, save }) {
  const newer = warning("Overwrite the other change");
  const unguarded = warning("Accept the risk");

  async function look() {
    const now = await read().catch((error) => {
      if (!hasCode(error, "not_found")) throw error;
      newer.clear();
      throw new Error(DELETED);
    });
    const content = conflict(now);
    if (content) newer.raise(JSON.stringify(now), h("p", {}, "The value has changed since you opened the dialog. It is now:"), ...content);
    else newer.clear();
    return now;
  }

  /** @param {string} tag read before the value, so that no write can come between them unnoticed */
  async function attempt(tag) {
    const now = await look();
    newer.check();
    if (tag === "*") {
      unguarded.raise("", h("p", {}, "Saving may overwrite a concurrent write. This key is too busy or too large to check for conflicts."));
      unguarded.check();
    }
    if (!closed.aborted) await save(now, tag);
  }

  async function submit() {
    problem.textContent = "";
    for (let attempts = 0; attempts < ATTEMPTS_MAX; attempts++) {
      try {
        return await attempt(await part.tag());
      } catch (error) {
        if (!hasCode(error, "precondition_failed")) throw error;
      }
    }
    await attempt("*");
  }

  const warnings = h("div", {}, newer.node, unguarded.node);
  const closed = ask({ ...question, content: [...question.content, warnings], submit });
  const { problem, refresh } = loader(closed, async () => void (await look()));
  warnings.append(problem);
  part.events.addEventListener("change", refresh, { signal: closed });
}
