// A service or a node: the answer of `why`, the instances with what can be done to them, and the time line.

import { propose } from "./actions.js";
import { datacenter, place, read, url } from "./api.js";
import { badge, button, counted, h, muted, notice, severity, short, time, update } from "./dom.js";
import { author, timeline } from "./timeline.js";

/** @typedef {import("./api.js").View} View */
/** @typedef {import("./dom.js").Child} Child */
/** @typedef {import("./actions.js").Request} Request */

/** The instances that are shown at first, and added with each click. Withheld ones come first. */
const STEP = 25;

const NODE_MAINTENANCE = "_node_maintenance";

const same = (/** @type {string} */ one, other = "") => one.toLowerCase() === other.toLowerCase();
const isServed = (/** @type {any} */ instance) => instance.Verdicts.every((/** @type {any} */ it) => it.Served);

/** Whether a row belongs to an agent, which writes it again if it is changed in the catalog. */
const isOfAgent = (/** @type {any} */ row) => row.Owner.startsWith("agent/");

/** @type {(path: string, fields: object) => Request} */
const toCatalog = (path, fields) => ({ method: "PUT", target: url(`catalog/${path}`), json: { Datacenter: datacenter() || undefined, ...fields } });

/** @type {(node: string, command: string) => string} */
const elsewhere = (node, command) => `Only the agent on ${short(node)} can do this. Open its page, or run there: ${short(command)}`;

/**
 * What is left of the services of these instances without them.
 * @type {(why: any, instances: any[]) => string[]}
 */
function remaining(why, instances) {
  const served = instances.filter(isServed);
  if (!served.length) return ["No answer changes: nothing of it is served now."];
  const names = short(served.map((it) => it.ID).join(", "));
  const out = `${names} will no longer be returned by DNS, by health queries with ?passing, or to proxies.`;
  if (why.Kind !== "service") return [out];
  /** @type {any[]} */
  const protocols = why.Doors;
  const left = Math.min(...protocols.filter((it) => it.Asked).map((it) => it.Served)) - served.length;
  return [out, left > 0 ? `${counted(left, "instance")} of ${short(why.Name)} will still be served.` : `No instance of ${short(why.Name)} will be served any more.`];
}

/**
 * Begins maintenance of an instance, or of the node without one.
 * @type {(why: any, node: string, instance?: any) => void}
 */
function beginMaintenance(why, node, instance) {
  const isHere = same(node, why.Agent) && (!instance || isOfAgent(instance));
  const CheckID = instance ? `_service_maintenance:${instance.ID}` : NODE_MAINTENANCE;
  const check = { CheckID, Name: `${instance ? "Service" : "Node"} Maintenance Mode`, Status: "critical", Type: "maintenance", ServiceID: instance?.ID };
  const path = instance ? "agent/service/maintenance/" : "agent/maintenance";
  propose({
    title: `Put ${short(instance?.ID ?? node)} into maintenance`,
    effects: [...remaining(why, instance ? [instance] : why.Instances), "It stays registered, and returns when the maintenance is ended."],
    hasReason: true,
    verb: "Begin maintenance",
    requests: (reason) => [isHere
      ? { method: "PUT", target: url(path, instance?.ID, { enable: "true", reason: reason || null }) }
      : toCatalog("register", { Node: node, SkipNodeUpdate: true, Check: { ...check, Notes: reason } })],
  });
}

/**
 * Removes the check of a maintenance or of draining.
 * @type {(why: any, node: string, check: any, instance?: any) => void}
 */
