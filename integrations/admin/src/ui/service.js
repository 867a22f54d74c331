// A service or a node: the answer of `why` above tabs for its instances, its time line and more.

import { Failure, ROOT, changed, datacenter, following, place, read, remember } from "./api.js";
import { causes, checkList, metadata, traced } from "./details.js";
import {
  badge,
  capital,
  copier,
  copyable,
  digits,
  facts,
  h,
  muted,
  notice,
  short,
  time,
  update,
  withCode,
} from "./dom.js";
import { EntryPoints } from "./entry-points.js";
import { grants } from "./grants.js";
import { InstanceTable } from "./instances.js";
import { nodeButtons } from "./operations.js";
import { sessionList } from "./sessions.js";
import { TagGroups } from "./tags.js";
import { timeline } from "./timeline.js";
import { trend } from "./trend.js";

/** @typedef {import("./api.js").View} View */
/** @typedef {import("./dom.js").Child} Child */

/** The most failing checks of a node that are shown above the tabs. */
const MOST_FAILING = 3;

/** The most removed instances that are named for a service without any. */
const MOST_GONE = 3;

/**
 * The latest crash of a program, and the latest ending if that was no crash. The time line has the earlier endings.
 * @type {(all: Api.Ending[]) => Child}
 */
function endings(all) {
  const lastCrash = all.find((it) => it.IsCrash);
  const shown = all.filter((it) => it === all[0] || it === lastCrash);

  return shown.map(({ ID, Node, Text, IsCrash, Recorded }) => {
    const sentence = [`${short(ID)} on ${short(Node)} ${short(Text)}, `, time(Recorded.Time ?? ""), "."];
    return IsCrash ? notice("warning", h("b", {}, "Last crash: "), sentence) : h("p", {}, muted(sentence));
  });
}

/** @type {(minimum: Api.Minimum) => Child} */
function minimum({ Needed, Healthy }) {
  const counts = `${digits(Healthy)} healthy, minimum ${digits(Needed)}.`;
  if (Healthy >= Needed) return h("p", {}, muted(`Enough instances: ${counts}`));

  return notice("critical", h("b", {}, "Too few instances: "), counts);
}

/** @type {(why: Ui.Why) => Child} */
function notices(why) {
  const nearest = why.Nearest && [
    " Did you mean ",
    h("a", { href: place(`${why.Kind}s`, why.Nearest) }, short(why.Nearest)),
    "?",
  ];
  return [
    why.Absence && notice("critical", `${capital(why.Absence.Text)}.`, nearest),
    why.Minimum && minimum(why.Minimum),
    endings(why.Endings ?? []),
    why.Absence &&
      why.Gone.slice(0, MOST_GONE).map((it) =>
        h("p", {}, `${short(it.ID)} on ${short(it.Node)} was removed `, traced(it.Removed), "."),
      ),
    (why.Denied ?? []).map((it) =>
      notice("warning", `The token of ${it.Protocol.toUpperCase()} lacks ${short(it.Right)}: ${it.Reason}`),
    ),
    (why.DeniedToProxies ?? []).map((it) =>
      notice("warning", `The token of ${short(it.Sink)} lacks ${short(it.Right)}: ${it.Reason}`),
    ),
    (why.Warnings ?? []).map((/** @type {string} */ it) => notice("warning", withCode(it))),
  ];
}

/**
 * What a protocol of this agent returns. The colour shows how many instances are `healthy`, because HTTP also returns
 * unhealthy ones, and this agent's DNS may lack a token.
 * @type {(protocol: Api.Protocol, healthy: number) => HTMLElement}
 */
function answer({ Door, Asked, Served, Instances, Reason }, healthy) {
  const status = healthy === 0 ? "critical" : Math.min(healthy, Served) < Instances ? "warning" : "passing";
  const verb = Door === "http" && Served > healthy ? "lists" : "serves";
  const counts = Asked && badge(status, `${verb} ${digits(Served)} of ${digits(Instances)}`);
  const query =
    Asked &&
    copier(
      Door === "dns" ? "DNS name" : "URL",
      Door === "dns" ? Asked.replace(/\.? \w+$/, "") : Asked.replace("GET ", ROOT),
    );

  const all = Door === "http" && Asked && !Asked.includes("passing") && "with unhealthy ones";
  const note = [Door === "dns" && Served < healthy && "at this agent", Reason || all].filter(Boolean).join(": ");

  return h(
    "p",
    { key: Door },
    h("b", { class: "protocol" }, Door.toUpperCase()),
    " ",
    counts,
    h("code", {}, short(Asked)),
    query,
    muted(note),
  );
}

/**
 * Panels of which one is shown.
 * @type {(panels: Record<string, Child>, parameters: URLSearchParams, onchange: () => void) => { element: Child, shown: () => string, count: (counts: Record<string, number | undefined>) => void }}
 */
