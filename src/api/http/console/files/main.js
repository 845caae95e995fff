// Chooses the view, and keeps the frame around it up to date.

import { isPassing, logOut, logins } from "./api.js";
import { listView } from "./browse.js";
import { closeDialogs } from "./dialog.js";
import { byId, fill, messageOf, notice, setText } from "./dom.js";
import { healthView } from "./health.js";
import { keyView } from "./key.js";
import { loginView } from "./login.js";
import { queryView } from "./query.js";
import { parseRoute } from "./route.js";
import { searchView } from "./search.js";
import { followBuckets } from "./sidebar.js";
import { followStatus, server } from "./status.js";

const main = byId("view");
/** Ends with the login. */
let session = new AbortController();
/** Ends with the view. */
let view = new AbortController();

function leaveView() {
  view.abort();
  view = new AbortController();
  closeDialogs();
  notice("");
}

function showView() {
  const searching = document.activeElement?.closest("[role=search]");
  leaveView();
  const route = parseRoute(location.hash);
  byId("to-health").setAttribute("aria-current", route ? "false" : "page");
  byId("to-data").setAttribute("aria-current", route ? "page" : "false");
  if (!route) fill(main, ...healthView(view.signal));
  else if (route.where && route.names.length === 2) fill(main, ...queryView(route, view.signal));
  else if ((route.query || route.sort) && route.names.length === 2) fill(main, ...searchView(route, view.signal));
  else fill(main, ...(route.names.length === 3 ? keyView(route.names, view.signal) : listView(route, view.signal)));
  const start = (searching && main.querySelector("input")) || main.querySelector("h1");
  scrollTo(0, 0);
  start?.focus();
}

function showFrame() {
  const { status, error } = server;
  setText(byId("trouble"), error ? `${messageOf(error)}${isPassing(error) ? " Retrying automatically." : ""}` : "");
  if (!status) return;
  setText(byId("user"), status.user ?? "");
  byId("account").hidden = status.user === null;
}

function showLogin() {
  session.abort();
  leaveView();
  logOut();
  setText(byId("trouble"), "");
  byId("account").hidden = true;
  fill(main, loginView(start));
  main.querySelector("input")?.focus();
}

function start() {
  session = new AbortController();
  const { signal } = session;
  window.addEventListener("hashchange", showView, { signal });
  logins.addEventListener("needed", showLogin, { signal });
  followStatus(signal);
  followBuckets(byId("sidebar"), signal);
  showView();
}

history.scrollRestoration = "manual";
server.events.addEventListener("change", showFrame);
byId("log-out").addEventListener("click", showLogin);
start();
