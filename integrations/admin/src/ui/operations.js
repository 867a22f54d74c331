// What can be done to an instance or a node, each with its effect.
//
// `why` is the explanation of the shown service or node. Its rows depend on the explained query and on the token, so no
// effect is derived from them.

import { propose, sentence } from "./actions.js";
import { datacenter, read, url } from "./api.js";
import { button, counted, digits, h, short } from "./dom.js";

/** @typedef {import("./actions.js").Request} Request */

const NODE_MAINTENANCE = "_node_maintenance";

/** The most services or routes that a dialog names. */
const MOST_NAMED = 10;

/** The causes that come from the explained query, and withhold an instance from nobody else. */
export const OF_QUERY = ["tag", "check_warning"];

export const same = (/** @type {string} */ one, other = "") => one.toLowerCase() === other.toLowerCase();

/** Whether a row belongs to an agent, which writes it again if it is changed in the catalog. */
const isOfAgent = (/** @type {Ui.Row | Ui.CheckState} */ row) => row.Owner.startsWith("agent/");

/** @type {(path: string, fields: object) => Request} */
const toCatalog = (path, fields) => ({
  method: "PUT",
  target: url(`catalog/${path}`),
  json: { Datacenter: datacenter() || undefined, ...fields },
});

/** @type {(node: string, command: string) => string} */
const elsewhere = (node, command) =>
  `Only the agent on ${short(node)} can do this. Open its page, or run there: ${short(command)}`;

/** @type {(loss: Api.ServiceLoss) => string} */
const remaining = ({ Service, Remaining }) =>
  Remaining > 0
    ? `${counted(Remaining, "instance")} of ${short(Service)} will still be served.`
    : `No instance of ${short(Service)} will be served any more.`;

/**
 * Asks the servers what services and routes lose without an instance, or without all on the node.
 * @type {(node: string, instance?: Ui.Row) => Promise<import("./actions.js").Preview>}
 */
async function withdrawal(node, instance) {
  const parameters = { node, service: instance?.Service, id: instance?.ID, stale: null };
  let found;
  try {
    found = (await read("rutter/route-effect", "", parameters)).data;
  } catch (error) {
    // An operator must be able to take an instance out whatever else fails.
    return {
      effects: [
        h("b", {}, "The effect is unknown, and a site may go down: ", sentence(/** @type {Error} */ (error).message)),
      ],
    };
  }

  const { Consequences, Omitted, Services, OmittedServices } = found;
  const moreRoutes = Consequences.length + Omitted - MOST_NAMED;
  const moreServices = Services.length + OmittedServices - MOST_NAMED;
  return {
    effects: [
      ...Consequences.slice(0, MOST_NAMED).map((it) => h("b", { class: "harm" }, sentence(it.Text))),
      moreRoutes > 0 && `${digits(moreRoutes)} more routes go down.`,
      ...Services.slice(0, MOST_NAMED).map(remaining),
      moreServices > 0 && `${digits(moreServices)} more services lose instances.`,
      Services.length === 0
        ? `No answer changes: ${instance ? "it is not served now" : "no instance that you may read is served from it"}.`
        : `${instance ? "It" : "Its instances"} will not be returned by DNS, by health queries with ?passing, or to proxies.`,
    ],
  };
}

/** @type {(node: string, instance?: Ui.Row) => [string, string]} */
const resourceOf = (node, instance) => (instance ? ["service", instance.Service] : ["node", node]);

/**
 * Begins maintenance of an instance, or of the node without one.
 * @type {(why: Ui.Why, node: string, instance?: Ui.Row) => void}
 */
