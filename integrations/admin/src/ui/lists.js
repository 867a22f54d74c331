// The lists of services, nodes and sessions.

import { propose } from "./actions.js";
import { contact, following, lines, place, read, url } from "./api.js";
import { badge, button, counted, h, searchable, short, table } from "./dom.js";

/** @typedef {import("./api.js").View} View */

/** A row of `/v1/rutter/overview`: the name in lower case, three values, and the name as it is spelled if that differs. */
/** @typedef {[string, any, number, number, string?]} Row */

const STATUSES = ["passing", "warning", "critical"];

/**
 * Follows a list. After the first response, the agent sends only the rows that changed, once a second.
 * @type {(title: string, list: string, shown: { element: HTMLElement, set: (rows: Row[]) => void }) => View}
 */
function overview(title, list, shown) {
  /** @type {Map<string, Row>} */
  const rows = new Map();
  /** @type {string[]} */
  let order = [];
  /** @type {AsyncGenerator<any> | undefined} */
  let changes;
  /** @type {View["update"]} */
  const update = async (isFirst, signal) => {
    let data = isFirst ? null : (await changes?.next())?.value;
    if (!data) {
      if (!isFirst) await new Promise((resolve) => setTimeout(resolve, 1000));
      data = (await read("rutter/overview/", list, {}, signal)).data;
      void changes?.return(null);
      changes = lines(url("rutter/overview/", list, { stale: true, index: data.Index, follow: true }), signal);
    }
    [contact.hasLeader, contact.ageSeconds] = [data.KnownLeader, data.AgeSeconds];
    let hasOtherNames = data.IsWhole;
    if (data.IsWhole) rows.clear();
    for (const row of data.Rows) {
      hasOtherNames ||= row.length === 1 || !rows.has(row[0]);
      if (row.length === 1) rows.delete(row[0]);
      else rows.set(row[0], row);
    }
    if (hasOtherNames) order = [...rows.keys()].sort();
    if (data.IsWhole || data.Rows.length) shown.set(order.map((name) => /** @type {Row} */ (rows.get(name))));
  };
  return { title, content: [h("h1", {}, title), shown.element], update, pause: 0 };
}

/** @type {(section: string, row: Row) => HTMLElement} */
const link = (section, row) => h("a", { href: place(section, row[4] ?? row[0]) }, short(row[4] ?? row[0]));

/** @type {(section: string, word: string, typed: string) => HTMLElement} */
function nothing(section, word, typed) {
  const why = typed && h("a", { href: place(section, typed) }, `Why is there no ${word} “${short(typed)}”?`);
  return h("p", {}, `No ${word} to show. With ACLs, only those that the token may read are listed. `, why);
}

/** @type {(parameters: URLSearchParams) => View} */
export function services(parameters) {
  /** @type {(row: Row) => [string, ...import("./dom.js").Children]} */
  const cells = (row) => [
    row[0],
    link("services", row),
    row[1] + row[2] + row[3],
    STATUSES.map((status, at) => Number(row[at + 1]) > 0 && badge(status, `${row[at + 1]} ${status}`)),
  ];
  return overview("Services", "services", searchable({
    word: "service",
    text: (/** @type {Row} */ row) => row[0],
    isUnhealthy: (row) => row[2] + row[3] > 0,
    render: (rows, typed) => (rows.length ? table(["Service", "Instances", "Health"], rows.map(cells)) : nothing("services", "service", typed)),
  }, parameters));
}

/** @type {(parameters: URLSearchParams) => View} */
export function nodes(parameters) {
  /** @type {(row: Row) => [string, ...import("./dom.js").Children]} */
  const cells = (row) => [row[0], link("nodes", row), short(row[1]), row[2], badge(STATUSES[row[3]], STATUSES[row[3]])];
  return overview("Nodes", "nodes", searchable({
    word: "node",
    text: (/** @type {Row} */ row) => `${row[0]} ${row[1].toLowerCase()}`,
    isUnhealthy: (row) => row[3] > 0,
    render: (rows, typed) => (rows.length ? table(["Node", "Address", "Instances", "Health"], rows.map(cells)) : nothing("nodes", "node", typed)),
  }, parameters));
}

/** @type {(session: any) => void} */
function destroy(session) {
  propose({
    title: `Destroy session ${short(session.Name || session.ID)}`,
    effects: [
      session.Behavior === "delete" ? "All keys that it has locked are deleted." : "All locks that it holds are released.",
      session.LockDelay > 0 && `Nobody can acquire them for ${counted(session.LockDelay / 1e9, "second")}.`,
      "The program that uses it loses its locks, and must create another session.",
    ],
    verb: "Destroy",
    requests: () => [{ method: "PUT", target: url("session/destroy/", session.ID) }],
  });
}

/** @type {(parameters: URLSearchParams) => View} */
export function sessions(parameters) {
  /** @type {(it: any) => [string, ...import("./dom.js").Children]} */
  const cells = (it) => [
    it.ID,
    [short(it.Name), h("div", { class: "muted" }, it.ID)],
    h("a", { href: place("nodes", it.Node) }, short(it.Node)),
    it.TTL || "none",
    it.Behavior,
    short([...(it.NodeChecks ?? []), ...(it.ServiceChecks ?? []).map((/** @type {any} */ check) => check.ID)].join(", ")),
    button("Destroy…", () => destroy(it), "danger"),
  ];
  const list = searchable({
    word: "session",
    text: (/** @type {any} */ it) => `${it.ID} ${it.Name} ${it.Node}`.toLowerCase(),
    render: (rows) => rows.length > 0 && table(["Session", "Node", "TTL", "At its end", "Checks", "Action"], rows.map(cells)),
  }, parameters);
  return { title: "Sessions", content: [h("h1", {}, "Sessions"), list.element], update: following("session/list", "", {}, list.set) };
}
