// The properties of a bucket, and when its keys expire.

import { getData, pathOf } from "./api.js";
import { fill, h, setText } from "./dom.js";
import { RETRY_MS, loader } from "./live.js";
import { plural, showBytes, spell } from "./show.js";

const UNITS_MS = { day: 86400000, hour: 3600000, minute: 60000, second: 1000 };

/**
 * @param {number | null} milliseconds
 * @param {string} [field] that holds the deadline of each key
 */
function expiry(milliseconds, field) {
  const deadline = field && `at the time in ${spell(field)}`;
  if (!milliseconds) return deadline ? `Keys expire ${deadline}` : "Keys do not expire";
  const [unit, size] = Object.entries(UNITS_MS).find(([, size]) => milliseconds % size === 0) ?? ["millisecond", 1];
  return `Keys expire ${deadline ? `${deadline}, or else ` : ""}${plural(milliseconds / size, unit)} after their last write`;
}

/**
 * @param {import("./bytes.js").Bytes[]} bucket with its type
 * @param {AbortSignal} signal
 */
export function propertiesPanel(bucket, signal) {
  const hint = h("span", { class: "hint" });
  const list = h("dl");
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let nextPoll;
  const { problem, refresh } = loader(signal, async () => {
    const { props, expire_after_ms, index_builds = {} } = await getData(`${pathOf(bucket)}/props`, [], signal);
    const builds = Object.entries(index_builds).map(([name, maps]) => ` · Building the index ${spell(name)}: ${plural(maps, "map")} read`);
    setText(hint, ` · ${expiry(expire_after_ms, props.expire_at_field)}${builds.join("")}`);
    clearTimeout(nextPoll);
    if (builds.length > 0) nextPoll = setTimeout(refresh, RETRY_MS);
    const rows = Object.entries(props).flatMap(([name, value]) => [
      h("dt", {}, showBytes(name)),
      h("dd", {}, showBytes(typeof value === "string" ? value : JSON.stringify(value))),
    ]);
    fill(list, ...rows);
  });
  refresh();
  const node = h("details", { class: "properties" }, h("summary", {}, "Properties", hint), problem, list);
  node.addEventListener("toggle", () => node.open && refresh());
  return node;
}
