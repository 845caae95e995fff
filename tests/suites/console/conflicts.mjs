// Edits of what another client writes or deletes at the same time.

import assert from "node:assert/strict";
import { becomes } from "./browser.mjs";

const NOTE = ["default/notes", "n"];
const ALICE = ["maps/users", "alice"];
const DISCARD = "Overwrite the other change";
const note = (server) => server.siblings(...NOTE).map(({ value }) => value).join();
const rename = (server, name) => server.update(...ALICE, { update: { name_register: name } });
const warnsOf = (tab, text) => becomes(() => tab.dialog.locator(".warning pre").allTextContents(), [text]);

const VALUES = {
  "a plain value": { key: NOTE, edit: "Edit", write: (server, text) => server.put(...NOTE, text), read: note },
  "a register": { key: ALICE, edit: "Edit name", write: rename, read: (server) => server.fetch(...ALICE).name_register },
};

const ofEachValue = Object.entries(VALUES).map(([name, { key, edit, write, read }]) => ({
  async [`an edit of ${name} warns of each newer write, even at the last moment`](tab, server) {
    write(server, "first");
    await tab.openKey(...key);
    await tab.click(edit);
    await tab.enter(["Value", "mine"]);
    write(server, "second");
    await warnsOf(tab, "second");
    await tab.isRefused("Save", DISCARD);
    await tab.tick(DISCARD);
    await tab.beforeWrites(1, () => write(server, "third"));
    await tab.isRefused("Save", DISCARD);
    await warnsOf(tab, "third");
    assert.equal(read(server), "third");
    await tab.tick(DISCARD);
    await tab.answer("Save");
    assert.equal(read(server), "mine");
  },

  async [`an edit of ${name} does not bring a deleted key back`](tab, server) {
    write(server, "first");
    await tab.openKey(...key);
    await tab.click(edit);
    await tab.beforeWrites(1, () => server.client(["del", ...key]));
    await tab.isRefused("Save", "has been deleted");
    assert.deepEqual(server.keys(key[0]), []);
  },
}));

export default {
  ...Object.assign({}, ...ofEachValue),

  async "an increment does not bring a deleted key back"(tab, server) {
    server.update("counters/c", "k", 1);
    await tab.openKey("counters/c", "k");
    await tab.beforeWrites(1, () => server.client(["del", "counters/c", "k"]));
    await tab.click("Add 1 to k");
    await tab.sees("has been deleted");
    assert.deepEqual(server.keys("counters/c"), []);
  },

  async "neither a new key nor a delete discards a write at the last moment"(tab, server) {
    let writes = 0;
    await tab.openKey(...NOTE);
    await tab.beforeWrites(2, () => server.put(...NOTE, `write ${++writes}`));
    await tab.click("Create it");
    await tab.isRefused("Create", "already exists");
    await tab.answer("Cancel");
    await tab.click("Delete key");
    await tab.isRefused("Delete", DISCARD);
    assert.equal(note(server), "write 2");
  },

  async "writes to other fields are no conflict, and a map that never rests can be edited"(tab, server) {
    const visit = () => server.update(...ALICE, { update: { visits_counter: 1 } });
    rename(server, "first");
    await tab.openKey(...ALICE);
    await tab.beforeWrites(1, visit);
    await tab.click("Edit name");
    await tab.answer("Save", ["Value", "second"]);
    await becomes(() => tab.value("string name"), "second");
    await tab.beforeWrites(Infinity, visit);
    await tab.click("Edit name");
    await tab.isRefused("Save", "Accept the risk");
    await tab.tick("Accept the risk");
    await tab.answer("Save", ["Value", "third"]);
    assert.equal(server.fetch(...ALICE).name_register, "third");
  },

  "a map that is too large to read whole can be edited": {
    server: { settings: { OMBAK_FRAME_SIZE_BYTES_MAX: "65536" } },
    async run(tab, server) {
      rename(server, "first");
      for (const name of "wxyz") server.update(...ALICE, { update: { [`${name}_register`]: name.repeat(30000) } });
      await tab.openKey(...ALICE);
      await tab.click("Edit name");
      await tab.isRefused("Save", "Accept the risk");
      await tab.tick("Accept the risk");
      await tab.answer("Save", ["Value", "second"]);
      await becomes(() => tab.value("string name"), "second");
    },
  },
};