function beginMaintenance(why, node, instance) {
  const isHere = same(node, why.Agent) && (!instance || isOfAgent(instance));
  const CheckID = instance ? `_service_maintenance:${instance.ID}` : NODE_MAINTENANCE;
  const check = {
    CheckID,
    Name: `${instance ? "Service" : "Node"} Maintenance Mode`,
    Status: "critical",
    Type: "maintenance",
    ServiceID: instance?.ID,
  };
  const path = instance ? "agent/service/maintenance/" : "agent/maintenance";
  propose({
    title: `Put ${short(instance?.ID ?? node)} into maintenance`,
    preview: () => withdrawal(node, instance),
    effects: ["It stays registered, and returns when the maintenance is ended."],
    writes: resourceOf(node, instance),
    field: "Reason",
    verb: "Begin maintenance",
    requests: (reason) => [
      isHere
        ? { method: "PUT", target: url(path, instance?.ID, { enable: "true", reason: reason || null }) }
        : toCatalog("register", { Node: node, SkipNodeUpdate: true, Check: { ...check, Notes: reason } }),
    ],
  });
}

/**
 * Removes the check of a maintenance or of draining.
 * @type {(why: Ui.Why, node: string, check: Ui.CheckState, instance?: Ui.Row) => void}
 */
function resume(why, node, check, instance) {
  const what = check.Role === "drain" ? "draining" : "maintenance";
  const isElsewhere = isOfAgent(check) && !same(node, why.Agent);
  const others = ((instance?.Details ?? why).Checks ?? []).filter((it) => it !== check && it.Status === "critical");
  const path = instance ? "agent/service/maintenance/" : "agent/maintenance";

  let request = isOfAgent(check)
    ? { method: "PUT", target: url(path, instance?.ID, { enable: "false" }) }
    : toCatalog("deregister", { Node: node, CheckID: check.CheckID });
  if (instance && what === "draining" && !datacenter()) {
    // This endpoint runs the probes first, so that the results of an earlier program do not count.
    request = { method: "DELETE", target: url("rutter/drain/", `${instance.ID}@${node}`, { "by-id": true }) };
  }

  const effect = others.length
    ? `It stays withheld: ${short(others[0].CheckID ?? "")} is critical too.`
    : `${instance ? "It is" : "Its healthy instances are"} served again at once.`;
  propose({
    title: `End the ${what} of ${short(instance?.ID ?? node)}`,
    effects: [
      isElsewhere ? elsewhere(node, `rutter maint -disable${instance ? ` -service=${instance.ID}` : ""}`) : effect,
    ],
    writes: resourceOf(node, instance),
    verb: `End ${what}`,
    requests: () => (isElsewhere ? [] : [request]),
  });
}

/** @type {(instance: Ui.Row) => void} */
function drain(instance) {
  const { ID, Node } = instance;

  propose({
    title: `Drain ${short(ID)}`,
    preview: () => withdrawal(Node, instance),
    effects: ["Proxies finish their open connections, and open no new ones."],
    writes: resourceOf(Node, instance),
    field: "Reason",
    verb: "Drain",
    requests: (reason) => [
      { method: "PUT", target: url("rutter/drain/", `${ID}@${Node}`, { "by-id": true, reason: reason || null }) },
    ],
  });
}

/** @type {(instance: Ui.Row) => number} */
const weightOf = ({ Details }) => Details?.Service.Weights?.Passing ?? 1;

/** @type {(instance: Ui.Row) => void} */
function setWeight(instance) {
  const { ID, Node, Service } = instance;

  propose({
    title: `Set the weight of ${short(ID)}`,
    effects: [
      `Each instance of ${short(Service)} gets a share of the traffic by its weight, from 1 to 256. The default is 1.`,
      "DNS will return one address at a time, chosen by weight.",
    ],
    writes: resourceOf(Node, instance),
    field: "Weight",
    fieldAttributes: { value: weightOf(instance), required: true, inputmode: "numeric" },
    verb: "Set weight",
    requests: (weight) => [
      { method: "PUT", target: url("rutter/weights/", Service, { id: ID, node: Node, weight: weight.trim() }) },
    ],
  });
}

