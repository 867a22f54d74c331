// The lists of services and nodes.

import { ROOT, contact, datacenter, hidden, lines, place, read, tab, url } from "./api.js";
import { STATUSES, badge, chips, copyable, digits, h, short, table, update } from "./dom.js";
import { grants } from "./grants.js";
import { labels } from "./labels.js";
import { searchable } from "./search.js";

/** @typedef {import("./api.js").View} View */

/** A row of `/v1/rutter/overview`: the name in lower case, three values, and the name as it is spelled if that differs. */
/** @typedef {[string, any, number, number, string?]} Row */

/**
 * Follows a list. After the first response, the agent sends only the rows that changed, once a second.
 * @param {string} title
 * @param {object} how
 * @param {"h1" | "h2"} [how.heading]
 * @param {(names: string[]) => import("./dom.js").Child} [how.advice] What is shown above the list.
 * @param {string} how.word
 * @param {string} how.hint
 * @param {(row: Row) => string} how.text
 * @param {(row: Row) => number} how.severity 0 if it is healthy.
 * @param {string[]} how.columns
 * @param {(row: Row, labels: Api.Labels | undefined) => import("./dom.js").Children} how.cells
 * @param {URLSearchParams} parameters
 * @returns {View & { show: () => void }}
 */
function overview(title, { heading = "h1", advice, word, hint, text, severity, columns, cells }, parameters) {
  const list = `${word}s`;
  const above = h("div");
  const more = labels(list, () => shown.show());
  const shown = searchable(
    {
      word,
      hint,
      text,
      isUnhealthy: (row) => severity(row) > 0,
      severity,
      hasLabels: (row) => more.matches(row[0]),
      onsearch: more.search,
      render: (found, typed) => {
        more.request(found.map((row) => row[0]));
        const rows = found.map(
          (row) =>
            /** @type {[string, ...import("./dom.js").Children]} */ ([
              row[0],
              link(list, row),
              ...cells(row, more.of(row[0])),
            ]),
        );
        return [
          more.failure(),
          rows.length
            ? table(columns, rows, list)
            : more.isSearching()
              ? h("p", {}, "Searching…")
              : nothing(list, word, typed),
        ];
      },
    },
    parameters,
  );
  /** @type {Map<string, Row>} */
  const rows = new Map();
  /** @type {string[]} */
  let order = [];
  /** @type {AsyncGenerator<Api.Overview, void> | undefined} */
  let changes;
  /** @type {View["update"]} */
  const refresh = async (isFirst, signal) => {
    let data = isFirst ? null : (await changes?.next())?.value;
    if (!data) {
      if (!isFirst) await new Promise((resolve) => setTimeout(resolve, 1000));
      data = (await read("rutter/overview/", list, {}, signal)).data;
      void changes?.return();
      changes = lines(url("rutter/overview/", list, { stale: true, index: data.Index, follow: true }), signal);
    }
    contact.hasLeader = data.KnownLeader;
    contact.ageSeconds = data.AgeSeconds;

    const received = /** @type {Row[]} */ (data.Rows);
    more.outdate(data.IsWhole ? null : received.map((row) => row[0]), signal);
    let hasOtherNames = data.IsWhole;
    if (data.IsWhole) rows.clear();
    for (const row of received) {
      const isRemoved = row[1] === undefined;
      hasOtherNames ||= isRemoved || !rows.has(row[0]);
      if (isRemoved) rows.delete(row[0]);
      else rows.set(row[0], row);
    }
    if (hasOtherNames) order = [...rows.keys()].sort();
    update(above, advice?.(order));
    if (data.IsWhole || data.Rows.length) shown.set(order.map((name) => /** @type {Row} */ (rows.get(name))));
  };
  return { title, content: [h(heading, {}, title), above, shown.element], update: refresh, pause: 0, show: shown.show };
}

/** @type {(section: string, row: Row) => HTMLElement} */
const link = (section, row) => h("a", { href: place(section, row[4] ?? row[0]) }, short(row[4] ?? row[0]));

