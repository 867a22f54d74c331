// The editor of one key.
//
// A draft belongs to the version that it was begun from, and is saved only if that is still the key's.

import { propose } from "./actions.js";
import { drafts, read, url } from "./api.js";
import { codeArea, comparison } from "./code.js";
import { badge, copier, counted, h, muted, notice, short, update } from "./dom.js";
import { crumbs } from "./folder.js";
import { formatted, jsonError, looksLikeJson } from "./json.js";
import { timeline } from "./timeline.js";

/** @typedef {import("./api.js").View} View */

/**
 * A value as it is edited.
 * @typedef {object} Version
 * @property {number} index That of its last change; 0 if the key does not exist.
 * @property {string} text
 * @property {"text" | "crlf" | "base64"} form A text area has only line feeds, so other values are converted.
 * @property {string} flags
 * @property {string} [session]
 */

/** @type {(entry: Api.KeyEntry | undefined, json: string) => Version} */
function version(entry, json) {
  // Flags have 64 bits, which a number does not hold.
  const known = {
    index: entry?.ModifyIndex ?? 0,
    flags: /[{,]\s*"Flags":\s*(\d+)/.exec(json)?.[1] ?? "0",
    session: entry?.Session,
  };
  const bytes = Uint8Array.from(atob(entry?.Value ?? ""), (it) => it.charCodeAt(0));
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    if (!text.includes("\r") && !bytes.includes(0)) return { ...known, text, form: "text" };
    if (!/\r(?!\n)|(?<!\r)\n/.test(text) && !bytes.includes(0))
      return { ...known, text: text.replaceAll("\r\n", "\n"), form: "crlf" };
  } catch {
    // It is not UTF-8.
  }
  return { ...known, text: entry?.Value ?? "", form: "base64" };
}

/** @type {(text: string, form: Version["form"]) => Uint8Array<ArrayBuffer>} */
function encoded(text, form) {
  if (form === "base64") return Uint8Array.from(atob(text), (it) => it.charCodeAt(0));
  return new TextEncoder().encode(form === "crlf" ? text.replaceAll("\n", "\r\n") : text);
}

const succeeded = (/** @type {string} */ text) => ({ status: "passing", text });
const failed = (/** @type {string} */ text) => ({ status: "warning", text });

class Editor {
  code = codeArea(
    "Value",
    () => this.isJson,
    () => this.remember(),
  );
  area = Object.assign(this.code.area, { readOnly: true });
  notices = h("div", { role: "status" });
  buttons = h("div", { class: "row" });
  /**
   * What has happened to the last change, if that is worth a sentence.
   * @type {{ status: string, text: string } | undefined}
   */
  outcome;
  /** @type {Version | undefined} The key as it is now. */
  latest;
  /** @type {Version | undefined} The version that the text was begun from. */
  base;
  /**
   * Whether the key has yet to be read after a write. The response to a write has no index, so a further write must
   * wait for that read.
   */
  isOutdated = false;

  constructor(/** @type {string} */ name) {
    this.name = name;
    this.slot = drafts.slot(`key:${name}`);
  }

  get isEdited() {
    return this.base !== undefined && this.area.value !== this.base.text;
  }

  /** Whether the text is meant to be JSON. @returns {boolean} */
  get isJson() {
    const isMeant =
      this.name.endsWith(".json") || looksLikeJson(this.area.value) || looksLikeJson(this.base?.text ?? "");
    return (
      isMeant &&
      !/\.(ya?ml|hcl|toml|ini|tpl|ctmpl)$/.test(this.name) &&
      this.area.value !== "" &&
      this.base?.form !== "base64"
    );
  }

  /** What is wrong with the text as JSON: `null` if nothing, `undefined` if it is not meant to be JSON. */
  get jsonError() {
    return this.isJson ? jsonError(this.area.value) : undefined;
  }

  format() {
    this.area.value = formatted(this.area.value);
    this.remember();
  }

  /** @param {Editor["outcome"]} [outcome] */
  remember(outcome) {
    drafts.set(this.slot, this.isEdited ? { base: this.base, text: this.area.value } : null);
    this.outcome = outcome;
    this.show();
  }

  /** Takes the key's present version. An edited text stays, unless it is that version. */
  receive(/** @type {Version} */ latest) {
    const draft = !this.latest && drafts.get(this.slot);
    if (draft) {
      this.base = draft.base;
      this.area.value = draft.text;
      this.area.readOnly = false;
    }

    // What was typed since a save continues the saved version, and is not in conflict with it.
    if (this.isOutdated && latest.index > 0 && latest.text === this.base?.text) this.base = latest;
    this.isOutdated = false;

    this.latest = latest;
    if (!this.isEdited || (latest.text === this.area.value && latest.index > 0)) this.reset();
    this.remember(this.outcome);
  }

  reset() {
    this.base = this.latest;
    if (this.area.value !== this.latest?.text) this.area.value = this.latest?.text ?? "";
    this.area.readOnly = false;
  }

