// Makes and updates elements. Texts become text nodes, never markup.

/** @typedef {Node | string | number | false | null | undefined} Leaf */
/** @typedef {Leaf | Children} Child */
/** @typedef {Array<Child>} Children */

/** Longer names are cut off. */
const LONGEST_NAME = 200;

/** The rows that a long list shows at first, and adds with each click. */
const PAGE = 50;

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
    else if (value || value === 0) element.setAttribute(name === "key" ? "data-key" : name, value === true ? "" : value);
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
  const keyOf = (/** @type {Node} */ node) => node.nodeName + (node instanceof Element ? (node.getAttribute("data-key") ?? "") : "");
  const unused = grouped(parent.childNodes, keyOf);
  const wanted = nodes(children).map((fresh) => {
    const old = unused.get(keyOf(fresh))?.shift();
    if (old instanceof HTMLElement && fresh instanceof HTMLElement) adapt(old, fresh);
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

/** @type {(old: HTMLElement, fresh: HTMLElement) => void} */
function adapt(old, fresh) {
  for (const name of old.getAttributeNames()) if (name !== "open" && !fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  old.onclick = fresh.onclick;
  update(old, ...fresh.childNodes);
}

// `toLocaleString` would load the data of locales, which delays the first view.
const digits = (/** @type {number} */ count) => String(count).replace(/(?<!\.\d*)\B(?=(\d{3})+(\.|$))/g, ",");

/** @type {(count: number, word: string) => string} */
export const counted = (count, word) => `${digits(count)} ${word}${count === 1 ? "" : "s"}`;

/**
 * A user's text on one line: cut off if it is long, with invisible characters as escapes.
 * @type {(text: string) => string}
 */
export function short(text) {
  const cut = text.length > LONGEST_NAME ? `${text.slice(0, LONGEST_NAME)}… (${counted(text.length, "character")})` : text;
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
 * @type {(columns: string[], rows: [string, ...Children][]) => HTMLElement}
 */
export function table(columns, rows) {
  const head = h("tr", {}, columns.map((name) => h("th", { scope: "col" }, name)));
  const body = rows.map(([key, ...cells]) => h("tr", { key }, cells.map((cell, at) => h("td", { "data-column": columns[at] }, cell))));
  return h("table", {}, h("thead", {}, head), h("tbody", {}, body));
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

/**
 * A list that is searched by typing, and of which only the first matches are shown.
 * @template T
 * @param {object} list
 * @param {string} list.word What an item is called.
 * @param {(item: T) => string} list.text The text that is searched, in lower case.
 * @param {(items: T[], typed: string) => Child} list.render
 * @param {(item: T) => boolean} [list.isUnhealthy]
 * @param {URLSearchParams} parameters The search is kept in the address, for reloads and the back button.
 */
export function searchable({ word, text, render, isUnhealthy }, parameters) {
  /** @type {T[] | undefined} */
  let all;
  let most = PAGE;
  const search = h("input", { type: "search", "aria-label": `Search ${word}s`, placeholder: `Search ${word}s (press /)`, value: parameters.get("q") });
  const only = h("input", { type: "checkbox", checked: parameters.has("unhealthy") });
  const [count, rows] = [muted(), h("div")];
  const show = () => {
    if (!all) return;
    const words = search.value.toLowerCase().split(/\s+/).filter(Boolean);
    const found = all.filter((item) => (!only.checked || isUnhealthy?.(item)) && words.every((it) => text(item).includes(it)));
    update(count, found.length < all.length && `${digits(found.length)} of `, counted(all.length, word));
    const more = found.length > most && h("p", { key: "more" }, button(`Show ${Math.min(PAGE, found.length - most)} more`, () => { most += PAGE; show(); }));
    update(rows, render(found.slice(0, most), search.value.trim()), more);
  };
  const oninput = () => {
    for (const [name, value] of [["q", search.value], ["unhealthy", only.checked ? "1" : ""]]) {
      if (value) parameters.set(name, value);
      else parameters.delete(name);
    }
    history.replaceState(null, "", `${location.hash.split("?")[0] || "#/"}?${parameters}`);
    most = PAGE;
    show();
  };
  search.onkeydown = (event) => void (event.key === "Enter" && rows.querySelector("a")?.click());
  const controls = h("div", { class: "row", oninput }, search, isUnhealthy && h("label", {}, only, " Only unhealthy"), count);
  return { element: h("div", {}, controls, rows), set: (/** @type {T[]} */ items) => { all = items; show(); } };
}
