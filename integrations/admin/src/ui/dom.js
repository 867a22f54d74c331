// Makes and updates elements. Texts become text nodes, never markup.

/** @typedef {Node | string | number | false | null | undefined} Leaf */
/** @typedef {Leaf | Children} Child */
/** @typedef {Array<Child>} Children */

/** Longer names are cut off. */
const LONGEST_NAME = 200;

/** How long the page says that a text was copied. */
const COPIED_MS = 2000;

/**
 * An element. Attributes that begin with `on` are handlers; `key` identifies it among its siblings for `update`.
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Record<string, any>} attributes
 * @param {Children} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) Object.assign(element, { [name]: value });
    else if (value || value === 0)
      element.setAttribute(name === "key" ? "data-key" : name, value === true ? "" : value);
  }
  element.append(...nodes(children));
  return element;
}

/** @type {(children: Children) => Node[]} */
function nodes(children) {
  return children.flatMap((child) => {
    if (Array.isArray(child)) return nodes(child);
    if (child instanceof Node) return [child];
    return child || child === 0 ? [new Text(String(child))] : [];
  });
}

/** @type {<T, K>(items: Iterable<T>, keyOf: (item: T) => K) => Map<K, T[]>} */
export function grouped(items, keyOf) {
  const groups = new Map();
  for (const item of items) {
    const key = keyOf(item);
    if (groups.has(key)) groups.get(key).push(item);
    else groups.set(key, [item]);
  }
  return groups;
}

/**
 * Gives an element these children. Those that it has already are kept, so that focus, selection and scrolling stay.
 * @type {(parent: Element, ...children: Children) => void}
 */
