// The traffic of one route: a chart of its requests, and each instance's part of them.

import { place } from "./api.js";
import { badge, counted, digits, h, muted, short, svg, table, time } from "./dom.js";
import { searchable } from "./search.js";
import { selects } from "./tags.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {{ ID: string, Node: string, row?: Ui.Row, traffic?: Api.InstanceTraffic, share: number }} Member */

/** The load balancers keep the requests of so many periods of this length. */
const PERIODS = 30;
const PERIOD_MS = 10_000;

/** The height of the chart in its own units; each period has the width 1. */
const HEIGHT = 100;

/** A few failures among many requests still get this height. */
const LEAST_HEIGHT = 3;

/** @type {(all: (Api.RequestCounts | undefined)[], field: "Requests" | "Failed") => number} */
export const sum = (all, field) => all.reduce((total, counts) => total + (counts?.[field] ?? 0), 0);

/** @type {(part: number, whole: number) => string} */
export function percent(part, whole) {
  const share = (100 * part) / whole;
  return share > 0 && share < 0.1 ? "< 0.1 %" : `${share.toFixed(share < 10 ? 1 : 0)} %`;
}

/** @type {(change: Api.Change) => boolean} */
const isSwitch = ({ Action, Fields }) =>
  Action === "changed" && Fields.some((it) => ["Service", "Tag"].includes(it.Name));

/** @type {(entries: Api.RouteTraffic[]) => SVGElement[]} */
function bars(entries) {
  const periods = Array.from({ length: PERIODS }, (_, age) => entries.map((entry) => entry.Periods?.[age]));
  const most = Math.max(1, ...periods.map((period) => sum(period, "Requests")));

  /** @type {(status: string, field: "Requests" | "Failed") => SVGElement} */
  const layer = (status, field) => {
    const outlines = periods.map((period, age) => {
      const count = sum(period, field);
      const height = Math.max((HEIGHT * count) / most, LEAST_HEIGHT).toFixed(1);
      return count ? `M${PERIODS - age - 0.92} ${HEIGHT}v-${height}h.84v${height}Z` : "";
    });
    return svg("path", { class: status, d: outlines.join("") });
  };
  return [layer("passing", "Requests"), layer("critical", "Failed")];
}

/**
 * @param {Api.RouteTraffic[]} entries One for each service to which the route has led.
 * @param {Api.Change[]} changes The route's own.
 * @returns {Child}
 */
export function chart(entries, changes) {
  const recent = entries.map((entry) => entry.Recent);
  const requests = sum(recent, "Requests");
  const failed = sum(recent, "Failed");
  const summary = requests
    ? `${counted(requests, "request")}, ${digits(failed)} failed (${percent(failed, requests)})`
    : "No requests";

  const age = (/** @type {Api.Change} */ change) => Math.max(Date.now() - Date.parse(change.Time ?? ""), 0) / PERIOD_MS;
  const switches = changes.filter((change) => isSwitch(change) && age(change) < PERIODS);
  const marks = switches.map((change) =>
    svg("path", { class: "mark", d: `M${(PERIODS - age(change)).toFixed(2)} 0V${HEIGHT}` }),
  );

  const attributes = {
    viewBox: `0 0 ${PERIODS} ${HEIGHT}`,
    preserveAspectRatio: "none",
    role: "img",
    "aria-label": summary,
  };
  return [
    h("figcaption", {}, h("b", {}, "Last five minutes "), muted(summary)),
    h("div", {}, svg("svg", attributes, ...bars(entries), ...marks)),
    h("div", { class: "axis muted" }, h("span", {}, "5 min ago"), h("span", {}, "now")),
    switches.map((change) =>
      h("p", { class: "legend", key: change.Index }, time(change.Time ?? ""), ` ${short(change.Text ?? "")}`),
    ),
  ];
}

/**
 * The instances that the route selects, and those that have got its requests before a switch.
 * @type {(route: Api.Route, rows: Ui.Row[], entries: Api.RouteTraffic[]) => Member[]}
 */
export function members(route, rows, entries) {
  const keyOf = (/** @type {{ ID: string, Node: string }} */ it) => JSON.stringify([it.Node, it.ID]).toLowerCase();
  const served = entries.flatMap((entry) => entry.Instances);
  const requests = sum(
    served.map((it) => it.Recent),
    "Requests",
  );

  /** @type {Map<string, Member>} */
  const all = new Map();
  for (const row of rows.filter((it) => selects(route, it)))
    all.set(keyOf(row), { ID: row.ID, Node: row.Node, row, share: 0 });

  for (const [at, traffic] of served.entries()) {
    // Instances on nodes that the token may not read have no names.
    const key = traffic.ID ? keyOf(traffic) : String(at);
    const share = traffic.Recent.Requests / (requests || 1);
    if (share > 0 || traffic.IsPresent)
      all.set(key, { ...all.get(key), ID: traffic.ID, Node: traffic.Node, traffic, share });
  }
  return [...all.values()];
}

/** @type {(member: Member) => Child} */
function state({ row, traffic }) {
  if (row?.Withheld) return [badge("critical", "withheld"), muted(short(row.Withheld.Text))];
  if (traffic?.Ejection) return badge("critical", `ejected: ${traffic.Ejection}`);
  if (traffic?.Unanswered) return badge("warning", `silent for ${counted(traffic.Unanswered, "request")}`);

  return row || traffic?.IsPresent ? badge("passing", "served") : badge("", "former target");
}

/** @type {(traffic?: Api.InstanceTraffic) => Child} */
function failures(traffic) {
  if (!traffic?.Recent.Failed) return muted("none");

  const { Failed, Requests } = traffic.Recent;
  return [
    badge("critical", `${digits(Failed)} (${percent(Failed, Requests)})`),
    h("div", { class: "muted" }, traffic.LastFailure),
  ];
}

/** @type {(member: Member) => number} */
const severity = ({ row, traffic }) =>
  (traffic?.Ejection ? 2 : 0) +
  (row?.Withheld ? 1 : 0) +
  (traffic ? traffic.Recent.Failed / (traffic.Recent.Requests || 1) : 0);

/** @type {(member: Member, at: number) => [string, ...Child[]]} */
function cells(member, at) {
  const { ID, Node, row, traffic, share } = member;
  const open = JSON.stringify([Node, ID]);

  return [
    ID ? open : String(at),
    ID
      ? h("a", { href: row ? place("services", row.Service, { open }) : place("nodes", Node, { open }) }, short(ID))
      : muted("hidden"),
    Node && h("a", { href: place("nodes", Node) }, short(Node)),
    state(member),
    [h("meter", { value: share, "aria-hidden": "true" }), ` ${percent(share, 1)}`],
    digits(traffic?.Recent.Requests ?? 0),
    failures(traffic),
    Boolean(traffic?.Recent.Requests) && `${digits(traffic?.Recent.ResponseMillis ?? 0)} ms`,
  ];
}

/** @param {URLSearchParams} parameters */
export const memberList = (parameters) =>
  searchable(
    {
      word: "instance",
      text: (/** @type {Member} */ it) => `${it.ID} ${it.Node}`.toLowerCase(),
      isUnhealthy: (it) => severity(it) > 0,
      severity,
      render: (shown) =>
        shown.length > 0 &&
        table(
          ["Instance", "Node", "State", "Share", "Requests", "Failures", "Response time"],
          shown.map(cells),
          "members",
        ),
    },
    parameters,
  );
