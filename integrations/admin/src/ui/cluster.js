// The state of the cluster and of this agent's sources and sinks, and the findings of the doctor.

import { Failure, changed, datacenter, place, read } from "./api.js";
import { badge, button, counted, duration, h, muted, notice, short, table, time, update, withCode } from "./dom.js";
import { findingList } from "./findings.js";
import { searchable } from "./search.js";

/** @typedef {import("./api.js").View} View */
/** @typedef {import("./dom.js").Child} Child */
/** @typedef {[string, ...import("./dom.js").Children]} Cells */

/** The statuses of members, by the numbers of Consul's API. */
const MEMBER_STATUSES = [
  ["", "unknown"],
  ["passing", "alive"],
  ["warning", "leaving"],
  ["", "left"],
  ["critical", "failed"],
];

/** @type {(it: Api.Source | Api.Sink) => Child} */
const complaints = (it) =>
  it.Complaints.map((one) =>
    h(
      "details",
      { key: one.Cause },
      h("summary", {}, `${one.Cause} (${one.Count})`),
      h("pre", {}, one.Details.join("\n")),
    ),
  );

/** @type {(it: Api.Source | Api.Sink) => Child} */
function state(it) {
  const status =
    it.State === "failing"
      ? "critical"
      : it.State === "current" && !it.Complaints.length
        ? "passing"
        : it.State === "standby"
          ? ""
          : "warning";
  return badge(status, it.State);
}

/** @type {(sources: Api.Source[]) => Child} */
function sourceTable(sources) {
  /** @type {(it: Api.Source) => Cells} */
  const cells = (it) => {
    const age = it.RunsOn ? `by ${it.RunsOn}` : it.AgeSeconds === null ? "never" : `${duration(it.AgeSeconds)} ago`;
    return [
      it.Owner,
      `${it.Kind}/${short(it.Name)}`,
      state(it),
      age,
      `${it.InCatalog}${it.Held ? `, ${it.Held} held` : ""}`,
      complaints(it),
    ];
  };
  return sources.length
    ? table(["Source", "State", "Read", "Instances", "Complaints"], sources.map(cells))
    : muted("This agent has no sources.");
}

/** @type {(sinks: Api.Sink[]) => Child} */
function sinkTable(sinks) {
  /** @type {(it: Api.Sink) => Cells} */
  const cells = (it) => [
    `${it.Kind}/${it.Name}`,
    `${it.Kind}/${short(it.Name)}`,
    state(it),
    it.Index ?? "none",
    it.BehindSeconds === null ? "no" : duration(it.BehindSeconds),
    complaints(it),
  ];
  return sinks.length
    ? table(["Sink", "State", "Applied index", "Behind", "Complaints"], sinks.map(cells))
    : muted("This agent has no sinks.");
}

/** @type {(it: Api.Silence) => Child} */
function silence({ Kind, Node, Service, Component, Reason, Expires, Findings }) {
  const subject = [Kind, Node, Service, Component].filter(Boolean).map(short).join(", ");

  return h(
    "p",
    { class: "muted" },
    `Silenced: ${subject} (${counted(Findings.length, "finding")})`,
    Expires && [" until ", time(Expires)],
    Reason && `. Reason: ${short(Reason)}`,
  );
}

