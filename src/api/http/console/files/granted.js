// Links to the buckets that the user's grants name, because such a user often may not list buckets.

import { h } from "./dom.js";
import { linkTo } from "./route.js";
import { changing, showBytes } from "./show.js";
import { server } from "./status.js";

/** @param {AbortSignal} signal */
export function grantedBuckets(signal) {
  const list = h("ul", { class: "names", "aria-label": "Your buckets" });
  /** @param {import("./status.js").Status["granted_buckets"]} buckets */
  const links = (buckets) =>
    buckets.map(({ type, bucket }) => h("li", {}, h("a", { href: linkTo({ names: [type, bucket] }) }, showBytes(type), " / ", showBytes(bucket))));
  const draw = changing(list, links, false);
  const show = () => draw(server.status?.granted_buckets ?? []);
  server.events.addEventListener("change", show, { signal });
  show();
  return list;
}
