// Folders of keys, and the editor of one key.
//
// A draft belongs to the version that it was begun from, and is saved only if that is still the key's.

import { propose } from "./actions.js";
import { datacenter, following, place, read, tab, url } from "./api.js";
import { button, counted, h, muted, notice, searchable, short, table, update } from "./dom.js";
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

/** The most lines of each side that a comparison shows. */
const MOST_LINES = 200;

/** @type {Set<string>} */
const drafts = new Set();
addEventListener("beforeunload", (event) => void (drafts.size && event.preventDefault()));

/** @type {(name: string) => HTMLElement} */
function crumbs(name) {
  const parts = name.match(/[^/]*\/|[^/]+/g) ?? [];
  // Of a name with hundreds of levels, the last ones.
  const links = parts.slice(-12).map((part, at, shown) => {
    const path = parts.slice(0, parts.length - shown.length + at + 1).join("");
    return path === name ? short(part) : h("a", { href: place("keys", path) }, short(part));
  });
  return h("h1", {}, name ? [h("a", { href: place("keys") }, "Keys"), parts.length > 12 ? " … " : " ", links] : "Keys");
}

/** @type {(prefix: string, parameters: URLSearchParams) => View} */
export function folder(prefix, parameters) {
  /** @type {(name: string) => [string, HTMLElement]} */
  const cells = (name) => [name, h("a", { href: place("keys", name, { edit: name === prefix }) }, name === prefix ? "(the value of this folder)" : short(name.slice(prefix.length)))];
  const list = searchable({
    word: "name",
    text: (/** @type {string} */ name) => name.slice(prefix.length).toLowerCase(),
    render: (names) => names.length > 0 && table(["Key or folder"], names.map(cells)),
  }, parameters);
  const name = h("input", { required: true, "aria-label": "Name of a new key", placeholder: "Name of a new key" });
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    location.hash = place("keys", prefix + name.value, { edit: name.value.endsWith("/") });
  };
  const content = [crumbs(prefix), list.element, h("form", { class: "row", onsubmit }, name, h("button", {}, "Create…"))];
  return { title: prefix || "Keys", content, update: following("kv/", prefix, { keys: true, separator: "/" }, (names) => list.set(names ?? [])) };
}

/** @type {(entry: any, json: string) => Version} */
function version(entry, json) {
  // Flags have 64 bits, which a number does not hold.
  const known = { index: entry?.ModifyIndex ?? 0, flags: /[{,]\s*"Flags":\s*(\d+)/.exec(json)?.[1] ?? "0", session: entry?.Session };
  const bytes = Uint8Array.from(atob(entry?.Value ?? ""), (it) => it.charCodeAt(0));
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    if (!text.includes("\r") && !bytes.includes(0)) return { ...known, text, form: "text" };
    if (!/\r(?!\n)|(?<!\r)\n/.test(text) && !bytes.includes(0)) return { ...known, text: text.replaceAll("\r\n", "\n"), form: "crlf" };
  } catch {
    // It is not UTF-8.
  }
  return { ...known, text: entry.Value, form: "base64" };
}

/** @type {(text: string, form: Version["form"]) => Uint8Array<ArrayBuffer>} */
function encoded(text, form) {
  if (form === "base64") return Uint8Array.from(atob(text), (it) => it.charCodeAt(0));
  return new TextEncoder().encode(form === "crlf" ? text.replaceAll("\n", "\r\n") : text);
}

/**
 * The lines between the common beginning and the common end of two texts.
 * @type {(before: string, after: string) => HTMLElement}
 */
function comparison(before, after) {
  const [old, fresh] = [before, after].map((text) => (text ? text.split("\n") : []));
  let [head, tail] = [0, 0];
  while (head < old.length && old[head] === fresh[head]) head++;
  while (head + tail < Math.min(old.length, fresh.length) && old.at(-1 - tail) === fresh.at(-1 - tail)) tail++;
  /** @type {(lines: string[], tag: "del" | "ins", sign: string) => import("./dom.js").Child} */
  const side = (lines, tag, sign) => {
    const changed = lines.slice(head, lines.length - tail);
    const more = changed.length > MOST_LINES && h(tag, {}, `${sign} … and ${counted(changed.length - MOST_LINES, "line")}`);
    return [changed.slice(0, MOST_LINES).map((line) => h(tag, {}, `${sign} ${line}`)), more];
  };
  return h("pre", {}, muted(before === after ? "The value is the same" : `From line ${head + 1}:`), side(old, "del", "-"), side(fresh, "ins", "+"));
}

