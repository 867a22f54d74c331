// Dialogs: each change is shown with its effects and its requests before it is sent.

import { Failure, changed, send, setToken, tab, url } from "./api.js";
import { button, copier, h, muted, notice, short, update, withCode } from "./dom.js";

/**
 * @typedef {object} Request
 * @property {string} method
 * @property {string} target
 * @property {unknown} [json] The body as JSON.
 * @property {Uint8Array<ArrayBuffer>} [bytes] The body as it is.
 */

/**
 * What the server's dry run says.
 * @typedef {object} Preview
 * @property {import("./dom.js").Children} effects
 * @property {string} [objection] Why the server refuses the change unless it is forced.
 */

/**
 * @typedef {object} Plan
 * @property {string} title
 * @property {() => Promise<Preview>} [preview] Until it has succeeded, nothing can be sent.
 * @property {import("./dom.js").Children} effects What holds whatever the state is.
 * @property {string} verb The label of the button that sends it.
 * @property {(value: string, isForced: boolean) => Request[]} requests None if this agent cannot make the change.
 * @property {(isForced: boolean) => string[]} [command] The arguments of `rutter` that do the same.
 * @property {[string, string]} [writes] The kind and the name of what the token must be allowed to write.
 * @property {HTMLElement} [controls] Inputs that `preview` and `requests` read.
 * @property {string} [field] The label of a text field, whose value `requests` gets.
 * @property {object} [fieldAttributes]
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

/** What follows the cause in a refusal. Advice for the command line comes after it. */
const UNCHANGED = "; nothing changed";

const TOKEN_STORAGE = "It is kept until this tab is closed, and sent only to this agent.";

const secretInput = () =>
  h("input", { type: "password", autocomplete: "off", pattern: "\\s*[!-~]*\\s*", title: "The SecretID of a token" });

/** @type {(secret: HTMLInputElement) => void} */
const useToken = (secret) => setToken(secret.value.trim() || null);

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
    () => useToken(secret),
    h("label", { class: "field" }, "SecretID", secret),
    h("p", { class: "muted" }, TOKEN_STORAGE),
    h(
      "div",
      { class: "row" },
      h("button", { class: "primary" }, "Use token"),
      button("Cancel", () => dialog.close()),
      tab.get("token") && button("Forget the token", () => setToken(null), "end"),
    ),
  );
}

/** @type {(request: Request) => string} */
function written({ method, target, json, bytes }) {
  return `${method} ${short(target)}${json ? `\n${JSON.stringify(json)}` : ""}${bytes ? `\n(${bytes.length} bytes)` : ""}`;
}