/** @type {() => View} */
export function cluster() {
  const leader = h("div");
  const findings = h("div");
  const sources = h("div");
  const sinks = h("div");
  let leaderAddress = "";
  /** @type {(it: Api.Member) => Cells} */
  const cells = (it) => {
    const isServer = it.Tags.role === "consul";
    const isLeader = isServer && [`${it.Addr}:${it.Tags.port}`, `[${it.Addr}]:${it.Tags.port}`].includes(leaderAddress);
    const [status, word] = MEMBER_STATUSES[it.Status] ?? MEMBER_STATUSES[0];
    return [
      it.Name,
      h("a", { href: place("nodes", it.Name, { dc: null }) }, short(it.Name)),
      it.Addr,
      isLeader ? h("b", {}, "leader") : isServer ? "server" : "client",
      badge(status, word),
    ];
  };
  const members = searchable(
    {
      word: "member",
      text: (/** @type {Api.Member} */ it) => `${it.Name} ${it.Addr}`.toLowerCase(),
      isUnhealthy: (it) => it.Status !== 1,
      render: (rows) => rows.length > 0 && table(["Member", "Address", "Role", "Status"], rows.map(cells)),
    },
    new URLSearchParams(location.hash.split("?")[1]),
  );
  /** @type {View["update"]} */
  const refresh = async (_, signal) => {
    /** @type {<P extends keyof Api.Reads>(path: P) => Promise<Api.Reads[P]>} */
    const own = async (path) => (await read(path, "", { dc: null }, signal)).data;
    /**
     * A token that may not read one part still gets the others.
     * @type {<P extends keyof Api.Reads>(part: HTMLElement, path: P, render: (data: Api.Reads[P]) => Child) => Promise<void>}
     */
    const fill = (part, path, render) =>
      own(path).then(
        (data) => update(part, render(data)),
        (error) => {
          if (!(error instanceof Failure) || error.status !== 403) throw error;
          update(part, muted(`Not shown: ${error.message}`));
        },
      );
    leaderAddress = await own("status/leader");
    update(
      leader,
      leaderAddress ? h("p", {}, `The leader is at ${leaderAddress}.`) : notice("critical", "There is no leader."),
    );
    members.set((await own("agent/members")).sort((one, other) => one.Tags.role.localeCompare(other.Tags.role)));
    await fill(findings, "rutter/health", (health) => [
      h("p", {}, `${counted(health.FailureTolerance, "server")} may fail without stopping writes.`),
      findingList(health.Findings, "doctor"),
      health.Silences?.map(silence),
    ]);
    await fill(sources, "rutter/sources", sourceTable);
    await fill(sinks, "rutter/sinks", sinkTable);
  };
  const content = [
    h("h1", {}, "Cluster"),
    datacenter() && notice("", "This section shows the datacenter of the agent that serves the page."),
    leader,
    findings,
    h("h2", {}, "Members"),
    members.element,
    h("h2", {}, "Sources"),
    sources,
    h("h2", {}, "Sinks"),
    sinks,
  ];
  return { title: "Cluster", content, update: refresh, pause: 3000 };
}

/** It contacts all members, so it runs only on request. @type {() => View} */
export function doctor() {
  const summary = h("p");
  /** @type {(it: Api.Finding, at: number) => Cells} */
  const cells = (it, at) => [
    String(at),
    [badge(it.Severity === "problem" ? "critical" : "warning", it.Severity), it.Kind],
    [
      it.Service && h("a", { href: place("services", it.Service) }, short(it.Instance || it.Service)),
      it.Service && it.Node && " on ",
      it.Node && h("a", { href: place("nodes", it.Node) }, short(it.Node)),
    ],
    withCode(it.Text),
    withCode(it.Advice),
  ];
  const list = searchable(
    {
      word: "finding",
      text: (/** @type {Api.Finding} */ it) => Object.values(it).join(" ").toLowerCase(),
      render: (rows) => rows.length > 0 && table(["Finding", "Where", "What", "Remedy"], rows.map(cells)),
    },
    new URLSearchParams(location.hash.split("?")[1]),
  );
  /** @type {View["update"]} */
  const refresh = async (_, signal) => {
    const { data } = await read("rutter/doctor", "", {}, signal);
    update(
      summary,
      `${counted(data.Problems, "problem")} and ${counted(data.Notes, "note")} at ${new Date().toLocaleTimeString()}.`,
      data.Skipped.length > 0 &&
        ` Not examined: ${data.Skipped.join(", ").replace("hidden", "what ACLs hide from the token")}.`,
      " ",
      button("Examine again", changed),
    );
    list.set(data.Findings);
  };
  return { title: "Doctor", content: [h("h1", {}, "Doctor"), summary, list.element], update: refresh, pause: Infinity };
}
