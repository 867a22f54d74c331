// Texts of many lines: an editor with line numbers, and the comparison of two versions.

import { counted, h, muted, update } from "./dom.js";

/** The most lines of each side that a comparison shows. */
const MOST_LINES = 200;

/** The lines for which an editor has room, unless it is resized. */
const FEWEST_ROWS = 10;
const MOST_ROWS = 24;

/** Only the numbers of so many lines from the first visible one are made, so a long text costs no more. */
const MOST_NUMBERS = 200;

/** Longer texts have no colours. */
const LONGEST_COLOURED = 20_000;

/** A name, a string, or another value of JSON or HCL. */
const COLOURED = /("(?:[^"\\\n]|\\.)*"(?= *:))|("(?:[^"\\\n]|\\.)*")|(-?\b(?:\d[\d.]*|true|false|null)\b)/;

/** @type {(text: string) => import("./dom.js").Child} */
const coloured = (text) =>
  text
    .split(COLOURED)
    .map(
      (part, at) => part && (at % 4 ? h("span", { class: ["name", "string", "literal"][(at % 4) - 1] }, part) : part),
    );

/**
 * A text area with line numbers. `show` must be called after its value was set, and marks a line unless that is 0.
 * @param {string} label
 * @param {() => boolean} isCode Whether its text is JSON or HCL.
 * @param {() => void} [oninput]
 */
export function codeArea(label, isCode, oninput) {
  const area = h("textarea", { "aria-label": label, spellcheck: "false", wrap: "off", rows: FEWEST_ROWS });
  const numbers = h("div");
  const colours = h("div", { class: "colours", "aria-hidden": "true" });
  let lines = 1;
  let marked = 0;
  const number = () => {
    const height = parseFloat(getComputedStyle(area).lineHeight) || 1;
    const first = Math.floor(area.scrollTop / height) + 1;
    const shown = Array.from({ length: Math.min(MOST_NUMBERS, lines - first + 1) }, (_, at) => first + at);
    update(
      numbers,
      shown.map((line) => h("div", { class: line === marked && "critical" }, line)),
    );
    numbers.style.top = `${-(area.scrollTop % height)}px`;
    colours.style.translate = `${-area.scrollLeft}px ${-area.scrollTop}px`;
  };
  const show = (line = 0) => {
    lines = area.value.split("\n").length;
    marked = line;
    area.rows = Math.min(Math.max(lines + 1, FEWEST_ROWS), MOST_ROWS);
    const text = area.value.length <= LONGEST_COLOURED && isCode() ? area.value : "";
    if (colours.textContent !== text) colours.replaceChildren(...(text ? [h("div", {}, coloured(text))] : []));
    number();
  };
  area.onscroll = number;
  area.oninput = () => {
    show();
    oninput?.();
  };
  return {
    area,
    show,
    element: h("div", { class: "code" }, h("div", { class: "numbers", "aria-hidden": "true" }, numbers), colours, area),
  };
}

/**
 * The lines between the common beginning and the common end of two texts.
 * @type {(before: string, after: string) => HTMLElement}
 */
export function comparison(before, after) {
  const [old, fresh] = [before, after].map((text) => (text ? text.split("\n") : []));
  let head = 0;
  let tail = 0;
  while (head < old.length && old[head] === fresh[head]) head++;
  while (head + tail < Math.min(old.length, fresh.length) && old.at(-1 - tail) === fresh.at(-1 - tail)) tail++;
  /** @type {(lines: string[], tag: "del" | "ins", sign: string) => import("./dom.js").Child} */
  const side = (lines, tag, sign) => {
    const changed = lines.slice(head, lines.length - tail);
    const more =
      changed.length > MOST_LINES && h(tag, {}, `${sign} … and ${counted(changed.length - MOST_LINES, "line")}`);
    return [changed.slice(0, MOST_LINES).map((line) => h(tag, {}, `${sign} ${line}`)), more];
  };
  return h(
    "pre",
    { tabindex: 0 },
    muted(before === after ? "The value is the same" : `From line ${head + 1}:`),
    side(old, "del", "-"),
    side(fresh, "ins", "+"),
  );
}
