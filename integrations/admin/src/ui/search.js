// A list that is searched by typing, and of which only the first matches are shown.

import { remember } from "./api.js";
import { button, counted, digits, h, muted, plural, update } from "./dom.js";

/** The rows that a long list shows at first, and adds with each click. */
const PAGE = 50;

/** How long the typing must pause before it causes a request. */
const TYPING_MS = 300;

/** A handler of input that acts once the typing pauses. @type {(act: () => unknown) => () => void} */
export function afterTyping(act) {
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;

  return () => {
    clearTimeout(timer);
    timer = setTimeout(act, TYPING_MS);
  };
}

/** The words of a search; a match contains each. @type {(typed: string) => string[]} */
export const wordsOf = (typed) => typed.toLowerCase().split(/\s+/).filter(Boolean);

/** @type {(word: string, hint: string | undefined, value?: string | null) => HTMLInputElement} */
export function searchBox(word, hint, value) {
  const label = `Search ${plural(word)}`;
  return h("input", {
    type: "search",
    "aria-label": label,
    placeholder: `${label}${hint ? ` by ${hint}` : ""} (press /)`,
    value,
  });
}

/**
 * @template T
 * @param {object} list
 * @param {string} list.word What an item is called.
 * @param {string} [list.hint] What is searched.
 * @param {(item: T) => string} list.text The text that is searched, in lower case.
 * @param {(items: T[], typed: string) => import("./dom.js").Child} list.render
 * @param {(item: T) => boolean} [list.isUnhealthy]
 * @param {(item: T) => number} [list.severity] With it, the highest come first unless the user turns that off.
 * @param {(words: string[]) => void} [list.onsearch]
 * @param {(item: T) => boolean} [list.hasLabels] Whether it matches by more than its text. Such items come last.
 * @param {URLSearchParams | null} parameters Unless `null`, the search is kept in the address.
 */
export function searchable({ word, hint, text, render, isUnhealthy, severity, onsearch, hasLabels }, parameters) {
  /** @type {T[] | undefined} */
  let all;
  let most = Math.max(Number(parameters?.get("rows")) || 0, PAGE);
  const search = searchBox(word, hint, parameters?.get("q"));
  const only = h("input", { type: "checkbox", checked: parameters?.has("unhealthy") });
  const worst = h("input", { type: "checkbox", checked: parameters?.get("worst") !== "0" });
  const count = muted();
  const rows = h("div");
  const show = () => {
    if (!all) return;
    const words = wordsOf(search.value);
    onsearch?.(words);
    const matches = (/** @type {T} */ item) => words.every((it) => text(item).includes(it));
    const chosen = only.checked && isUnhealthy ? all.filter(isUnhealthy) : [...all];
    if (severity && worst.checked) chosen.sort((one, other) => severity(other) - severity(one));
    const found = chosen
      .filter(matches)
      .concat(hasLabels && words.length ? chosen.filter((it) => hasLabels(it) && !matches(it)) : []);

    update(count, found.length < all.length && `${digits(found.length)} of `, counted(all.length, word));
    const more =
      found.length > most &&
      h(
        "p",
        { key: "more" },
        button(`Show ${Math.min(PAGE, found.length - most)} more`, () => {
          most += PAGE;
          if (parameters) remember({ rows: String(most) });
          show();
        }),
      );
    update(rows, render(found.slice(0, most), search.value.trim()), more);
  };
  const oninput = () => {
    if (parameters)
      remember({ q: search.value, unhealthy: only.checked ? "1" : "", worst: worst.checked ? "" : "0", rows: "" });
    most = PAGE;
    show();
  };
  search.onkeydown = (event) => void (event.key === "Enter" && rows.querySelector("a")?.click());
  const controls = h(
    "div",
    { class: "row", oninput },
    search,
    isUnhealthy && h("label", {}, only, " Only unhealthy"),
    severity && h("label", {}, worst, " Worst first"),
    count,
  );
  return {
    element: h("div", {}, controls, rows),
    show,
    set: (/** @type {T[]} */ items) => {
      all = items;
      show();
    },
  };
}