/** A word as a shell reads it back. @type {(word: string) => string} */
const quoted = (word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** @type {(words: string[]) => import("./dom.js").Child} */
function commandLine(words) {
  const line = ["rutter", ...words].map(quoted).join(" ");

  return h("p", { class: "command" }, muted("The same as "), h("code", {}, line), copier("command", line));
}

/** @type {(error: unknown, wasSent: boolean) => HTMLElement} */
function refusal(error, wasSent) {
  const { status, message, isOutcomeUnknown } = error instanceof Failure ? error : new Failure(-1, String(error));
  const outcome =
    wasSent && isOutcomeUnknown
      ? "It is not known whether the change was made; check before you retry."
      : "Nothing was changed.";

  return notice(
    "critical",
    sentence(message.replace(UNCHANGED, "")),
    ` ${outcome} `,
    message.includes("since you have read it") && "Close this dialog to see the other change. ",
    status === 403 && button("Enter a token", enterToken),
  );
}

/** A clause of the agent as a sentence. @type {(clause: string) => import("./dom.js").Child} */
export const sentence = (clause) => withCode(`${clause.trim().replace(/\.$/, "")}.`);

/** Sends a request, and returns the text of its response. @type {(request: Request) => Promise<string>} */
export const sent = async ({ method, target, json, bytes }) =>
  (await send(method, target, json ? JSON.stringify(json) : bytes)).text;

/**
 * Says which right the token lacks, if any. If the agent cannot tell, the change itself will.
 * @type {(resource: string, name: string) => Promise<import("./dom.js").Child>}
 */
async function missingRight(resource, name) {
  const json = [{ Resource: resource, Segment: name, Access: "write" }];
  const response = await sent({ method: "POST", target: url("internal/acl/authorize"), json }).catch(() => null);
  if (!response || JSON.parse(response)[0].Allow) return null;

  const holder = tab.get("token") ? "your token" : "a request without a token";
  const text = `You may not do this: ${holder} lacks ${resource}:write${name && ` on ${short(name)}`}. `;
  return notice("critical", text, button("Enter a token", enterToken));
}

/** The dialog of one change. After an error it stays open with all that was typed. */
class Proposal {
  effects = h("div", { "aria-live": "polite" });
  consent = h("input", { type: "checkbox", required: true });
  objection = h("div");
  requests = h("div");
  error = h("div", { role: "alert" });
  /** The last dry run; `undefined` while it runs, and `null` if it has failed. @type {Preview | null | undefined} */
  preview;
  /** Only the response to the last dry run counts. */
  previews = 0;
  isSending = false;
  view = document.querySelector("#view > div");

  constructor(/** @type {Plan} */ plan) {
    this.plan = plan;
    this.input = h("input", { ...plan.fieldAttributes, oninput: () => this.show(), autofocus: true });
    // With `disabled`, it could not have the focus.
    this.confirm = h("button", { class: "primary" }, plan.verb);

    const isPossible = plan.requests("", false).length > 0;
    const cancel = h(
      "button",
      { type: "button", autofocus: !plan.field && !plan.controls, onclick: () => this.dialog.close() },
      isPossible ? "Cancel" : "Close",
    );
    const rights = h("div", { role: "alert" });

    this.dialog = open(
      plan.title,
      () => void this.submit(),
      rights,
      plan.controls,
      this.effects,
      plan.details,
      plan.field && h("label", { class: "field" }, plan.field, this.input),
      this.objection,
      isPossible && this.requests,
      this.error,
      h("div", { class: "row" }, isPossible && this.confirm, cancel),
    );

    plan.controls?.addEventListener("change", () => void this.tryOut());
    if (plan.writes && isPossible) void missingRight(...plan.writes).then((why) => update(rights, why));
  }

  get isForced() {
    return Boolean(this.preview?.objection);
  }

  async tryOut() {
    const number = ++this.previews;
    this.preview = this.plan.preview ? undefined : { effects: [] };
    this.consent.checked = false;
    update(this.error);
    this.show();
    if (!this.plan.preview) return;

    try {
      const preview = await this.plan.preview();
      if (number === this.previews) this.preview = preview;
    } catch (error) {
      if (number !== this.previews) return;
      this.preview = null;
      update(this.error, refusal(error, false));
    }
    this.show();
  }

  show() {
    const { plan, preview, isForced } = this;
    const effects = [...(preview?.effects ?? []), ...plan.effects].filter(Boolean);
    update(
      this.effects,
      preview === undefined && h("p", {}, muted("Asking the servers for the effect…")),
      preview && plan.preview && h("p", { class: "muted" }, "Afterwards:"),
      preview &&
        h(
          "ul",
          {},
          effects.map((effect) => h("li", {}, effect)),
        ),
    );

    update(
      this.objection,
      preview?.objection &&
        notice(
          "critical",
          h("p", {}, sentence(preview.objection.split(UNCHANGED)[0])),
          h("label", {}, this.consent, " Do it anyway"),
        ),
    );

    const requests = plan.requests(this.input.value, isForced).map(written).join("\n");
    update(
      this.requests,
      plan.command
        ? commandLine(plan.command(isForced))
        : [h("p", { class: "muted" }, "This is sent:"), h("pre", { tabindex: 0 }, requests)],
    );
    this.confirm.ariaDisabled = preview && !this.isSending ? null : "true";
  }

  /** A dialog can be open for long, so the effect that the user confirms must still be the real one. */
  async checkEffect() {
    if (!this.plan.preview) return;

    const said = () => `${this.effects.textContent}${this.objection.textContent}`;
    const confirmed = said();
    const number = ++this.previews;
    this.preview = await this.plan.preview().catch((error) => {
      throw Object.assign(error, { isOutcomeUnknown: false });
    });
    this.show();
    if (said() === confirmed && number === this.previews) return;

    this.consent.checked = false;
    throw new Failure(-1, "The effect has changed meanwhile; read it, and confirm again");
  }

  async submit() {
    if (!this.preview || this.isSending) return;
    this.isSending = true;
    this.show();

    try {
      await this.checkEffect();
      if (!this.dialog.open || !this.dialog.isConnected) return;

      let response = "";
      for (const request of this.plan.requests(this.input.value, this.isForced)) response = await sent(request);

      // The view is gone if the user has left it or has changed the token.
      const hasView = this.view?.isConnected;
      this.dialog.close();
      if (hasView) this.plan.done?.(response.trim());
    } catch (error) {
      update(this.error, refusal(error, true));
    }

    this.isSending = false;
    this.show();
    changed();
  }
}

/** Shows a change, and makes it if the user confirms. @type {(plan: Plan) => void} */
export const propose = (plan) => void new Proposal(plan).tryOut();
