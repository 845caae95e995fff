// Runs each test with a new server and a new tab. A test is a function, or `{server: OPTIONS, run: FUNCTION}`.

import assert from "node:assert/strict";
import access from "./access.mjs";
import { Tab, launch } from "./browser.mjs";
import bytes from "./bytes.mjs";
import conflicts from "./conflicts.mjs";
import dataTypes from "./datatypes.mjs";
import documents from "./documents.mjs";
import eventSource from "./eventsource.mjs";
import feed from "./feed.mjs";
import search from "./search.mjs";
import lists from "./lists.mjs";
import maps from "./maps.mjs";
import objects from "./objects.mjs";
import { Server } from "./server.mjs";
import table from "./table.mjs";
import views from "./views.mjs";

const tests = Object.entries({ ...dataTypes, ...documents, ...objects, ...conflicts, ...bytes, ...lists, ...feed, ...eventSource, ...search, ...table, ...maps, ...views, ...access });
const context = await launch();
let passed = 0;
let failed = 0;
for (const [name, test] of tests.filter(([name]) => name.includes(process.argv[2] ?? ""))) {
  const server = new Server(test.server);
  await server.start();
  const tab = await Tab.create(context, server);
  try {
    await (test.run ?? test)(tab, server);
    assert.deepEqual(tab.faults, []);
    console.log(`ok      ${name}`);
    passed++;
  } catch (error) {
    const text = await tab.page.locator("body").innerText();
    console.log(`FAILED  ${name}\n${error.stack}\n${tab.faults.join("\n")}\nThe page says: ${JSON.stringify(text.slice(0, 1000))}`);
    failed++;
  }
  for (const page of context.pages().slice(1)) await page.close();
  await server.kill();
}
await context.browser().close();
console.log(`${passed} passed, ${failed} failed`);
process.exit(failed === 0 && passed > 0 ? 0 : 1);
