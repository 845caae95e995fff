// A line chart of the latest samples, with their present values in its legend.

import { fill, h, withAttributes } from "./dom.js";
import { HISTORY_MS } from "./status.js";

/** @import { Sample } from "./status.js" */

const HEIGHT = 190;
const PLOT = { left: 64, right: 6, top: 10, bottom: HEIGHT - 24 };

/**
 * @param {string} tag
 * @param {import("./dom.js").Attributes} attributes
 */
function shape(tag, attributes, text = "") {
  return fill(withAttributes(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes), text);
}

/**
 * A round number that is not below `value`, and whose half is round too.
 * @param {number} value
 */
function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 4, 6].find((factor) => factor * power >= value) ?? 10);
}

/**
 * @param {(string | undefined)[]} points with gaps; a point between two gaps becomes a dot
 */
function line(points) {
  return points.map((point, i) => (!point ? "" : points[i - 1] ? `L${point}` : `M${point}h0`)).join("");
}

/**
 * @param {object} chart
 * @param {string} chart.title
 * @param {Record<string, string>} chart.series labels, by the name of the value in a sample
 * @param {(value: number) => string} chart.format with the unit
 * @param {number} chart.least the lowest top of the scale
 */
export function chart({ title, series, format, least }) {
  const picture = shape("svg", { height: HEIGHT, role: "img", "aria-label": `${title} in the last two minutes` });
  const legend = h("ul", { class: "legend" });
  const names = Object.keys(series);

  /** @param {Sample[]} samples */
  function draw(samples) {
    const latest = samples.at(-1) ?? { time: 0, values: {} };
    const right = Math.max(picture.clientWidth, 200) - PLOT.right;
    const top = ceiling(Math.max(least, ...samples.flatMap(({ values }) => names.map((name) => values[name] ?? 0))));
    const x = (/** @type {number} */ time) => right - ((latest.time - time) / HISTORY_MS) * (right - PLOT.left);
    const y = (/** @type {number} */ value) => PLOT.bottom - (value / top) * (PLOT.bottom - PLOT.top);

    const grid = [0, top / 2, top].flatMap((value) => [
      shape("path", { class: "grid", d: `M${PLOT.left} ${y(value)}H${right}` }),
      shape("text", { x: PLOT.left - 8, y: y(value) + 4, "text-anchor": "end" }, format(value)),
    ]);
    const times = [
      shape("text", { x: PLOT.left, y: HEIGHT - 4 }, "2 min ago"),
      shape("text", { x: right, y: HEIGHT - 4, "text-anchor": "end" }, "now"),
    ];
    const lines = names.map((name) => {
      const points = samples.map(({ time, values }) => (values[name] === undefined ? undefined : `${x(time)} ${y(values[name])}`));
      return shape("path", { class: `series ${name}`, d: line(points) });
    });
    fill(picture, ...grid, ...times, ...lines.reverse());

    const entries = names.map((name) => {
      const value = latest.values[name];
      return h("li", { class: name }, `${series[name]} `, h("b", {}, value === undefined ? "–" : format(value)));
    });
    fill(legend, ...entries);
  }
  return { node: h("section", { class: "card chart", "aria-label": title }, h("h2", {}, title), picture, legend), draw };
}
