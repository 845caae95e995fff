// Shows how to write the first map, if the server has no data.

import { get, isPassing, pathOf, request } from "./api.js";
import { button, fill, h } from "./dom.js";
import { loader } from "./live.js";
import { linkTo } from "./route.js";
import { watch } from "./watch.js";

/** @import { Bytes } from "./bytes.js" */

const FIRST_MAP = { update: { visits_counter: 1, address_map: { update: { city_register: "Denpasar" } } } };

/**
 * @param {AbortSignal} signal
 * @returns {Promise<Bytes | undefined>} a bucket type for maps, if the user sees one and no data
 */
async function typeForFirstMap(signal) {
  /** @type {{types: {name: Bytes, datatype: string | null}[], next: Bytes | null}} */
  const { types, next } = await get("/types", [], signal);
  if (next !== null) return undefined;
  for (const { name } of types) {
    if ((await get(`${pathOf([name])}/buckets`, [["limit", 1]], signal)).buckets.length > 0) return undefined;
  }
  return types.find(({ datatype }) => datatype === "map")?.name;
}

/**
 * @param {Bytes[]} names
 * @param {string | null} user
 * @param {AbortSignal} signal
 */
function instructions(names, user, signal) {
  const command = [
    `curl${user === null ? "" : ` -u '${user.replaceAll("'", "'\\''")}'`} '${location.origin}/v1${pathOf(names)}'`,
    "-H 'Content-Type: application/json'",
    `-d '${JSON.stringify(FIRST_MAP)}'`,
  ].join(" \\\n  ");
  async function write() {
    await request(pathOf(names), { method: "POST", body: FIRST_MAP });
    location.hash = linkTo({ names });
  }
  const tools = h("div", { class: "tools", "aria-live": "polite" }, button("Write it for me", write, { class: "primary" }));
  const link = h("a", { href: linkTo({ names }) }, "The map was created. Open it");
  watch(pathOf(names), signal, ({ type }) => type && !link.isConnected && fill(tools, link), () => {});
  return h(
    "section",
    { class: "card welcome" },
    h("h2", {}, "Write your first map"),
    h("p", {}, "There is no data here yet. Run this in a terminal:"),
    h("pre", { tabindex: 0 }, command),
    tools,
  );
}

/** @param {AbortSignal} signal */
export function welcome(signal) {
  const node = h("div");
  const { problem, refresh } = loader(signal, async () => {
    // A server that refuses listings is not known to be empty.
    const type = await typeForFirstMap(signal).catch((error) => (isPassing(error) ? Promise.reject(error) : undefined));
    if (type === undefined) return;
    const { user } = await get("/status", [], signal);
    node.append(instructions([type, "users", "alice"], user, signal));
  });
  refresh();
  return fill(node, problem);
}
