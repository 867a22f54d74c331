// Dialogs: each change is shown with its effects and its requests before it is sent.

import { Failure, changed, send, tab } from "./api.js";
import { button, h, notice, short, update } from "./dom.js";

/**
 * @typedef {object} Request
 * @property {string} method
 * @property {string} target
 * @property {unknown} [json] The body as JSON.
 * @property {Uint8Array<ArrayBuffer>} [bytes] The body as it is.
 */

/**
 * @typedef {object} Plan
 * @property {string} title
 * @property {import("./dom.js").Children} effects
 * @property {string} verb The label of the button that sends it.
 * @property {(value: string) => Request[]} requests None if this agent cannot make the change.
 * @property {string} [field] The label of a text field, whose value `requests` gets.
 * @property {import("./dom.js").Child} [details]
 * @property {(response: string) => void} [done]
 */

/** @type {(title: string, onsubmit: () => void, ...children: import("./dom.js").Children) => HTMLDialogElement} */
function open(title, onsubmit, ...children) {
  const form = h(
    "form",
    {
      onsubmit: (/** @type {Event} */ event) => {
        event.preventDefault();
        onsubmit();
      },
    },
    h("h2", {}, title),
    children,
  );
  const dialog = h("dialog", { "aria-label": title, onclose: () => dialog.remove() }, form);
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

const TOKEN_STORAGE = "It is kept until this tab is closed, and sent only to this agent.";

const secretInput = () =>
  h("input", { type: "password", autocomplete: "off", pattern: "\\s*[!-~]*\\s*", title: "The SecretID of a token" });

/** Uses the typed token for all requests of this tab. @type {(secret: HTMLInputElement) => void} */
function useToken(secret) {
  tab.set("token", secret.value.trim() || null);
  secret.value = "";
  changed();
}

/** Asks for a token within a view. A dialog would hide what the anonymous token may read. */
export function tokenForm() {
  const secret = secretInput();
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    useToken(secret);
  };

  return h(
    "form",
    { onsubmit },
    h("h2", {}, "Enter your token"),
    h("p", {}, "This cluster uses ACLs, so without a token you see only what anyone may read."),
    h("div", { class: "row" }, h("label", {}, "SecretID ", secret), h("button", { class: "primary" }, "Use token")),
    h("p", { class: "muted" }, TOKEN_STORAGE),
  );
}

/** Asks for a token in a dialog. */
export function enterToken() {
  const secret = secretInput();
  const dialog = open(
    "Token",
    () => {
      dialog.close();
      useToken(secret);
    },
    h("label", { class: "field" }, "SecretID", secret),
    h("p", { class: "muted" }, TOKEN_STORAGE),
    h(
      "div",
      { class: "row" },
      h("button", { class: "primary" }, "Use token"),
      button("Cancel", () => dialog.close()),
      tab.get("token") &&
        button(
          "Forget the token",
          () => {
            tab.set("token", null);
            location.reload();
          },
          "end",
        ),
    ),
  );
}

/** @type {(request: Request) => string} */
function written({ method, target, json, bytes }) {
  return `${method} ${short(target)}${json ? `\n${JSON.stringify(json)}` : ""}${bytes ? `\n(${bytes.length} bytes)` : ""}`;
}

/** @type {(failure: Failure) => HTMLElement} */
function refusal({ status, message, isOutcomeUnknown }) {
  const outcome = isOutcomeUnknown
    ? "It is not known whether the change was made; check before you retry."
    : "Nothing was changed.";
  return notice("critical", `${short(message)}. ${outcome} `, status === 403 && button("Enter a token", enterToken));
}

/**
 * Shows a change, and makes it if the user confirms. After an error the dialog stays open with all that was typed.
 * @type {(plan: Plan) => void}
 */
export function propose(plan) {
  const requests = h("pre", { tabindex: 0 });
  const error = h("div", { role: "alert" });
  const show = () => update(requests, plan.requests(input.value).map(written).join("\n"));
  const input = h("input", { oninput: show, autofocus: true });
  const confirm = h("button", { class: "primary" }, plan.verb);
  const submit = async () => {
    confirm.disabled = true;
    try {
      let response = "";
      for (const { method, target, json, bytes } of plan.requests(input.value)) {
        response = (await send(method, target, json ? JSON.stringify(json) : bytes)).text;
      }
      dialog.close();
      plan.done?.(response.trim());
      changed();
    } catch (failure) {
      update(error, refusal(failure instanceof Failure ? failure : new Failure(-1, String(failure))));
      confirm.disabled = false;
      confirm.focus();
    }
  };
  const isPossible = plan.requests("").length > 0;
  const cancel = h(
    "button",
    { type: "button", autofocus: !plan.field, onclick: () => dialog.close() },
    isPossible ? "Cancel" : "Close",
  );
  const dialog = open(
    plan.title,
    submit,
    h(
      "ul",
      {},
      plan.effects.filter(Boolean).map((effect) => h("li", {}, effect)),
    ),
    plan.details,
    plan.field && h("label", { class: "field" }, plan.field, input),
    isPossible && [h("p", { class: "muted" }, "This is sent:"), requests],
    error,
    h("div", { class: "row" }, isPossible && confirm, cancel),
  );
  show();
}
