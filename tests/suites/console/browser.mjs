// Chromium, and a tab with the console as a user sees it: by roles and labels.

import assert from "node:assert/strict";
import { X509Certificate, createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { PASSWORD, certificate } from "./server.mjs";

// Unlike import, require looks in NODE_PATH.
const { chromium } = createRequire(import.meta.url)("playwright-core");
const PATIENCE_MS = Number(process.env.PATIENCE_MS ?? 30000);
const FILES = process.env.CONSOLE_FILES;

/** Opens one window for all tests, as each new one costs a second. Each server is an origin of its own. */
export async function launch(options = { viewport: { width: 860, height: 640 } }) {
  // The browser trusts this one key. If it ignored errors of certificates instead, it would cache nothing.
  const key = new X509Certificate(readFileSync(certificate)).publicKey.export({ type: "spki", format: "der" });
  const trust = `--ignore-certificate-errors-spki-list=${createHash("sha256").update(key).digest("base64")}`;
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--disable-gpu", "--disable-quic", trust] });
  const context = await browser.newContext({ ignoreHTTPSErrors: Boolean(FILES), ...options });
  context.setDefaultTimeout(PATIENCE_MS);
  // This tab keeps the window open.
  await context.newPage();
  return context;
}

/** Waits until `read` gives the expected value, or a text that matches it. */
export async function becomes(read, expected) {
  for (const deadline = Date.now() + PATIENCE_MS; ; await sleep(50)) {
    try {
      return (expected instanceof RegExp ? assert.match : assert.deepEqual)(await read(), expected);
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

async function serveFromDisk(page) {
  const types = { html: "text/html", js: "text/javascript", css: "text/css", svg: "image/svg+xml" };
  let headers;
  await page.route(/^[^?#]*\/console(\/[\w.]*)?$/, async (route) => {
    const name = new URL(route.request().url()).pathname.split("/")[2] || "index.html";
    headers ??= (await route.fetch()).headers();
    const body = readFileSync(join(FILES, name));
    const own = { "content-type": types[name.split(".").pop()], "content-length": String(body.length) };
    await route.fulfill({ body, headers: { ...headers, ...own } });
  });
}

export class Tab {
  /** Violations of the policy, uncaught errors, and requests to other origins. */
  faults = [];

  static async create(context, server) {
    const page = await context.newPage();
    if (FILES) await serveFromDisk(page);
    const tab = Object.assign(new Tab(), { context, page, origin: server.origin, dialog: page.getByRole("dialog") });
    page.on("pageerror", (error) => tab.faults.push(error.stack));
    page.on("request", (request) => new URL(request.url()).origin === tab.origin || tab.faults.push(request.url()));
    await page.exposeFunction("reportViolation", (text) => tab.faults.push(text));
    await page.addInitScript(() => {
      addEventListener("securitypolicyviolation", (event) => window.reportViolation(event.violatedDirective));
    });
    return tab;
  }

  open(fragment = "") {
    return this.page.goto(`${this.origin}/console${fragment}`);
  }

  openKey(bucket, key) {
    return this.open(`#/types/${bucket.replace("/", "/buckets/")}/keys/${encodeURIComponent(key)}`);
  }

  button(name, within = this.page) {
    return within.getByRole("button", { name, exact: true });
  }

  click(name, within) {
    return this.button(name, within).click();
  }

  follow(name) {
    return this.page.getByRole("link", { name, exact: true }).first().click();
  }

  sees(text) {
    return this.page.getByText(text).filter({ visible: true }).first().waitFor();
  }

  /** The value of a field, named like `number visits`. */
  value(field) {
    return this.page.getByRole("group", { name: field, exact: true }).locator(".value").textContent();
  }

  /** The names in a list or table, without what is nested in it. */
  list(name) {
    const names = ":scope > li > .bytes, :scope > li > a, :scope > li > .field > .name .bytes, th > a";
    return this.page.getByLabel(name, { exact: true }).locator(names).allTextContents();
  }

  /** Sets controls of the dialog, given as pairs of label and value. Of equal labels, the last counts. */
  async enter(...pairs) {
    for (const [label, value] of pairs) {
      const control = this.dialog.getByLabel(label, { exact: true }).last();
      await (/^(Type|Format)/.test(label) ? control.selectOption(value) : control.fill(value));
    }
  }

  async answer(verb, ...pairs) {
    await this.enter(...pairs);
    await this.click(verb, this.dialog);
    await this.dialog.waitFor({ state: "detached" });
  }

  /** Presses a button of the dialog, which stays open and says why. */
  async isRefused(verb, reason) {
    await this.click(verb, this.dialog);
    await this.dialog.locator("form:not([aria-busy]) > .problem").getByText(reason).waitFor();
  }

  tick(label) {
    return this.dialog.getByLabel(label).check();
  }

  /** Runs `action` when the page has sent a write, before the server gets it. */
  beforeWrites(times, action) {
    return this.page.route(/\/keys\/[^/]+$/, (route) => {
      if (!["GET", "HEAD"].includes(route.request().method()) && times-- > 0) action();
      return route.fallback();
    });
  }

  async logIn(user, password = PASSWORD) {
    await this.page.getByLabel("User", { exact: true }).fill(user);
    await this.page.getByLabel("Password").fill(password);
    await this.page.keyboard.press("Enter");
  }

  /** A browser without a window never hides a tab by itself. */
  hide(hidden) {
    return this.page.evaluate((value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    }, hidden);
  }

  /** The label or text of what has the focus. */
  focused() {
    return this.page.evaluate(() => {
      const element = document.activeElement;
      return element.ariaLabel ?? (element.labels?.[0] ?? element).textContent;
    });
  }
}