class Editor {
  area = h("textarea", { "aria-label": "Value", spellcheck: "false", readonly: true, oninput: () => this.remember() });
  notices = h("div", { role: "status" });
  buttons = h("div", { class: "row" });
  /** What has happened to the last change, if that is worth a sentence. */
  outcome = "";
  /** @type {Version | undefined} The key as it is now. */
  latest;
  /** @type {Version | undefined} The version that the text was begun from. */
  base;

  constructor(/** @type {string} */ name) {
    this.name = name;
    this.slot = `draft:${datacenter()}:${name}`;
    const draft = JSON.parse(tab.get(this.slot) ?? "null");
    if (draft) [this.base, this.area.value, this.area.readOnly] = [draft.base, draft.text, false];
  }

  get isEdited() {
    return this.base !== undefined && this.area.value !== this.base.text;
  }

  remember(outcome = "") {
    tab.set(this.slot, this.isEdited ? JSON.stringify({ base: this.base, text: this.area.value }) : null);
    drafts[this.isEdited ? "add" : "delete"](this.slot);
    this.outcome = outcome;
    this.show();
  }

  /** Takes the key's present version. An edited text stays, unless it is that version. */
  receive(/** @type {Version} */ latest) {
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
    const { latest, base } = this;
    if (!latest || !base) return;
    const hasConflict = latest.index !== base.index;
    const theirs = latest.index ? ["Someone else has changed this key since you began. Your text is kept and not saved. Their change:", comparison(base.text, latest.text)] : "Someone else has deleted this key since you began. Your text is kept and not saved.";
    update(this.notices,
      hasConflict && notice("warning", theirs),
      !hasConflict && this.outcome && notice(this.outcome.includes("not") ? "warning" : "passing", this.outcome),
      latest.session && notice("warning", `This key is locked by session ${latest.session}. Its program may rely on the value.`),
      base.form === "base64" && notice("", "This value is not plain text, so it is shown and edited in Base64."),
      h("p", { class: "muted" }, latest.index ? `Index ${latest.index} · flags ${latest.flags}` : "This key does not exist.", this.isEdited && " · edited, not saved"));
    update(this.buttons,
      button(hasConflict ? "Overwrite their change…" : "Save…", () => this.save(latest, base.form), "primary"),
      this.isEdited && h("button", { type: "button", key: "discard", onclick: () => { this.reset(); this.remember(); } }, "Discard my text"),
      latest.index > 0 && h("button", { type: "button", key: "delete", class: "danger end", onclick: () => this.remove(latest) }, "Delete…"));
  }

  /** @type {(latest: Version, form: Version["form"]) => void} */
  save(latest, form) {
    const text = this.area.value;
    let bytes;
    try {
      bytes = encoded(text, form);
    } catch {
      return this.remember("The text is not Base64, and was not saved.");
    }
    propose({
      title: `${latest.index ? "Change" : "Create"} ${short(this.name)}`,
      effects: [`The value will have ${counted(bytes.length, "byte")}. Programs that watch the key get it at once.`, "It is saved only if nobody changes the key meanwhile.",
        latest.index > 0 && "The old value cannot be restored: history keeps only its hash."],
      details: comparison(latest.text, text),
      verb: "Save",
      requests: () => [{ method: "PUT", target: url("kv/", this.name, { cas: latest.index, flags: latest.flags }), bytes }],
      done: (response) => {
        if (response === "true") this.base = { ...latest, text, form };
        this.remember(response === "true" ? "Saved." : "Your text was not saved, because the key has changed meanwhile.");
      },
    });
  }

  /** @type {(latest: Version) => void} */
  remove(latest) {
    propose({
      title: `Delete ${short(this.name)}`,
      effects: ["The key is deleted, if nobody changes it meanwhile. Keys below it stay.", "Its value cannot be restored: history keeps only its hash."],
      details: comparison(latest.text, ""),
      verb: "Delete",
      requests: () => [{ method: "DELETE", target: url("kv/", this.name, { cas: latest.index }) }],
      done: (response) => this.remember(response === "true" ? "Deleted." : "The key was not deleted, because it has changed meanwhile."),
    });
  }
}

/** @type {(name: string) => View} */
export function key(name) {
  const [editor, changes] = [new Editor(name), timeline({ key: name })];
  /** @type {View["update"]} */
  const refresh = async (isFirst, signal) => {
    if (!isFirst && !(await changes.next(false, signal))) return;
    if (isFirst) await changes.next(true, signal);
    const { data, text } = await read("kv/", name, {}, signal);
    editor.receive(version(data?.[0], text));
  };
  return { title: name, content: [crumbs(name), editor.notices, editor.area, editor.buttons, h("h2", {}, "Time line"), changes.element], update: refresh };
}