  show() {
    const { latest, base, jsonError: error } = this;
    this.code.show(error ? error.line : 0);
    if (!latest || !base) return;
    const hasConflict = !this.isOutdated && latest.index !== base.index;
    const theirs = latest.index
      ? [
          "Someone else has changed this key since you began. Your text is kept and not saved. Their change:",
          comparison(base.text, latest.text),
        ]
      : "Someone else has deleted this key since you began. Your text is kept and not saved.";
    update(
      this.notices,
      hasConflict && notice("warning", theirs),
      !hasConflict && this.outcome && notice(this.outcome.status, this.outcome.text),
      latest.session &&
        notice("warning", `This key is locked by session ${latest.session}. Its program may rely on the value.`),
      base.form === "base64" && notice("", "This value is not plain text, so it is shown and edited in Base64."),
      h(
        "p",
        {},
        error === null && badge("passing", "Valid JSON"),
        error && badge("critical", `Not valid JSON: ${error.text}`),
        muted(
          latest.index ? `Index ${latest.index} · flags ${latest.flags}` : "This key does not exist.",
          this.isEdited && " · edited, not saved",
        ),
        copier("value", this.area.value),
      ),
    );

    // With `disabled`, a button would lose the focus that its dialog has just returned to it.
    const writes = { type: "button", "aria-disabled": this.isOutdated && "true" };
    update(
      this.buttons,
      h(
        "button",
        { ...writes, class: "primary", onclick: () => this.save(latest, base.form) },
        hasConflict ? "Overwrite their change…" : "Save…",
      ),
      error === null && h("button", { type: "button", key: "format", onclick: () => this.format() }, "Format JSON"),
      this.isEdited &&
        h(
          "button",
          {
            type: "button",
            key: "discard",
            onclick: () => {
              this.reset();
              this.remember();
            },
          },
          "Discard my text",
        ),
      latest.index > 0 &&
        h("button", { ...writes, key: "delete", class: "danger end", onclick: () => this.remove(latest) }, "Delete…"),
    );
  }

  /** @type {(latest: Version, form: Version["form"]) => void} */
  save(latest, form) {
    if (this.isOutdated) return;

    const text = this.area.value;
    const error = this.jsonError;
    let bytes;
    try {
      bytes = encoded(text, form);
    } catch {
      return this.remember(failed("The text is not Base64, and was not saved."));
    }
    propose({
      title: `${latest.index ? "Change" : "Create"} ${short(this.name)}`,
      effects: [
        `The value will have ${counted(bytes.length, "byte")}. Programs that watch the key get it at once.`,
        "It is saved only if nobody changes the key meanwhile.",
        latest.index > 0 && "The old value cannot be restored: history keeps only its hash.",
      ],
      details: [
        error && notice("warning", `The value is not valid JSON: ${error.text}.`),
        comparison(latest.text, text),
      ],
      writes: ["key", this.name],
      verb: "Save",
      requests: () => [
        { method: "PUT", target: url("kv/", this.name, { cas: latest.index, flags: latest.flags }), bytes },
      ],
      done: (response) => {
        this.isOutdated = true;
        if (response === "true") this.base = { ...latest, text, form };
        this.remember(
          response === "true"
            ? succeeded("Saved.")
            : failed("Your text was not saved, because the key has changed meanwhile."),
        );
      },
    });
  }

  /** @type {(latest: Version) => void} */
  remove(latest) {
    if (this.isOutdated) return;

    propose({
      title: `Delete ${short(this.name)}`,
      effects: [
        "The key is deleted, if nobody changes it meanwhile. Keys below it stay.",
        "Its value cannot be restored: history keeps only its hash.",
      ],
      details: comparison(latest.text, ""),
      writes: ["key", this.name],
      verb: "Delete",
      requests: () => [{ method: "DELETE", target: url("kv/", this.name, { cas: latest.index }) }],
      done: (response) => {
        this.isOutdated = true;
        if (response === "true") {
          // An edited text stays, as the draft of a new key.
          if (!this.isEdited) this.area.value = "";
          this.base = version(undefined, "");
        }
        this.remember(
          response === "true"
            ? succeeded("Deleted.")
            : failed("The key was not deleted, because it has changed meanwhile."),
        );
      },
    });
  }
}

/** @type {(name: string) => View} */
export function key(name) {
  const editor = new Editor(name);
  const changes = timeline({ key: name });
  /** @type {View["update"]} */
  const refresh = async (isFirst, signal) => {
    if (!isFirst && !(await changes.next(false, signal))) return;
    if (isFirst) await changes.next(true, signal);
    // A stale read could return the version that the editor has just overwritten.
    const { data, text } = await read("kv/", name, { stale: !editor.isOutdated }, signal);
    editor.receive(version(/** @type {Api.KeyEntry[] | null} */ (data)?.[0], text));
  };
  return {
    title: name,
    content: [
      crumbs(name),
      editor.notices,
      editor.code.element,
      editor.buttons,
      h("h2", {}, "Time line"),
      changes.element,
    ],
    update: refresh,
  };
}
