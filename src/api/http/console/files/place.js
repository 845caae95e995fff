// The user's place in a list: the pages that led there, the scroll position and the focus.

import { h } from "./dom.js";
import { linkTo } from "./route.js";

/** @type {Map<number, {top: number, inTable: ScrollToOptions, link?: string | null}>} by the id of an entry of the history */
const places = new Map();

/**
 * Notes the place when the view is left. The browser cannot restore it, as the list arrives too late.
 * @param {HTMLElement} list
 * @param {AbortSignal} signal of the view
 * @returns {() => void} goes back to the noted place, once
 */
export function keepPlace(list, signal) {
  const id = history.state?.id ?? Math.random();
  history.replaceState({ ...history.state, id }, "");
  /** @type {string | null | undefined} */
  let link;
  list.addEventListener("focusin", () => (link = document.activeElement?.getAttribute("href")));
  const table = () => list.querySelector(".scrolling");
  signal.addEventListener("abort", () => {
    if (!places.has(id)) places.set(id, { top: scrollY, inTable: { top: table()?.scrollTop, left: table()?.scrollLeft }, link });
  });
  return () => {
    const place = places.get(id);
    if (!place) return;
    places.delete(id);
    [...list.querySelectorAll("a")].find((a) => a.getAttribute("href") === place.link)?.focus();
    table()?.scrollTo(place.inTable);
    scrollTo(0, place.top);
  };
}

/**
 * @param {string} label
 * @param {string[]} trail the links of the pages that lead to a page, and then its own
 */
function pageLink(label, trail) {
  const link = h("a", { href: trail.at(-1) }, label);
  link.addEventListener("click", (event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    location.hash = link.hash;
    history.replaceState({ trail: [...trail.slice(0, -1), link.hash] }, "");
  });
  return link;
}

/**
 * The API only goes forwards, so each entry of the history keeps the way to its page.
 * @param {import("./route.js").Route} route
 * @param {string} label
 */
export function pageLinks(route, label) {
  /** @type {string[]} */
  const trail = history.state?.trail ?? [linkTo(route)];
  const onward = pageLink("Next page", [...trail, ""]);
  const node = h(
    "nav",
    { class: "tools", "aria-label": label, hidden: true },
    route.after !== undefined && pageLink("First page", [linkTo({ ...route, after: undefined })]),
    trail.length > 1 && pageLink("Previous page", trail.slice(0, -1)),
    onward,
  );
  /** @param {import("./bytes.js").Bytes | null} next */
  function show(next) {
    node.hidden = route.after === undefined && next === null;
    onward.hidden = next === null;
    if (next !== null) onward.href = linkTo({ ...route, after: next });
  }
  return { node, show };
}