/** @type {(instance: Ui.Row) => void} */
function removeWeight(instance) {
  const { ID, Node, Service } = instance;

  propose({
    title: `Remove the weight of ${short(ID)}`,
    effects: ["A weight that was set for this instance is removed. That of its tag or its registration applies again."],
    writes: resourceOf(Node, instance),
    verb: "Remove weight",
    requests: () => [{ method: "DELETE", target: url("rutter/weights/", Service, { id: ID, node: Node }) }],
  });
}

/**
 * Removes an instance, or the node without one.
 * @type {(why: Ui.Why, node: string, instance?: Ui.Row) => void}
 */
function deregister(why, node, instance) {
  const { Owner = "" } = instance ?? why;
  const isHere = instance && isOfAgent(instance) && same(node, why.Agent);
  const returns = !isHere && /^(agent\/|source\/|leader$)/.test(Owner);
  const removed = instance
    ? "The instance and its checks are removed."
    : "The node is removed with its instances, its checks and its sessions.";
  propose({
    title: `Deregister ${short(instance?.ID ?? node)}`,
    preview: () => withdrawal(node, instance),
    writes: resourceOf(node, instance),
    effects: [
      `${removed} This cannot be undone.`,
      returns &&
        `Its owner ${short(Owner)} will register it again as long as it knows it. Remove it there, or drain it.`,
    ],
    verb: "Deregister",
    requests: () => [
      isHere
        ? { method: "PUT", target: url("agent/service/deregister/", instance.ID) }
        : toCatalog("deregister", { Node: node, ServiceID: instance?.ID }),
    ],
  });
}

/** Sends the requests of a remedy. @type {(why: Ui.Why, instance: Ui.OpenRow, cause: Ui.Cause) => void} */
export function mend(why, instance, cause) {
  const requests = cause.Requests ?? [];
  const other = requests.find((it) => it.Node && !same(it.Node, why.Agent));
  const others = instance.Causes.filter((it) => it.Text !== cause.Text && !OF_QUERY.includes(it.Name));
  const effect = others.length
    ? `It stays withheld: ${short(others[0].Text)}.`
    : `${short(instance.ID)} is served again at once. Be sure that it works.`;
  propose({
    title: `Apply the remedy to ${short(instance.ID)}`,
    effects: other?.Node
      ? [elsewhere(other.Node, `${other.Method} ${other.Path}`)]
      : [`This removes the cause: ${short(cause.Text)}.`, effect],
    verb: "Apply",
    requests: () => (other ? [] : requests.map((it) => ({ method: it.Method, target: it.Path, json: it.Body }))),
  });
}

/** @type {(why: Ui.Why, instance: Ui.Row) => import("./dom.js").Child} */
export function instanceButtons(why, instance) {
  const { Node } = instance;
  const maintenance = instance.Details?.Checks.find((check) => check.Role === "maintenance");
  const draining = instance.Details?.Checks.find((check) => check.Role === "drain");
  return [
    maintenance
      ? button("End maintenance…", () => resume(why, Node, maintenance, instance))
      : button("Maintenance…", () => beginMaintenance(why, Node, instance)),
    draining
      ? button("End draining…", () => resume(why, Node, draining, instance))
      : !datacenter() && button("Drain…", () => drain(instance)),
    !datacenter() && button("Weight…", () => setWeight(instance)),
    !datacenter() && weightOf(instance) !== 1 && button("Remove weight…", () => removeWeight(instance)),
    button("Deregister…", () => deregister(why, Node, instance), "danger"),
  ];
}

/** @type {(why: Ui.Why) => import("./dom.js").Child} */
export function nodeButtons(why) {
  const maintenance = why.Checks?.find((check) => check.Role === "node_maintenance");
  return [
    maintenance
      ? button("End maintenance of the node…", () => resume(why, why.Node, maintenance))
      : button("Maintenance of the node…", () => beginMaintenance(why, why.Node)),
    button("Deregister the node…", () => deregister(why, why.Node), "danger"),
  ];
}
