// A folder of keys: its names, and its deletion.

import { propose } from "./actions.js";
import { changed, following, place, read, url } from "./api.js";
import { copier, counted, digits, h, notice, short, table, update } from "./dom.js";
import { searchable } from "./search.js";

/** The most keys that the dialog for a deletion lists. */
const MOST_NAMES = 20;

/** @type {(name: string) => HTMLElement} */
export function crumbs(name) {
  const parts = name.match(/[^/]*\/|[^/]+/g) ?? [];
  // Of a name with hundreds of levels, the last ones.
  const links = parts.slice(-12).map((part, at, shown) => {
    const path = parts.slice(0, parts.length - shown.length + at + 1).join("");
    return path === name ? short(part) : h("a", { href: place("keys", path) }, short(part));
  });
  return h(
    "h1",
    {},
    name
      ? [h("a", { href: place("keys") }, "Keys"), parts.length > 12 ? " … " : " ", links, copier("name", name)]
      : "Keys",
  );
}

/**
 * Shows the keys at all levels of a folder, and deletes them.
 * @type {(prefix: string, error: HTMLElement) => Promise<void>}
 */
async function remove(prefix, error) {
  /** @type {string[]} */
  let names;
  try {
    names = /** @type {string[] | null} */ ((await read("kv/", prefix, { keys: true })).data) ?? [];
  } catch (failure) {
    return update(
      error,
      notice(
        "critical",
        `The keys of the folder cannot be listed: ${short(/** @type {Error} */ (failure).message)}. Nothing was deleted.`,
      ),
    );
  }
  update(error);
  const more = names.length > MOST_NAMES ? [`… and ${digits(names.length - MOST_NAMES)} more`] : [];
  propose({
    title: `Delete the folder ${short(prefix)}`,
    effects: [
      `It has ${counted(names.length, "key")} at all levels. They are deleted, with any that are created before you confirm.`,
      "Their values cannot be restored: history keeps only their hashes.",
    ],
    details: h("pre", { tabindex: 0 }, [...names.slice(0, MOST_NAMES).map(short), ...more].join("\n")),
    writes: ["key", prefix],
    verb: "Delete",
    requests: () => [{ method: "DELETE", target: url("kv/", prefix, { recurse: true }) }],
    done: () => void (location.hash = place("keys", prefix.replace(/[^/]*\/$/, ""))),
  });
}

/** @type {(prefix: string, parameters: URLSearchParams) => import("./api.js").View} */
export function folder(prefix, parameters) {
  /** @type {(name: string) => [string, HTMLElement]} */
  const cells = (name) => [
    name,
    h(
      "a",
      { href: place("keys", name, { edit: name === prefix }) },
      name === prefix ? "(the value of this folder)" : short(name.slice(prefix.length)),
    ),
  ];
  /** A search covers all levels below the folder. @type {(isSearching: boolean) => string | null} */
  const separator = (isSearching) => (isSearching ? null : "/");
  const query = { keys: true, separator: separator(Boolean(parameters.get("q")?.trim())) };

  const list = searchable(
    {
      word: "name",
      onsearch: (words) => {
        if (query.separator === separator(words.length > 0)) return;
        query.separator = separator(words.length > 0);
        changed();
      },
      text: (/** @type {string} */ name) => name.slice(prefix.length).toLowerCase(),
      render: (names) => names.length > 0 && table(["Key or folder"], names.map(cells)),
    },
    parameters,
  );
  const name = h("input", { required: true, "aria-label": "Name of a new key", placeholder: "Name of a new key" });
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    location.hash = place("keys", prefix + name.value, { edit: name.value.endsWith("/") });
  };
  const error = h("div", { role: "alert" });
  const deletion = h(
    "button",
    { type: "button", class: "danger end", hidden: true, onclick: () => remove(prefix, error) },
    "Delete the folder…",
  );
  const show = (/** @type {Api.Reads["kv/"]} */ names) => {
    deletion.hidden = !prefix || !names;
    list.set(/** @type {string[]} */ (names ?? []));
  };
  const content = [
    crumbs(prefix),
    h("form", { class: "row", onsubmit }, name, h("button", {}, "Create…"), deletion),
    error,
    list.element,
  ];
  return { title: prefix || "Keys", content, update: following("kv/", prefix, query, show) };
}