function resume(why, node, check, instance) {
  const what = check.CheckID.startsWith("_drain:") ? "draining" : "maintenance";
  const isElsewhere = isOfAgent(check) && !same(node, why.Agent);
  const others = (instance ?? why).Checks.filter((/** @type {any} */ it) => it !== check && it.Status === "critical");
  const path = instance ? "agent/service/maintenance/" : "agent/maintenance";
  const request = isOfAgent(check) ? { method: "PUT", target: url(path, instance?.ID, { enable: "false" }) } : toCatalog("deregister", { Node: node, CheckID: check.CheckID });
  const effect = others.length ? `It stays withheld: ${short(others[0].CheckID)} is critical too.` : `${instance ? "It is" : "Its healthy instances are"} served again at once.`;
  propose({
    title: `End the ${what} of ${short(instance?.ID ?? node)}`,
    effects: [isElsewhere ? elsewhere(node, `rutter maint -disable${instance ? ` -service=${instance.ID}` : ""}`) : effect],
    verb: `End ${what}`,
    requests: () => (isElsewhere ? [] : [request]),
  });
}

/** @type {(why: any, instance: any) => void} */
function drain(why, instance) {
  // The endpoint takes a name as that of a service first.
  const ofService = why.Instances.filter((/** @type {any} */ it) => same(it.Node, instance.Node) && same(it.Service, instance.ID));
  const drained = ofService.length ? ofService : [instance];
  propose({
    title: `Drain ${short(drained.map((/** @type {any} */ it) => it.ID).join(", "))}`,
    effects: [...remaining(why, drained), "Proxies finish their open connections, and open no new ones."],
    hasReason: true,
    verb: "Drain",
    requests: (reason) => [{ method: "PUT", target: url("rutter/drain/", `${instance.ID}@${instance.Node}`, { reason: reason || null }) }],
  });
}

/**
 * Removes an instance, or the node without one.
 * @type {(why: any, node: string, instance?: any) => void}
 */
function deregister(why, node, instance) {
  const { Owner } = instance ?? why;
  const isHere = instance && isOfAgent(instance) && same(node, why.Agent);
  const returns = !isHere && /^(agent\/|source\/|leader$)/.test(Owner);
  const removed = instance ? "The instance and its checks are removed." : `The node is removed with ${counted(why.Instances.length + (why.MoreInstances ?? 0), "instance")}, its checks and its sessions.`;
  propose({
    title: `Deregister ${short(instance?.ID ?? node)}`,
    effects: [`${removed} This cannot be undone.`, ...remaining(why, instance ? [instance] : why.Instances),
      returns && `Its owner ${short(Owner)} will register it again as long as it knows it. Remove it there, or drain it.`],
    verb: "Deregister",
    requests: () => [isHere ? { method: "PUT", target: url("agent/service/deregister/", instance.ID) } : toCatalog("deregister", { Node: node, ServiceID: instance?.ID })],
  });
}

/** @type {(why: any, instance: any, cause: any) => void} */
function mend(why, instance, cause) {
  const other = cause.Requests.find((/** @type {any} */ it) => it.Node && !same(it.Node, why.Agent));
  const others = causes(instance).filter((it) => it.Text !== cause.Text);
  const effect = others.length ? `It stays withheld: ${short(others[0].Text)}.` : `${short(instance.ID)} is served again at once. Be sure that it works.`;
  propose({
    title: `Apply the remedy to ${short(instance.ID)}`,
    effects: other ? [elsewhere(other.Node, `${other.Method} ${other.Path}`)] : [`This removes the cause: ${short(cause.Text)}.`, effect],
    verb: "Apply",
    requests: () => (other ? [] : cause.Requests.map((/** @type {any} */ it) => ({ method: it.Method, target: it.Path, json: it.Body }))),
  });
}

/**
 * The causes for which an instance is withheld, each once, with its protocols.
 * @type {(instance: any) => any[]}
 */
function causes(instance) {
  const all = new Map();
  for (const verdict of instance.Verdicts) {
    for (const cause of verdict.Causes) all.set(cause.Text, { ...cause, from: [...(all.get(cause.Text)?.from ?? []), verdict.Door.toUpperCase()] });
  }
  return [...all.values()];
}

