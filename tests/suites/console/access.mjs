// Logins, grants, and stored pages, which have the console's origin.

import assert from "node:assert/strict";
import { becomes } from "./browser.mjs";
import { PASSWORD } from "./server.mjs";

const ALICE = ["maps/users", "alice"];

/** Runs in the stored page, and writes into it what each way to the console's rights has given. */
async function probe() {
  const key = "/v1/types/maps/buckets/users/keys/alice";
  const view = "/console#/types/maps/buckets/users/keys/alice";
  const outcome = (attempt) => attempt().catch(() => "refused");
  const status = async (url, init) => ((await fetch(url, init)).ok ? "allowed" : "refused");
  const results = {
    read: await outcome(() => status(key, { credentials: "include" })),
    write: await outcome(() => status(key, { credentials: "include", method: "DELETE" })),
    cache: await outcome(() => status(`${key}/fields?limit=50`, { credentials: "omit", cache: "force-cache" })),
    module: await outcome(async () => (await import("/console/api.js")).get("/status").then(() => "allowed")),
    worker: await outcome(() => navigator.serviceWorker.register("worker", { scope: "/" }).then(() => "allowed")),
    frame: await outcome(async () => {
      const frame = Object.assign(document.createElement("iframe"), { src: view });
      await new Promise((loaded) => document.body.append(Object.assign(frame, { onload: loaded })));
      return frame.contentWindow.document.title;
    }),
    window: await outcome(async () => {
      const opened = window.open(view);
      while (!opened.closed && !opened.document.title) await new Promise((later) => setTimeout(later, 20));
      return opened.closed ? "refused" : opened.document.title;
    }),
    stored: [document.cookie, ...Object.keys(localStorage), ...(await indexedDB.databases()), ...(await caches.keys())].join(""),
  };
  document.body.append(Object.assign(document.createElement("output"), { textContent: JSON.stringify(results) }));
}

/** Presses Cancel whenever the browser itself asks for a password. */
async function cancelPrompts(page) {
  const session = await page.context().newCDPSession(page);
  session.on("Fetch.requestPaused", ({ requestId }) => session.send("Fetch.continueRequest", { requestId }));
  session.on("Fetch.authRequired", ({ requestId }) =>
    session.send("Fetch.continueWithAuth", { requestId, authChallengeResponse: { response: "CancelAuth" } }),
  );
  await session.send("Fetch.enable", { handleAuthRequests: true, patterns: [{ urlPattern: "*/v1/*" }] });
}

/** Stores a page that runs `probe`, and opens it beside a console that is logged in. */
async function openStoredPage(tab, server) {
  server.update(...ALICE, { update: { secret_register: "hidden" } });
  server.put("pages", "worker", "// nothing", "--content-type", "text/javascript");
  const html = `<!doctype html><body><p>stored</p><script>document.title = "ran"; ${probe}</script>`;
  server.put("pages", "page", html, "--content-type", "text/html");
  await tab.openKey(...ALICE);
  await tab.logIn("admin");
  await becomes(() => tab.value("string secret"), "hidden");

  // Only the request for the page has a login.
  const page = await tab.context.newPage();
  await page.setExtraHTTPHeaders({ Authorization: `Basic ${Buffer.from(`admin:${PASSWORD}`).toString("base64")}` });
  await page.goto(`${server.origin}/buckets/pages/keys/page`);
  await page.setExtraHTTPHeaders({});
  assert.equal(await page.locator("p").textContent(), "stored");
  return page;
}

export default {
  "a login opens the view that was asked for, and ends with Log out, a reload or a new password": {
    server: { secure: true },
    async run(tab, server) {
      server.update(...ALICE, { update: { name_register: "Alice" } });
      const logsIn = async () => {
        await tab.button("Log in").waitFor();
        assert.doesNotMatch(await tab.page.content(), /Alice/);
        await tab.logIn("admin");
        await becomes(() => tab.value("string name"), "Alice");
      };
      await tab.openKey(...ALICE);
      await tab.logIn("admin", "wrong");
      await tab.sees("Invalid user name or password");
      await logsIn();
      await tab.click("Log out");
      await logsIn();
      await tab.page.reload();
      await logsIn();
      server.run(["security", "alter-user", "admin", "password=another"]);
      await tab.button("Log in").waitFor();

      tab.origin = `http://${server.http}`;
      await tab.open();
      await tab.sees("Open the console at the server's HTTPS address");
    },
  },

  "a user with one grant finds that bucket, opens a key by name, and is told what is not allowed": {
    server: { secure: true },
    async run(tab, server) {
      server.update(...ALICE, { update: { visits_counter: 1 } });
      await tab.open("#/types");
      await tab.logIn("reader");
      await tab.sees("You do not have permission to list any bucket types");
      await tab.follow("maps / users");
      await tab.sees(/You do not have permission.*riak_kv.list_keys/);
      await tab.click("Open by name");
      await tab.answer("Open", ["Key", "alice"]);
      await tab.click("Add 1 to visits");
      await tab.sees(/You do not have permission.*riak_kv.put/);
      server.run("security revoke riak_kv.get on maps users from reader".split(" "));
      await tab.sees(/You do not have permission.*riak_kv.get/);
      await tab.sees("Not live");
    },
  },

  "a stored page runs no script": {
    server: { secure: true },
    async run(tab, server) {
      assert.equal(await (await openStoredPage(tab, server)).title(), "");
    },
  },

  "a stored page that may run scripts cannot use the console's rights": {
    server: { secure: true, settings: { OMBAK_HTTP_ACTIVE_CONTENT: "true" } },
    async run(tab, server) {
      const page = await openStoredPage(tab, server);
      assert.equal(await page.title(), "ran");
      await cancelPrompts(page);
      await page.evaluate("void probe()");
      const ways = ["read", "write", "cache", "module", "worker", "frame", "window"];
      const refused = Object.fromEntries(ways.map((way) => [way, "refused"]));
      assert.deepEqual(JSON.parse(await page.locator("output").textContent()), { ...refused, stored: "" });
      assert.deepEqual(await tab.page.evaluate(() => Object.keys(sessionStorage)), []);
      await becomes(() => tab.button("Log in", tab.context.pages().at(-1)).count(), 1);
      assert.deepEqual(server.fetch(...ALICE), { secret_register: "hidden" });
    },
  },
};
