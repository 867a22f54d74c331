// All about one instance: why it is withheld, its registration, its checks, and what can be done to it.

import { place, read } from "./api.js";
import {
  badge,
  button,
  chips,
  copier,
  copyable,
  digits,
  facts,
  h,
  muted,
  notice,
  severity,
  short,
  time,
  withCode,
} from "./dom.js";
import { OF_QUERY, instanceButtons, mend, same } from "./operations.js";
import { author } from "./timeline.js";

/** @typedef {import("./dom.js").Child} Child */

/** The most tags and the most pairs of metadata that are shown. */
const MOST_LABELS = 200;

/** The longest output, note or remedy. */
const LONGEST_TEXT = 4096;

/** The causes that are a failing check. */
const FAILING = /^(node_)?check(_warning)?$/;

/**
 * Whether the agent's remedy is to set the status of a failing check: with a request, or with the AWS CLI for a custom
 * check of Cloud Map, whose output is its status there.
 * @type {(cause: Ui.Cause, owner: string) => boolean}
 */
function overridesCheck(cause, owner) {
  const isCustomCheck = owner.startsWith("cloud_map/") && cause.Output === "UNHEALTHY";
  return FAILING.test(cause.Name) && (cause.Requests !== undefined || isCustomCheck);
}

const cut = (/** @type {string} */ text) => (text.length > LONGEST_TEXT ? `${text.slice(0, LONGEST_TEXT)}…` : text);

/** @type {(it: { Address?: string, Port?: number }) => string} */
export const endpoint = ({ Address = "", Port }) =>
  Port ? `${Address.includes(":") ? `[${Address}]` : Address}:${Port}` : Address;

/**
 * What has registered an instance. Nomad and others register through an agent, and name themselves in the metadata.
 * @type {(row: Ui.Row) => string}
 */
export function source({ Owner, Meta }) {
  if (Owner.startsWith("source/")) return Owner.slice("source/".length);
  return Meta?.["external-source"] || (Owner.startsWith("agent/") ? "agent" : Owner === "http" ? "catalog" : Owner);
}

/** @type {(trace: Api.Trace | undefined) => Child} */
export const traced = (trace) => (trace?.Time ? [time(trace.Time), ` ${author(trace)}`] : "before the history begins");

/** @type {(pairs: Record<string, string> | null | undefined) => Child} */
export function metadata(pairs) {
  const all = Object.entries(pairs ?? {});
  const shown = facts(
    all.slice(0, MOST_LABELS).map(([key, value]) => [key, copyable(`value of ${short(key)}`, value) || muted("empty")]),
  );
  return all.length > 0 && [shown, all.length > MOST_LABELS && muted(`and ${digits(all.length - MOST_LABELS)} more`)];
}

/** @type {(checks: Api.OwnedCheck[], more?: number) => Child} */
export function checkList(checks, more = 0) {
  /** @type {(check: Api.OwnedCheck) => HTMLElement} */
  const item = ({ CheckID = "", Name, Status = "", Type, Interval, ServiceID, Notes, Output }) =>
    h(
      "li",
      { key: CheckID },
      h(
        "div",
        {},
        badge(severity(Status), short(Status)),
        h("b", {}, short(Name || CheckID)),
        " ",
        muted(
          short(
            [
              Name && Name !== CheckID && CheckID,
              Type && `type ${Type}`,
              Interval && `every ${Interval}`,
              !ServiceID && "of the node",
            ]
              .filter(Boolean)
              .join(" · "),
          ),
        ),
      ),
      Notes && h("p", {}, muted("Notes: "), cut(Notes)),
      Output && h("div", { class: "output" }, h("pre", { tabindex: 0 }, cut(Output)), copier("output", Output)),
    );
  return h(
    "ul",
    { class: "checks" },
    checks.map(item),
    !checks.length && h("li", {}, muted("No checks")),
    more > 0 && h("li", {}, muted(`and ${digits(more)} more`)),
  );
}

/**
 * The causes for which `why` says that an instance is withheld, each once, with its protocols.
 * @type {(explained: Api.ExplainedInstance | undefined) => Ui.Cause[]}
 */
export function causes(explained) {
  if (!explained) return [];

  /** @type {Map<string, Ui.Cause>} */
  const all = new Map();
  for (const verdict of explained.Verdicts) {
    for (const cause of verdict.Causes)
      all.set(cause.Text, { ...cause, from: [...(all.get(cause.Text)?.from ?? []), verdict.Door.toUpperCase()] });
  }
  // To set the status of a failing check would hide the failure, and send clients to the instance.
  const repair = {
    Remedy: "repair what the check reports; it is served again after the check's next success",
    Requests: undefined,
  };
  return [...all.values()].map((cause) => (overridesCheck(cause, explained.Owner) ? { ...cause, ...repair } : cause));
}

