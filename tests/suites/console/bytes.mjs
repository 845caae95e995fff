// Names and values that are markup, no text, or awkward in a URL.

import assert from "node:assert/strict";
import { becomes } from "./browser.mjs";

const base64 = (...bytes) => ({ base64: Buffer.from(bytes).toString("base64") });

export default {
  async "markup in names and values stays text"(tab, server) {
    const markup = '"><img src=x onerror=alert(1)><i>&amp;';
    const staysText = async (times) => {
      await becomes(async () => (await tab.page.locator("body").innerText()).split(markup).length - 1, times);
      assert.equal(await tab.page.locator(":is(main, dialog) :is(img, i)").count(), 0);
    };
    server.update(`maps/${markup}`, markup, { update: { [`${markup}_register`]: markup, s_set: { add: [markup] } } });
    server.put("pages", "p", markup, "--content-type", "text/html", "--meta", `note=${markup}`);
    await tab.open("#/types/maps");
    await staysText(1);
    await tab.follow(markup);
    await staysText(5);
    await tab.follow(markup);
    await tab.button("Delete key").waitFor();
    await staysText(5);
    await tab.click(`Edit ${markup}`);
    await staysText(6);
    await tab.openKey("default/pages", "p");
    await staysText(2);
  },

  async "keys that are no text or awkward in a URL can be created, listed, opened and reloaded"(tab, server) {
    const keys = [["2e2e", ".."], ["612b20253431262f3f233b", "a+ %41&/?#;"], ["6261736536343a51513d3d", "base64:QQ=="], ["ff00", "hex ff 00"]];
    for (const [hex] of keys) {
      await tab.open("#/types/sets/buckets/b");
      await tab.click("New key");
      await tab.answer("Create", ["Format of Key", "hex"], ["Key", hex], ["Member", `in ${hex}`]);
    }
    assert.deepEqual(new Set(server.keys("sets/b")), new Set(["..", "a+ %41&/?#;", "base64:QQ==", base64(0xff, 0)]));
    for (const [hex, shown] of keys) {
      await tab.follow("b");
      await tab.follow(shown);
      await becomes(() => tab.list(`Members of ${shown}`), [`in ${hex}`]);
    }
    await tab.page.reload();
    await tab.sees("in ff00");
  },

  async "bytes that are no plain text are shown as such, and survive an edit"(tab, server) {
    const registers = { "base64:/g==_register": base64(0xc3, 0x28), crlf_register: "a\r\nb", bom_register: "\ufeffx ", lf_register: "a\nb" };
    server.update("maps/m", "k", { update: { ...registers, "base64:/w==_set": { add: ["", "hex ff", base64(0xff)] } } });
    await tab.openKey("maps/m", "k");
    await becomes(() => tab.list("Members of hex ff"), ["empty", "hex ff", "hex ff"]);
    assert.deepEqual(await tab.page.locator(".members .tag").allTextContents(), ["empty", "hex"]);
    assert.equal(await tab.value("string crlf"), "a\\r\\nb");
    assert.equal(await tab.value("string bom"), "U+FEFFxspace");

    for (const name of ["hex fe", "crlf", "bom", "lf"]) {
      await tab.click(`Edit ${name}`);
      await tab.answer("Save", ["Format of Value", "hex"], ["Format of Value", "text"]);
    }
    await tab.button("Remove hex ff").last().click();
    await tab.answer("Remove");
    await tab.click("Add member to hex ff");
    await tab.enter(["Format of Member", "hex"], ["Member", "80 0"]);
    await tab.click("Add", tab.dialog);
    await tab.sees("Hex needs two digits");
    await tab.answer("Add", ["Member", "80 00"]);
    assert.deepEqual(server.fetch("maps/m", "k"), { ...registers, "base64:/w==_set": ["", "hex ff", base64(0x80, 0)] });
  },

  async "text with CRLF is edited as text, and mixed line endings as hex"(tab, server) {
    server.update("maps/m", "k", { update: { crlf_register: "a\r\nb", mixed_register: "\r\n\n" } });
    await tab.openKey("maps/m", "k");
    for (const [name, shown, typed] of [["crlf", "a\nb", "a\nb\nc"], ["mixed", "0d 0a 0a", "0d 0a 0a 78"]]) {
      await tab.click(`Edit ${name}`);
      assert.equal(await tab.dialog.locator("textarea").inputValue(), shown);
      await tab.answer("Save", ["Value", typed]);
    }
    assert.deepEqual(server.fetch("maps/m", "k"), { crlf_register: "a\r\nb\r\nc", mixed_register: "\r\n\nx" });
  },

  async "joiners inside words and emoji are left alone, and stray ones are shown"(tab, server) {
    const wales = "🏴\u{e0067}\u{e0062}\u{e0077}\u{e006c}\u{e0073}\u{e007f}";
    const text = `❤\ufe0f می\u200cخواهم क्\u200dष 👩🏽\u200d💻 🏳\ufe0f\u200d🌈 1\ufe0f\u20e3 葛\u{e0100} ${wales}`;
    server.put("b", text, `${text} ad\u200dmin \u200c x\ufe0f \u202e`);
    await tab.openKey("default/b", text);
    assert.equal(await tab.page.locator("pre").textContent(), `${text} adU+200Dmin U+200C xU+FE0F U+202E`);
    assert.equal(await tab.page.locator("h1").textContent(), text);
  },
};