function tabs(panels, parameters, onchange) {
  const names = Object.keys(panels);
  const bar = h("nav", { class: "tabs", "aria-label": "Views" });
  const sections = names.map((name) => h("section", { "aria-label": capital(name) }, panels[name]));
  let shown = names.find((name) => name === parameters.get("tab")) ?? names[0];
  /** @type {Record<string, number | undefined>} */
  const counts = {};
  const show = () => {
    const choose = (/** @type {string} */ name) => {
      remember({ tab: (shown = name) === names[0] ? "" : name });
      show();
      onchange();
    };
    update(
      bar,
      names.map((name) =>
        h(
          "button",
          { type: "button", "aria-current": name === shown && "true", onclick: () => choose(name) },
          capital(name),
          counts[name] !== undefined && muted(` ${digits(counts[name])}`),
        ),
      ),
    );
    sections.forEach((section, at) => (section.hidden = names[at] !== shown));
  };
  show();
  return {
    element: [bar, sections],
    shown: () => shown,
    count: (more) => {
      Object.assign(counts, more);
      show();
    },
  };
}

/**
 * The explanation of a name, with all its instances as `Rows` and the registration of a node as `Registration`.
 * @type {(kind: "service" | "node", name: string, options: import("./api.js").Parameters, signal: AbortSignal) => Promise<Ui.Why>}
 */
async function explain(kind, name, options, signal) {
  const [{ data: why }, { data: table }] = await Promise.all([
    read("rutter/why/", kind === "node" ? `@${name}` : "", { ...options, service: kind === "service" && name }, signal),
    read("rutter/instances", "", { ...options, [kind]: name }, signal),
  ]);
  const unsynced = why.Unsynced.map((it) => ({
    ...it,
    Meta: {},
    Checks: [0, 0, 0],
    Causes: causes(it),
    Withheld: { Output: "", ...causes(it)[0] },
  }));
  return {
    ...why,
    Rows: [...unsynced, ...table.Rows],
    More: table.More + (why.MoreUnsynced ?? 0),
    Registration: table.Node,
  };
}

/** The instances are shown without it, too. @type {(signal: AbortSignal) => Promise<Api.RouteTraffic[]>} */
async function trafficOfRoutes(signal) {
  const found = datacenter() ? null : await read("rutter/route-traffic", "", {}, signal).catch(() => null);

  return found?.data.Routes ?? [];
}

/** @type {(kind: string, name: string, at: string | null, tools?: HTMLElement) => Child} */
const heading = (kind, name, at, tools) => [
  h("div", { class: "row title" }, h("h1", {}, muted(`${capital(kind)} `), short(name)), copier("name", name), tools),
  at &&
    notice(
      "warning",
      `This is the state at ${/^\d+$/.test(at) ? "index " : ""}${short(at)}. `,
      h("a", { href: place(`${kind}s`, name) }, "Show the present"),
    ),
];

/** @type {(name: string, parameters: URLSearchParams) => View} */
export function service(name, parameters) {
  const at = parameters.get("at");
  const past = (/** @type {number} */ index) => place("services", name, { at: index });
  const changes = timeline({ service: name, at }, past);
  const picture = trend(name, at, past);
  const table = new InstanceTable("service", parameters);
  const tag = h("input", { size: 10, value: parameters.get("tag") });
  const passing = h("input", { type: "checkbox", checked: parameters.has("passing") });
  const onchange = () => {
    remember({ tag: tag.value.trim(), passing: passing.checked ? "1" : "" });
    changed();
  };
  const problems = h("div");
  const answers = h("div");
  const entryPoints = new EntryPoints();
  const tagGroups = new TagGroups();
  /** @type {Ui.Row[]} */
  let rows = [];
  // The history has neither zones nor virtual IPs, so the names of the past are unknown.
  const present = !at && { tags: tagGroups.element, "names and ports": entryPoints.panel };
  const panels = tabs({ instances: table.element, ...present, "time line": changes.element }, parameters, () =>
    table.draw(true),
  );
  const query = h(
    "div",
    { class: "row query", onchange },
    muted("Explain a query"),
    h("label", {}, "with the tag ", tag),
    h("label", {}, passing, " for passing instances only"),
  );
  /** @type {View["update"]} */
  const refresh = async (isFirst, signal) => {
    if (await changes.next(isFirst, signal)) {
      const options = { at, tag: tag.value.trim() || null, passing: passing.checked };
      const [why] = await Promise.all([explain("service", name, options, signal), picture.next(isFirst, signal)]);
      // The groups show what the routes get, whatever query is explained.
      const isNarrowed = options.tag || options.passing;
      rows = isNarrowed ? (await read("rutter/instances", "", { service: name, at }, signal)).data.Rows : why.Rows;
      update(problems, notices(why));
      const healthy = why.Rows.filter((it) => !it.Withheld).length + why.More;
      update(
        answers,
        why.Doors.map((protocol) => answer(protocol, healthy)),
      );
      panels.count({ instances: why.Rows.length + why.More });
      picture.show();
      await table.set(why, options, signal);
    } else picture.show();

    // A reload can change the zones without a change of the service, so this is also read after an idle wait.
    if (present) {
      await Promise.all([entryPoints.refresh(name, signal), tagGroups.refresh(name, rows, signal)]);
      table.setRoutes(tagGroups.routes, tagGroups.routes.length ? await trafficOfRoutes(signal) : []);
      panels.count({ "names and ports": entryPoints.count });
    }
  };
  const content = [
    heading("service", name, at),
    problems,
    h(
      "div",
      { class: "columns summary" },
      h("div", { class: "card" }, answers, entryPoints.line, query),
      picture.element,
    ),
    panels.element,
  ];
  return { title: name, content, update: refresh, pause: at ? Infinity : undefined };
}

