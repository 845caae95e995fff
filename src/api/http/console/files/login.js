// The form for a login.

import { hasCode, logIn } from "./api.js";
import { form, h, labelled } from "./dom.js";

/** @param {() => void} done */
export function loginView(done) {
  document.title = "Log in · Ombak";
  const user = h("input", { required: true, autocomplete: "username", autocapitalize: "off", spellcheck: "false" });
  const password = h("input", { type: "password", autocomplete: "current-password" });
  async function submit() {
    try {
      await logIn(user.value, password.value);
    } catch (error) {
      throw hasCode(error, "no_login") ? new Error("Invalid user name or password.") : error;
    }
    done();
  }
  const controls = [labelled("User", user), labelled("Password", password)];
  return h(
    "section",
    { class: "card login" },
    h("h1", {}, "Log in"),
    h("p", { class: "hint" }, "The login lasts until you reload or close this tab."),
    form(controls, [h("button", { class: "primary" }, "Log in")], submit),
  );
}
