// run_checks.mjs SITE [PAGE] : runs checks.mjs, in Chromium if there is the URL of a page. SITE is JSON.

import { chromium } from "playwright-core";

const site = JSON.parse(process.argv[2]);
const run = async (site) => (await import("./checks.mjs")).runChecks(site);
if (process.argv[3]) {
  const args = ["--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-quic"];
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
  const page = await browser.newPage();
  await page.goto(process.argv[3]);
  console.log((await page.evaluate(run, site)).join("\n"));
  await browser.close();
} else {
  process.on("warning", (warning) => console.log(warning.message));
  console.log((await run(site)).join("\n"));
}