export function update(parent, ...children) {
  const keyOf = (/** @type {Node} */ node) =>
    node.nodeName + (node instanceof Element ? (node.getAttribute("data-key") ?? "") : "");
  const unused = grouped(parent.childNodes, keyOf);
  const wanted = nodes(children).map((fresh) => {
    const old = unused.get(keyOf(fresh))?.shift();
    if (old === fresh) return fresh;
    if (isElement(old) && isElement(fresh)) adapt(old, fresh);
    else if (old && old.nodeValue !== fresh.nodeValue) old.nodeValue = fresh.nodeValue;
    return old ?? fresh;
  });
  for (const old of [...unused.values()].flat()) old.remove();
  let next = parent.firstChild;
  for (const node of wanted) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/** @type {(node: Node | undefined) => node is HTMLElement | SVGElement} */
const isElement = (node) => node instanceof HTMLElement || node instanceof SVGElement;

/** @type {(old: HTMLElement | SVGElement, fresh: HTMLElement | SVGElement) => void} */
function adapt(old, fresh) {
  for (const name of old.getAttributeNames())
    if (name !== "open" && !fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  old.onclick = fresh.onclick;
  update(old, ...fresh.childNodes);
}

// `toLocaleString` would load the data of locales, which delays the first view.
export const digits = (/** @type {number} */ count) => String(count).replace(/(?<!\.\d*)\B(?=(\d{3})+(\.|$))/g, ",");

/** @type {(word: string) => string} */
export const plural = (word) => `${word.replace(/cy$/, "cie")}s`;

/** @type {(count: number, word: string) => string} */
export const counted = (count, word) => `${digits(count)} ${count === 1 ? word : plural(word)}`;

/** @type {(text: string) => string} */
export const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** The statuses of checks, in the order of the counts in responses. */
export const STATUSES = ["passing", "warning", "critical"];

/**
 * A user's text on one line: cut off if it is long, with invisible characters as escapes.
 * @type {(text: string) => string}
 */
export function short(text) {
  const cut =
    text.length > LONGEST_NAME ? `${text.slice(0, LONGEST_NAME)}… (${counted(text.length, "character")})` : text;
  return cut.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (it) => `\\u${it.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** @type {(status: string, ...children: Children) => HTMLElement} */
export const badge = (status, ...children) => h("span", { class: `badge ${status}` }, children);

/** @type {(status: string, ...children: Children) => HTMLElement} */
export const notice = (status, ...children) => h("div", { class: `notice ${status}` }, children);

/** @type {(...children: Children) => HTMLElement} */
export const muted = (...children) => h("span", { class: "muted" }, children);

/** @type {(label: string, onclick: () => void, kind?: string) => HTMLElement} */
export const button = (label, onclick, kind) => h("button", { type: "button", class: kind, onclick }, label);

/** @type {(status: string) => string} */
export const severity = (status) => (status === "passing" || status === "critical" ? status : "warning");

/**
 * A table. Each row is its key followed by its cells.
 * @type {(columns: string[], rows: [string, ...Children][], kind?: string) => HTMLElement}
 */
export function table(columns, rows, kind) {
  const head = h(
    "tr",
    {},
    columns.map((name) => h("th", { scope: "col" }, name)),
  );
  const body = rows.map(([key, ...cells]) =>
    h(
      "tr",
      { key },
      cells.map((cell, at) => h("td", { "data-column": columns[at] }, cell)),
    ),
  );
  return h("table", { class: kind }, h("thead", {}, head), h("tbody", {}, body));
}

/** @type {(seconds: number) => string} */
export function duration(seconds) {
  if (seconds < 90) return `${Math.round(seconds)} s`;
  return seconds < 5400 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3600)} h`;
}

// Swedish dates are those of ISO 8601. The format is made at its first use, which takes some milliseconds.
/** @type {Intl.DateTimeFormat | undefined} */
let format;

/** @type {(text: string) => HTMLElement} */
export function time(text) {
  format ??= new Intl.DateTimeFormat("sv", { dateStyle: "short", timeStyle: "medium" });
  return h("time", { datetime: text, title: text }, format.format(new Date(text)));
}

/** Tags or other short texts of users. @type {(texts: string[], more?: number) => Child} */
export const chips = (texts, more = 0) => [
  texts.map((text) => h("span", { class: "chip" }, short(text))),
  more > 0 && muted(`and ${digits(more)} more`),
];

/** Named values; those without a value are omitted. @type {(pairs: [string, Child][]) => HTMLElement} */
export const facts = (pairs) =>
  h(
    "dl",
    {},
    pairs.map(
      ([name, value]) =>
        (value || value === 0) && h("div", { key: name }, h("dt", {}, short(name)), h("dd", {}, value)),
    ),
  );

/** @type {ReturnType<typeof setTimeout> | undefined} */
let copiedTimer;

/** @type {(text: string) => Promise<boolean>} */
async function copy(text) {
  if (
    await navigator.clipboard?.writeText(text).then(
      () => true,
      () => false,
    )
  )
    return true;
  // Over HTTP, browsers have `navigator.clipboard` only for the local host.
  const oncopy = (/** @type {ClipboardEvent} */ event) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", oncopy);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", oncopy);
  return isCopied;
}

/**
 * A button that copies a text whole, also if it is shown cut off.
 * @type {(what: string, text: string) => HTMLElement}
 */
export function copier(what, text) {
  const onclick = async (/** @type {Event} */ event) => {
    event.stopPropagation();
    const status = /** @type {HTMLElement} */ (document.querySelector("#copied"));
    update(status, (await copy(text)) ? `Copied the ${what}` : "The browser does not allow copying");
    clearTimeout(copiedTimer);
    copiedTimer = setTimeout(() => update(status), COPIED_MS);
  };
  return h("button", {
    type: "button",
    class: "copy",
    "aria-label": `Copy the ${what}`,
    title: `Copy the ${what}`,
    onclick,
  });
}

/** A text with a button that copies it; nothing if it is empty. @type {(what: string, text?: string) => Child} */
export const copyable = (what, text) => text && [h("code", {}, short(text)), copier(what, text)];

/** The agent's sentences have commands between backticks. @type {(text: string) => Child} */
export const withCode = (text) => text.split(/`([^`]+)`/).map((part, at) => (at % 2 ? h("code", {}, part) : part));

/** @type {(tag: string, attributes: Record<string, string | number>, ...children: (Element | string)[]) => SVGElement} */
export function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children);
  return element;
}