/** @type {(section: string, word: string, typed: string) => HTMLElement} */
function nothing(section, word, typed) {
  const why = typed && h("a", { href: place(section, typed) }, `Why is there no ${word} “${short(typed)}”?`);
  return h("p", {}, `No ${word} to show. With ACLs, only those that the token may read are listed. `, why);
}

/** The servers register themselves under this name, so even a new cluster has it. */
const SERVERS = "consul";

/** The addresses at which commands find the agent without a flag. */
const DEFAULT_AGENTS = ["http://127.0.0.1:8500", "http://localhost:8500"];

/** How to register a service, while there is none. @type {(names: string[]) => import("./dom.js").Child} */
function firstService(names) {
  // A list from which ACLs hide services is not known to be empty.
  if (names.some((name) => name !== SERVERS) || hidden.get("rutter/overview/")) return null;

  const needsAddress = !datacenter() && !DEFAULT_AGENTS.includes(ROOT);
  const address = needsAddress ? ` -http-addr='${ROOT.replaceAll("'", "%27")}'` : "";
  return h(
    "section",
    { class: "card", "aria-label": "First service" },
    h("h2", {}, "Register your first service"),
    h("p", {}, "Run this command", datacenter() && " on a node of this datacenter", ", and the service appears here:"),
    h("p", { class: "command" }, copyable("command", `rutter services register${address} -name=web -port=8080`)),
    tab.get("token") && h("p", {}, "The command reads your token from ", h("code", {}, "CONSUL_HTTP_TOKEN"), "."),
    h("p", {}, "To register a program for as long as it runs, start it with ", h("code", {}, "rutter run"), "."),
  );
}

/**
 * Ranks services that are down first, then by their share of critical instances, then by their share of warnings.
 * @type {(row: Row) => number}
 */
function serviceSeverity([, passing, warning, critical]) {
  const instances = passing + warning + critical;
  if (critical > 0) return 1 + critical / instances;

  return warning > 0 ? warning / instances : 0;
}

/** @type {(parameters: URLSearchParams, heading?: "h1" | "h2") => View} */
export const services = (parameters, heading) =>
  overview(
    "Services",
    {
      heading,
      advice: firstService,
      word: "service",
      hint: "name, tag or key=value",
      text: (row) => row[0],
      severity: serviceSeverity,
      columns: ["Service", "Health", "Instances", "Tags", "Source"],
      cells: (row, found) => [
        STATUSES.map(
          (status, at) => Number(row[at + 1]) > 0 && badge(status, `${digits(Number(row[at + 1]))} ${status}`),
        ),
        digits(row[1] + row[2] + row[3]),
        found && chips(found.Tags, found.MoreTags),
        found && short(found.Sources.join(", ")),
      ],
    },
    parameters,
  );

/** Agents add metadata with this prefix to each node. */
const BUILT_IN = "consul-";

/** @type {(parameters: URLSearchParams) => View} */
export function nodes(parameters) {
  const rights = grants(() => list.show());
  const list = overview(
    "Nodes",
    {
      word: "node",
      hint: "name, address or key=value",
      text: (row) => `${row[0]} ${row[1].toLowerCase()}`,
      severity: (row) => row[3],
      columns: ["Node", "Health", "Instances", "Address", "Role", "Grants", "Metadata"],
      cells: (row, found) => [
        badge(STATUSES[row[3]], STATUSES[row[3]]),
        digits(row[2]),
        copyable("address", row[1]),
        rights.roleOf(row[0]),
        rights.of(row[0]),
        found && chips(found.Meta.filter((/** @type {string} */ pair) => !pair.startsWith(BUILT_IN))),
      ],
    },
    parameters,
  );

  return {
    ...list,
    async update(isFirst, signal) {
      void rights.follow(signal);
      await list.update?.(isFirst, signal);
    },
  };
}
