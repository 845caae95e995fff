// The fragment of the URL, which names the view. It has the paths of the API.

import { pathOf, queryOf } from "./api.js";
import { fromSegment, percentDecode } from "./bytes.js";
import { h } from "./dom.js";
import { showBytes, spell } from "./show.js";

/** @import { Bytes } from "./bytes.js" */
/** @typedef {{names: Bytes[], prefix?: Bytes, query?: Bytes, where?: Bytes, sort?: Bytes, after?: Bytes}} Route */

const DATA = /^#\/types(?:\/([^/?]+)(?:\/buckets\/([^/?]+)(?:\/keys\/([^/?]+))?)?)?\/?(?:\?(.*))?$/;

/** @param {Route} route */
export function linkTo({ names, prefix, query, where, sort, after }) {
  return `#${pathOf(names) || "/types"}${queryOf([["prefix", prefix || undefined], ["query", query || undefined], ["where", where], ["sort", sort], ["after", after]])}`;
}

/**
 * @param {string} fragment
 * @returns {Route | undefined} nothing if the fragment names no data
 */
export function parseRoute(fragment) {
  const match = DATA.exec(fragment);
  if (!match) return undefined;
  /** @param {string} name */
  const parameter = (name) => {
    const pair = match[4]?.split("&").find((pair) => pair.startsWith(`${name}=`));
    return pair && percentDecode(pair.slice(name.length + 1));
  };
  try {
    const names = match.slice(1, 4).filter(Boolean).map(fromSegment);
    return { names, prefix: parameter("prefix"), query: parameter("query"), where: parameter("where"), sort: parameter("sort"), after: parameter("after") };
  } catch {
    return undefined;
  }
}

/**
 * The heading of a view of data, below links to the levels above it.
 * @param {Bytes[]} names
 * @param {import("./dom.js").Child[]} beside
 */
export function heading(names, ...beside) {
  const labels = ["Bucket types", ...names.map(showBytes)];
  const links = names.map((_, level) => h("a", { href: linkTo({ names: names.slice(0, level) }) }, labels[level]));
  document.title = `${names.map(spell).join(" / ") || "Bucket types"} · Ombak`;
  return h(
    "div",
    {},
    h("nav", { class: "crumbs", "aria-label": "Breadcrumb" }, ...links),
    h("div", { class: "heading" }, h("h1", { tabindex: -1 }, labels[names.length]), ...beside),
  );
}
