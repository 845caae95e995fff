// The first view: the server's checks, its rates, its latency and its busiest keys and clients.

import { chart } from "./chart.js";
import { h, setText } from "./dom.js";
import { changing, duration, short, showInteger, size } from "./show.js";
import { server } from "./status.js";
import { topLists } from "./top.js";
import { welcome } from "./welcome.js";

/** @param {import("./status.js").Status["checks"]} checks */
function checkItems(checks) {
  // "stopping: ok" would read as if the server stopped.
  const shown = checks.filter(({ name, problem }) => name !== "stopping" || problem !== null);
  return shown.map(({ name, problem }) =>
    h("li", { class: problem === null ? "state good" : "state" }, h("b", {}, `${name}:`), ` ${problem ?? "ok"}`),
  );
}

/** @param {import("./status.js").Status["notices"]} notices */
function noticeItems(notices) {
  return notices.map(({ name, text, problem }) =>
    h("li", { class: problem === null ? "state good" : "state" }, h("b", {}, `${name}:`), ` ${text}${problem === null ? "" : `; ${problem}`}`),
  );
}

/** @param {import("./status.js").Status["resources"] | null} resources */
function resourceItems(resources) {
  if (!resources) return [];
  const { memory_bytes, data_bytes, disk_free_bytes, disk_size_bytes, connections } = resources;
  /** @type {(name: string, number: number | null, format: (number: number) => string, rest?: string) => import("./dom.js").Child} */
  const item = (name, number, format, rest) =>
    number !== null && h("li", { class: "card" }, h("div", {}, name), h("b", {}, format(number)), rest && " ", rest && h("span", {}, rest));
  return [
    item("Memory", memory_bytes, size),
    item("Data on disk", data_bytes, size),
    item("Free on disk", disk_free_bytes, size, disk_size_bytes === null ? "" : `of ${size(disk_size_bytes)}`),
    item("Connections", connections, showInteger),
  ];
}

/** @param {AbortSignal} signal */
export function healthView(signal) {
  document.title = "Health · Ombak";
  const readiness = h("span", { class: "state", role: "status" });
  const identity = h("span", { class: "end hint" });
  const checks = h("ul", { class: "checks", "aria-label": "Checks" });
  const showChecks = changing(checks, checkItems, false);
  const notices = h("ul", { class: "checks", "aria-label": "Archive" });
  const showNotices = changing(notices, noticeItems, false);
  const resources = h("ul", { class: "resources", "aria-label": "Resources" });
  const showResources = changing(resources, resourceItems, false);
  const charts = [
    chart({
      title: "Requests per second",
      series: { pbc: "Protocol Buffers", http: "HTTP", grpc: "gRPC", errors: "Errors" },
      format: (rate) => `${short(rate)}/s`,
      least: 10,
    }),
    chart({ title: "Latency", series: { p50: "Median", p95: "95th percentile", p99: "99th percentile" }, format: duration, least: 0.001 }),
  ];

  function draw() {
    const { status, error, samples } = server;
    setText(readiness, status ? (status.ready ? "Ready" : "Not ready") : error ? "Unknown" : "");
    readiness.classList.toggle("good", Boolean(status?.ready));
    if (status) setText(identity, `${status.node} · version ${status.version}`);
    showChecks(status?.checks ?? []);
    showNotices(status?.notices ?? []);
    showResources(status?.resources ?? null);
    for (const { draw } of charts) draw(samples);
  }
  server.events.addEventListener("change", draw, { signal });
  window.addEventListener("resize", draw, { signal });
  // The charts need their width, which they have once they are on the page.
  requestAnimationFrame(draw);

  return [
    h("div", { class: "heading" }, h("h1", { tabindex: -1 }, "Health"), readiness, identity),
    checks,
    notices,
    welcome(signal),
    resources,
    h("div", { class: "charts" }, ...charts.map(({ node }) => node)),
    topLists(signal),
  ];
}