/**
 * The row of an instance with its `Details` and `Causes`; `undefined` if it was removed.
 * @type {(row: Ui.Row, options: import("./api.js").Parameters, signal: AbortSignal) => Promise<Ui.OpenRow | undefined>}
 */
export async function readDetails(row, options, signal) {
  if (row.Causes) return /** @type {Ui.OpenRow} */ (row);
  const named = { ...options, service: row.Service, node: row.Node };
  const found = (await read("rutter/instances", "", { ...named, id: row.ID }, signal)).data.Rows[0];
  if (!found?.Withheld) return found && { ...found, Causes: [] };
  const why = (await read("rutter/why/", "", named, signal)).data;
  const explained = causes(why.Instances.find((it) => same(it.ID, row.ID)));
  // `why` explains only the first thousand.
  return { ...found, Causes: explained.length ? explained : [{ ...found.Withheld, from: [] }] };
}

/** @type {(decisions: Api.PolicyDecision[]) => Child} */
const policies = (decisions) =>
  h("details", {}, h("summary", {}, "Other protocols and sinks"), facts(decisions.map((it) => [it.Title, it.Text])));

/** @type {(why: Ui.Why, instance: Ui.OpenRow, canChange: boolean) => HTMLElement} */
export function details(why, instance, canChange) {
  const { ID, Node, Service, Tags, Details } = instance;
  const isOnNode = why.Kind === "node";
  const registration = Details?.Service ?? {};
  const explained = why.Instances.find((it) => it.ID === ID && it.Node === Node);
  const held = explained?.Held;
  /** @type {(cause: Ui.Cause) => HTMLElement} */
  const withheld = (cause) =>
    h(
      "div",
      { class: "notice critical", key: cause.Text },
      h(
        "p",
        {},
        h("b", {}, cause.from.length ? `Withheld from ${cause.from.join(" and ")}: ` : "Withheld: "),
        short(cause.Text),
      ),
      cause.Remedy &&
        h(
          "p",
          {},
          ["Remedy: ", withCode(cut(cause.Remedy)), " "],
          canChange &&
            cause.Requests &&
            !OF_QUERY.includes(cause.Name) &&
            button("Apply the remedy…", () => mend(why, instance, cause)),
        ),
    );
  // The view of a node has the node's checks above all instances.
  const checks = (Details?.Checks ?? []).filter((it) => !isOnNode || it.ServiceID);
  const { Passing = 1, Warning = 1 } = registration.Weights ?? {};
  const about = facts([
    ["ID", copyable("ID", ID)],
    isOnNode
      ? ["Service", h("a", { href: place("services", Service) }, short(Service))]
      : ["Node", h("a", { href: place("nodes", Node) }, short(Node))],
    ["Address", copyable("address", endpoint(instance))],
    ...Object.entries(registration.TaggedAddresses ?? {})
      .slice(0, MOST_LABELS)
      .map(([name, it]) => /** @type {[string, Child]} */ ([`Address ${name}`, copyable("address", endpoint(it))])),
    ["Socket", copyable("socket's path", registration.SocketPath)],
    [
      "Ports",
      registration.Ports &&
        registration.Ports.length > 0 &&
        chips(registration.Ports.map((it) => `${it.Name}=${it.Port}`)),
    ],
    ["Kind", short(registration.Kind ?? "")],
    ["Weights", (Passing !== 1 || Warning !== 1) && `${Passing} if passing, ${Warning} if warning`],
    ["Tags", Tags.length > 0 && chips(Tags.slice(0, MOST_LABELS), Tags.length - MOST_LABELS)],
    ["Source", [short(source(instance)), muted(` · owner ${short(instance.Owner)}`)]],
    ["Registered", Details && traced(Details.Registered)],
  ]);
  const pairs = metadata(instance.Meta);
  return h(
    "article",
    { "aria-label": `${short(ID)} on ${short(Node)}` },
    held && notice("warning", withCode(held.Text)),
    instance.Causes.map((cause) => (isOnNode && cause.Name.startsWith("node_check") ? null : withheld(cause))),
    explained?.Policies && policies(explained.Policies),
    h(
      "div",
      { class: "columns", key: "columns" },
      h("div", {}, about, pairs && [h("h2", {}, "Metadata"), pairs]),
      Details && h("div", {}, h("h2", {}, "Checks"), checkList(checks, Details.MoreChecks)),
    ),
    canChange && Details && h("div", { class: "row", key: "actions" }, instanceButtons(why, instance)),
  );
}
