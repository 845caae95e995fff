// Shows how to write the first map, for as long as the server has no data.

import { get, isPassing, pathOf, write } from "./api.js";
import { button, fill, h } from "./dom.js";
import { loader, sleep, whileVisible } from "./live.js";
import { linkTo } from "./route.js";
import { showBytes } from "./show.js";

/** @import { Bytes } from "./bytes.js" */

const FIRST_MAP = { update: { visits: { $increment: 1 }, address: { city: "Denpasar" } } };
const PAUSE_MS = 2000;

/**
 * @param {AbortSignal} signal
 * @returns {Promise<{bucket?: Bytes[], mapType?: Bytes}>} a bucket that has data, or else a bucket type for maps
 */
async function survey(signal) {
  /** @type {{types: {name: Bytes, datatype: string | null}[], next: Bytes | null}} */
  const { types, next } = await get("/types", [], signal);
  if (next !== null) return {};
  for (const { name } of types) {
    const { buckets } = await get(`${pathOf([name])}/buckets`, [["limit", 1]], signal);
    if (buckets.length > 0) return { bucket: [name, buckets[0]] };
  }
  return { mapType: types.find(({ datatype }) => datatype === "map")?.name };
}

/**
 * @param {Bytes[]} names
 * @param {string | null} user
 */
function instructions(names, user) {
  const command = [
    `curl${user === null ? "" : ` -u '${user.replaceAll("'", "'\\''")}'`} '${location.origin}/v1${pathOf(names)}?document=true'`,
    "-H 'Content-Type: application/json'",
    `-d '${JSON.stringify(FIRST_MAP)}'`,
  ].join(" \\\n  ");
  async function writeMap() {
    await write("POST", pathOf(names), { body: FIRST_MAP });
    location.hash = linkTo({ names });
  }
  return h(
    "section",
    { class: "card welcome" },
    h("h2", {}, "Write your first map"),
    h("p", {}, "There is no data here yet. Run this in a terminal:"),
    h("pre", { tabindex: 0 }, command),
    h("div", { class: "tools" }, button("Write it for me", writeMap, { class: "primary" })),
  );
}

/** @param {AbortSignal} signal */
export function welcome(signal) {
  const card = h("div", { "aria-live": "polite" });
  let isEmpty = false;
  const { problem, refresh } = loader(signal, async () => {
    // A server that refuses listings is not known to be empty.
    /** @type {Awaited<ReturnType<typeof survey>>} */
    const { bucket, mapType } = await survey(signal).catch((error) => (isPassing(error) ? Promise.reject(error) : {}));
    if (isEmpty && mapType === undefined) {
      const link = bucket && h("a", { href: linkTo({ names: bucket }) }, "Data has arrived. Open ", showBytes(bucket[1]));
      fill(card, link && h("p", { class: "card" }, link));
    } else if (!isEmpty && mapType !== undefined) {
      fill(card, instructions([mapType, "users", "alice"], (await get("/status", [], signal)).user));
    }
    isEmpty = mapType !== undefined;
  });
  refresh();
  whileVisible(signal, async (visible) => {
    while (!visible.aborted) {
      await sleep(PAUSE_MS);
      if (isEmpty) refresh();
    }
  });
  return h("div", {}, problem, card);
}