/** @type {(checks: any[], more?: number) => Child} */
function checkList(checks, more) {
  /** @type {(check: any) => HTMLElement} */
  const item = (check) => h("li", { key: check.CheckID }, badge(severity(check.Status), short(check.Status)), short(check.CheckID), muted(check.OfNode && " (node)", check.Output && ` ${short(check.Output.trim().split("\n")[0])}`));
  return h("ul", { class: "plain" }, checks.map(item), !checks.length && h("li", {}, muted("No checks")), more ? h("li", {}, muted(`and ${more} more`)) : null);
}

/** @type {(trace: any) => Child} */
const traced = (trace) => (trace?.Time ? [time(trace.Time), ` ${author(trace)}`] : "before the history begins");

/** @type {(why: any, instance: any, canChange: boolean) => HTMLElement} */
function card(why, instance, canChange) {
  const { ID, Node, Address } = instance;
  const named = (/** @type {string} */ prefix) => instance.Checks.find((/** @type {any} */ it) => same(it.CheckID, prefix + ID));
  const [maintenance, draining] = [named("_service_maintenance:"), named("_drain:")];
  /** @type {(cause: any) => HTMLElement} */
  const withheld = (cause) => h("div", { class: "notice critical", key: cause.Text },
    h("p", {}, h("b", {}, `Withheld from ${cause.from.join(" and ")}: `), short(cause.Text)),
    cause.Output && h("pre", {}, cause.Output),
    h("p", {}, `Remedy: ${cause.Remedy.slice(0, 1000)} `, canChange && cause.Requests && button("Apply the remedy…", () => mend(why, instance, cause))));
  const actions = canChange && instance.Registered && h("div", { class: "row", key: "actions" },
    maintenance ? button("End maintenance…", () => resume(why, Node, maintenance, instance)) : button("Maintenance…", () => beginMaintenance(why, Node, instance)),
    draining ? button("End draining…", () => resume(why, Node, draining, instance)) : !datacenter() && button("Drain…", () => drain(why, instance)),
    button("Deregister…", () => deregister(why, Node, instance), "danger"));
  const other = why.Kind === "node" ? ["of ", h("a", { href: place("services", instance.Service) }, short(instance.Service))] : ["on ", h("a", { href: place("nodes", Node) }, short(Node))];
  return h("article", { class: "card", key: `${Node}/${ID}/${Boolean(instance.Registered)}`, "aria-label": `${short(ID)} on ${short(Node)}` },
    h("div", { class: "row" }, h("h3", {}, short(ID)), h("span", {}, other), h("code", {}, `${Address.includes(":") ? `[${short(Address)}]` : short(Address)}:${instance.Port}`),
      h("span", {}, instance.Tags.slice(0, 50).map((/** @type {string} */ tag) => badge("", short(tag)))),
      h("span", { class: "end" }, isServed(instance) ? badge("passing", "served") : badge("critical", "withheld"))),
    instance.Held && notice("warning", instance.Held.Text),
    causes(instance).map(withheld),
    checkList(instance.Checks, instance.MoreChecks),
    h("p", { class: "muted" }, instance.Registered && ["Registered ", traced(instance.Registered), " · "], `owner ${short(instance.Owner)}`),
    actions);
}

/** @type {(why: any) => Child} */
function answers(why) {
  /** @type {(protocol: any) => HTMLElement} */
  const line = ({ Door, Asked, Served, Instances, Reason, Code }) => {
    const counts = why.Kind === "service" && Asked && badge(Served === 0 ? "critical" : Served < Instances ? "warning" : "passing", `serves ${Served} of ${Instances}`);
    const all = Door === "http" && Asked && !Asked.includes("passing") && "lists unhealthy instances too, with their checks";
    return h("p", { key: Door }, h("b", {}, `${Door.toUpperCase()} `), counts || (Code && badge("", Code)), h("code", {}, short(Asked)), " ", muted(Reason || all));
  };
  const nearest = why.Nearest && [" Did you mean ", h("a", { href: place(`${why.Kind}s`, why.Nearest) }, short(why.Nearest)), "?"];
  return [
    why.Absence && notice("critical", `${why.Absence.Text[0].toUpperCase()}${why.Absence.Text.slice(1)}.`, nearest),
    (why.Denied ?? []).map((/** @type {any} */ it) => notice("warning", `The token of ${it.Protocol.toUpperCase()} lacks ${short(it.Right)}. ${it.Reason}`)),
    (why.Warnings ?? []).map((/** @type {string} */ it) => notice("warning", it)),
    why.Doors.length > 0 && h("div", { class: "card", key: "answers" }, why.Doors.map(line)),
  ];
}