/** @type {(why: Ui.Why, node: Api.CheckedNode, rights: [string, Child][]) => Child} */
function aboutNode(why, node, rights) {
  const { Address, Datacenter = "", Meta, Checks } = node;
  const [dns] = why.Doors;
  const failing = Checks.filter((it) => it.Status !== "passing");
  return h(
    "div",
    { class: "card node", key: "node" },
    facts([
      ["Address", copyable("address", Address)],
      ["Datacenter", short(Datacenter)],
      ["API version", short(Meta?.["consul-version"] ?? "")],
      ["DNS", dns && [copyable("DNS name", dns.Asked.replace(/\.? \w+$/, "")), dns.Reason && muted(dns.Reason)]],
      ...rights,
    ]),
    failing.length > 0 && checkList(failing.slice(0, MOST_FAILING), failing.length - MOST_FAILING),
  );
}

/** @type {(why: Ui.Why, node: Api.CheckedNode) => Child} */
function registration(why, node) {
  const { ID, TaggedAddresses, Meta } = node;
  const pairs = metadata(Meta);
  const addresses = metadata(TaggedAddresses);
  return h(
    "div",
    { class: "card" },
    pairs || h("p", {}, muted("No metadata")),
    addresses && [h("h2", {}, "Tagged addresses"), addresses],
    h("h2", {}, "Registration"),
    facts([
      ["ID", copyable("node's ID", ID)],
      ["Owner", short(why.Owner ?? "")],
      ["Registered", traced(why.Registered)],
    ]),
  );
}

/** @type {(name: string, parameters: URLSearchParams) => View} */
export function node(name, parameters) {
  const at = parameters.get("at");
  const changes = timeline({ node: name, at }, (index) => place("nodes", name, { at: index }));
  const table = new InstanceTable("node", parameters);
  const sessions = sessionList(null, !at);
  const tools = h("span", { class: "row end" });
  const summary = h("div");
  const checks = h("div");
  const meta = h("div");
  const panels = tabs(
    { instances: table.element, checks, sessions: sessions.element, metadata: meta, "time line": changes.element },
    parameters,
    changed,
  );
  const nextSessions = following("session/node/", name, { at }, (rows) => {
    sessions.set(rows ?? []);
    panels.count({ sessions: rows?.length ?? 0 });
  });
  /** @type {Ui.Why | undefined} */
  let explained;
  const showSummary = () => {
    if (!explained) return;
    const known = !explained.Absence && explained.Registration;
    /** @type {[string, Child][]} */
    const granted = [
      ["Role", rights.roleOf(name)],
      ["Grants", rights.of(name)],
    ];
    update(summary, notices(explained), known && aboutNode(explained, known, granted));
  };
  const rights = grants(showSummary);
  let isOld = true;
  /** Waits for a change of the node, or of its sessions while they are shown. @type {NonNullable<View["update"]>} */
  const wait = async (isFirst, signal) => {
    const ended = new AbortController();
    const either = AbortSignal.any([signal, ended.signal]);
    const ofNode = changes.next(isFirst, either).then((isChanged) => void (isOld ||= isChanged));
    const follows = !isFirst && panels.shown() === "sessions";
    await Promise.race([ofNode, ...(follows ? [nextSessions(false, either)] : [])]).finally(() => ended.abort());
    // The sessions are only a part of the view, unless they are shown.
    if (!follows)
      await nextSessions(true, signal).catch((error) => {
        if (!(error instanceof Failure) || panels.shown() === "sessions") throw error;
      });
  };
  /** @type {View["update"]} */
  const refresh = async (isFirst, signal) => {
    // The grants of the past are unknown.
    if (!at) void rights.follow(signal);
    await wait(isFirst, signal);
    if (!isOld) return;
    isOld = false;
    const why = await explain("node", name, { at }, signal);
    const known = !why.Absence && why.Registration;
    update(tools, known && !at && nodeButtons(why));
    explained = why;
    showSummary();
    update(checks, known && h("div", { class: "card" }, checkList(known.Checks, known.MoreChecks)));
    update(meta, known && registration(why, known));
    panels.count({ instances: why.Rows.length + why.More, checks: known ? known.Checks.length + known.MoreChecks : 0 });
    await table.set(why, { at }, signal);
  };
  return {
    title: name,
    content: [heading("node", name, at, tools), summary, panels.element],
    update: refresh,
    pause: at ? Infinity : undefined,
  };
}
