// What changed, when and by whom. Its blocking query also wakes the views that show one name.

import { WAIT, changed, place, read, remember } from "./api.js";
import { badge, button, capital, grouped, h, muted, severity, short, time, update } from "./dom.js";
import { afterTyping, searchBox } from "./search.js";

/** The changes that are shown at first, and added with each click. */
const STEP = 30;

/** @type {(entry: Api.Trace) => string} */
export function author(entry) {
  const through = entry.Door === "http" && entry.Remote ? " through HTTP" : "";
  const token = entry.ActorDescription ? ` (“${short(entry.ActorDescription)}”)` : "";
  return `by ${short(entry.Actor ?? "") || "its agent"}${token}${through}${entry.Remote && ` from ${entry.Remote}`}`;
}

/** The page of each kind of row that has one. @type {Record<string, (name: string) => string>} */
const PAGES = {
  node: (name) => place("nodes", name),
  key: (name) => place("keys", name),
  route: (name) => place("routes", name),
  token: (name) => place("access", `tokens/${name}`),
  policy: (name) => place("access", "policies", { q: name }),
  role: (name) => place("access", "roles", { q: name }),
};

/** What has happened, with links to what it concerns. @type {(change: Api.Change) => import("./dom.js").Child} */
function summary({ Kind, Name, Action, Text, Service, Node }) {
  const link = (/** @type {string} */ section, /** @type {string} */ name) =>
    h("a", { href: place(section, name) }, short(name));

  // A server of 0.3 sends no text. Only an article is capitalised, because names keep their case.
  const text = short(Text || `the ${Kind} ${Name} was ${Action}`).replace(/^the /, capital);
  return [
    PAGES[Kind] ? h("a", { href: PAGES[Kind](Name) }, text) : h("b", {}, text),
    Service && [muted(" · service "), link("services", Service)],
    Node && [muted(" · node "), link("nodes", Node)],
  ];
}

/** @type {(change: Api.Change) => HTMLElement} */
function row(change) {
  /** @type {(name: string, text: string | null) => import("./dom.js").Child} */
  const value = (name, text) =>
    text === null ? muted("none") : name === "Status" ? badge(severity(text), short(text)) : short(text);
  /** @type {(field: Api.ChangedField) => HTMLElement} */
  const field = ({ Name, Before, After }) =>
    h(
      "li",
      {},
      muted(`${short(Name)}: `),
      change.Action === "changed" ? [value(Name, Before), " → ", value(Name, After)] : value(Name, Before ?? After),
    );
  const fields = h("ul", {}, change.Fields.map(field));
  const ending = change.Fields.find((it) => it.Name === "Program")?.After;
  const title = [summary(change), " ", ending && h("b", {}, `(the program ${short(ending)}) `)];
  return h(
    "div",
    {},
    title,
    change.Action === "changed"
      ? fields
      : change.Fields.length > 0 && h("details", {}, h("summary", { class: "muted" }, "fields"), fields),
  );
}

/**
 * The changes of the subject that these parameters name. `next` waits for one unless `isFirst` or `isPolled`, and returns
 * whether the subject may have changed. `past` is the address of the subject at an index.
 * @param {import("./api.js").Parameters} parameters
 * @param {(index: number) => string} [past]
 */
export function timeline(parameters, past) {
  const element = h("div");
  /** @type {Api.Change[]} */
  let changes = [];
  let index = 0;
  let most = Math.max(Number(new URLSearchParams(location.hash.split("?")[1]).get("changes")) || 0, STEP);
  let hasMore = false;
  let oldest = "";
  const older = () => {
    most += STEP;
    remember({ changes: String(most) });
    changed();
  };
  const show = () => {
    const items = [...grouped(changes, (change) => change.Index)].map(([at, rows]) => {
      const number = past
        ? h("a", { href: past(at), title: "Show the state after this change" }, `index ${at}`)
        : `index ${at}`;
      return h(
        "li",
        { key: at },
        h("div", {}, h("b", {}, time(rows[0].Time ?? "")), muted(` ${author(rows[0])} · `, number)),
        rows.map(row),
      );
    });
    const end = hasMore
      ? button("Show older changes", older)
      : muted(
          changes.length ? "No older changes" : "No changes",
          oldest && [" since ", time(oldest), ", where the history begins"],
        );
    update(element, items.length > 0 && h("ol", { class: "timeline" }, items), h("p", {}, end));
  };
  /** @type {(isFirst: boolean, signal: AbortSignal, isPolled?: boolean) => Promise<boolean>} */
  const next = async (isFirst, signal, isPolled) => {
    const waiting = isFirst ? {} : { since: index, ...(!isPolled && { index, wait: WAIT }) };
    const { data } = await read("rutter/history", "", { ...parameters, ...waiting, limit: most }, signal);
    const isWhole = isFirst || data.More || data.OldestIndex > index;
    if (data.More || isWhole) {
      changes = [];
      hasMore = data.More;
    }
    changes = [...data.Rows, ...changes];
    hasMore ||= changes.length > most;
    changes = changes.slice(0, most);
    index = Math.max(data.Index, 1);
    oldest = data.OldestIndex > 0 ? data.OldestTime : "";
    show();
    return isWhole || data.Rows.length > 0;
  };
  return { element, next, changes: () => changes };
}

/** @type {(_: string, parameters: URLSearchParams) => import("./api.js").View} */
export function everything(_, parameters) {
  const query = { search: parameters.get("q") };
  const all = timeline(query);

  const search = searchBox("change", "name, author or a word such as drained", query.search);
  search.addEventListener("input", () => remember({ q: search.value }));
  search.oninput = afterTyping(() => {
    query.search = search.value.trim() || null;
    changed();
  });

  const content = [h("h1", {}, "History"), h("div", { class: "row" }, search), all.element];
  return { title: "History", content, update: async (isFirst, signal) => void (await all.next(isFirst, signal)) };
}