/** @type {(why: any, canChange: boolean) => Child} */
function ofNode(why, canChange) {
  if (why.Kind !== "node" || why.Absence) return null;
  const maintenance = why.Checks?.find((/** @type {any} */ it) => it.CheckID === NODE_MAINTENANCE);
  return h("div", { class: "card", key: "node" },
    h("p", {}, h("code", {}, short(why.Address ?? "")), muted(" · registered ", traced(why.Registered), ` · owner ${short(why.Owner)}`)),
    checkList(why.Checks ?? []),
    canChange && h("div", { class: "row" },
      maintenance ? button("End maintenance of the node…", () => resume(why, why.Node, maintenance)) : button("Maintenance of the node…", () => beginMaintenance(why, why.Node)),
      button("Deregister the node…", () => deregister(why, why.Node), "danger")));
}

/** @type {(kind: "service" | "node", name: string, parameters: URLSearchParams) => View} */
function explained(kind, name, parameters) {
  const at = parameters.get("at");
  const changes = timeline({ [kind]: name, at }, (index) => place(`${kind}s`, name, { at: index }));
  const [tag, passing] = [h("input", { size: 12, value: parameters.get("tag") }), h("input", { type: "checkbox" })];
  const [summary, cards] = [h("div"), h("div")];
  let most = STEP;
  /** @type {(why: any) => void} */
  const show = (why) => {
    const all = [...why.Unsynced, ...why.Instances].sort((one, other) => Number(isServed(one)) - Number(isServed(other)));
    const omitted = (why.MoreInstances ?? 0) + (why.MoreUnsynced ?? 0);
    update(summary, ofNode(why, !at), answers(why));
    update(cards, all.slice(0, most).map((instance) => card(why, instance, !at)), h("p", { key: "end" },
      all.length > most && button(`Show ${Math.min(STEP, all.length - most)} more`, () => { most += STEP; show(why); }),
      muted(` ${counted(all.length + omitted, "instance")}`, omitted > 0 && `, of which ${all.length} are listed`, why.MoreServices > 0 && `; ${why.MoreServices} more services are not listed`)));
  };
  const onchange = () => dispatchEvent(new Event("rutter:changed"));
  const content = [
    h("h1", {}, muted(kind === "node" ? "Node " : "Service "), short(name)),
    at && notice("warning", `This is the state at ${/^\d+$/.test(at) ? "index " : ""}${short(at)}. `, h("a", { href: place(`${kind}s`, name) }, "Show the present")),
    summary,
    kind === "service" && h("div", { class: "row", onchange }, muted("Explain a query"), h("label", {}, "with the tag ", tag), h("label", {}, passing, " for passing instances only")),
    h("div", { class: "columns" }, h("section", {}, h("h2", {}, "Instances"), cards), h("section", {}, h("h2", {}, "Time line"), changes.element)),
  ];
  /** @type {View["update"]} */
  const refresh = async (isFirst, signal) => {
    if (!(await changes.next(isFirst, signal))) return;
    const options = { at, tag: tag.value.trim() || null, passing: passing.checked, service: kind === "service" && name };
    show((await read("rutter/why/", kind === "node" ? `@${name}` : "", options, signal)).data);
  };
  return { title: name, content, update: refresh, pause: at ? Infinity : undefined };
}

/** @type {(name: string, parameters: URLSearchParams) => View} */
export const service = (name, parameters) => explained("service", name, parameters);

/** @type {(name: string, parameters: URLSearchParams) => View} */
export const node = (name, parameters) => explained("node", name, parameters);
