// The tags, metadata and sources for a list. The agent searches them, and sends only those of the rows that are shown.

import { read } from "./api.js";
import { notice, short } from "./dom.js";

/** Labels of changed rows are read again after this time, and so is everything after an error. */
const REFRESH_MS = 5000;

/** The most names in a request, and the length of their text at which no more are added. */
const MOST_NAMES = 100;
const MOST_CHARACTERS = 2000;

/**
 * One request is open at a time, so typing sends no more of them than the agent responds to.
 * @param {string} list `services` or `nodes`.
 * @param {() => void} show Called when more is known.
 */
export function labels(list, show) {
  /** The labels of the shown names. @type {Map<string, Api.Labels>} */
  const known = new Map();
  /** The names whose labels are up to date. @type {Set<string>} */
  const current = new Set();
  /** The names whose labels the next refresh reads again. @type {Set<string>} */
  const changed = new Set();
  /** @type {{ words: string[], names: string[] }} */
  const wanted = { words: [], names: [] };
  let found = { words: "", names: new Set(), isOld: false };
  let isBusy = false;
  let failure = "";
  let signal = AbortSignal.abort();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;

  const isSearching = () => wanted.words.length > 0 && wanted.words.join(" ") !== found.words;

  /** Reads what is missing first; returns whether anything was. */
  const readNext = async () => {
    if (isSearching() || (found.isOld && wanted.words.length)) {
      const { words } = wanted;
      const { data } = await read("rutter/labels/", list, { word: words }, signal);
      found = { words: words.join(" "), names: new Set(/** @type {string[]} */ (data.Rows)), isOld: false };
      return true;
    }
    let length = 0;
    const missing = wanted.names.filter((name) => !current.has(name) && name.length < MOST_CHARACTERS);
    const name = missing.slice(0, MOST_NAMES).filter((it) => (length += it.length) < MOST_CHARACTERS);
    if (!name.length) return false;
    const { data } = await read("rutter/labels/", list, { name }, signal);
    for (const row of /** @type {Api.Labels[]} */ (data.Rows)) known.set(row.Name, row);
    for (const it of name) current.add(it);
    return true;
  };

  const readAll = async () => {
    if (isBusy || failure || signal.aborted) return;
    isBusy = true;
    const own = signal;
    try {
      while (await readNext()) show();
    } catch (error) {
      if (!own.aborted) {
        failure = /** @type {Error} */ (error).message;
        timer ??= setTimeout(refresh, REFRESH_MS);
        show();
      }
    }
    isBusy = false;
    if (own !== signal) void readAll();
  };

  const refresh = () => {
    for (const name of changed) current.delete(name);
    changed.clear();
    timer = undefined;
    failure = "";
    found.isOld = true;
    void readAll();
  };

  return {
    isSearching: () => isSearching() && !failure,
    of: (/** @type {string} */ name) => known.get(name),
    matches: (/** @type {string} */ name) => found.names.has(name) && !isSearching(),
    failure: () =>
      failure && notice("warning", `Tags and metadata are neither up to date nor searched: ${short(failure)}.`),
    search: (/** @type {string[]} */ words) => void (wanted.words = words),
    /** Sets the shown names. */
    request(/** @type {string[]} */ names) {
      wanted.names = names;
      const shown = new Set(names);
      for (const name of known.keys()) if (!shown.has(name) && known.delete(name)) current.delete(name);
      void readAll();
    },
    /**
     * Notes that these rows have changed; `null` for all.
     * @type {(names: string[] | null, running: AbortSignal) => void}
     */
    outdate(names, running) {
      signal = running;
      if (!names) {
        current.clear();
        failure = "";
        found.isOld = true;
      } else if (names.length) {
        for (const name of names) changed.add(name);
        timer ??= setTimeout(refresh, REFRESH_MS);
      }
    },
  };
}
