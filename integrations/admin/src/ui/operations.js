// What can be done to an instance or a node, each with its effect.
//
// `why` is the explanation of the shown service or node, with all its instances as `Rows`.

import { propose } from "./actions.js";
import { datacenter, url } from "./api.js";
import { button, counted, short } from "./dom.js";

/** @typedef {import("./actions.js").Request} Request */

const NODE_MAINTENANCE = "_node_maintenance";

/** The most instances that a dialog names. */
const MOST_NAMED = 5;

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

/**
 * What is left of the services of these instances without them.
 * @type {(why: Ui.Why, instances: Ui.Row[]) => string[]}
 */
function remaining(why, instances) {
  const served = instances.filter((it) => !it.Withheld);
  if (!served.length) return ["No answer changes: nothing of it is served now."];
  const names =
    served
      .slice(0, MOST_NAMED)
      .map((it) => short(it.ID))
      .join(", ") + (served.length > MOST_NAMED ? ` and ${served.length - MOST_NAMED} more` : "");
  const out = `${names} will no longer be returned by DNS, by health queries with ?passing, or to proxies.`;
  if (why.Kind !== "service") return [out];

  // Withheld instances are listed first, so those that the list omits are served.
  const left = why.Rows.filter((it) => !it.Withheld).length + why.More - served.length;
  return [
    out,
    left > 0
      ? `${counted(left, "instance")} of ${short(why.Name)} will still be served.`
      : `No instance of ${short(why.Name)} will be served any more.`,
  ];
}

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
    effects: [
      ...remaining(why, instance ? [instance] : why.Rows),
      "It stays registered, and returns when the maintenance is ended.",
    ],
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
    verb: `End ${what}`,
    requests: () => (isElsewhere ? [] : [request]),
  });
}

/** @type {(why: Ui.Why, instance: Ui.Row) => void} */
function drain(why, instance) {
  // The endpoint takes a name as that of a service first.
  const ofService = why.Rows.filter((it) => same(it.Node, instance.Node) && same(it.Service, instance.ID));
  const drained = ofService.length ? ofService : [instance];
  propose({
    title: `Drain ${short(drained.map((it) => it.ID).join(", "))}`,
    effects: [...remaining(why, drained), "Proxies finish their open connections, and open no new ones."],
    field: "Reason",
    verb: "Drain",
    requests: (reason) => [
      { method: "PUT", target: url("rutter/drain/", `${instance.ID}@${instance.Node}`, { reason: reason || null }) },
    ],
  });
}

/** @type {(instance: Ui.Row) => void} */
function setWeight({ ID, Node, Service }) {
  /** @type {(weight: string) => Request} */
  const request = (weight) => ({
    method: weight ? "PUT" : "DELETE",
    target: url("rutter/weights/", Service, { id: ID, node: Node, weight: weight || null }),
  });

  propose({
    title: `Set the weight of ${short(ID)}`,
    effects: [
      `Each instance of ${short(Service)} gets a share of the traffic by its weight, from 1 to 256. The default is 1.`,
      "DNS will return one address at a time, chosen by weight.",
      "Leave the field empty to remove a weight that was set here.",
    ],
    field: "Weight",
    verb: "Set weight",
    requests: (weight) => [request(weight.trim())],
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
    : `The node is removed with ${counted(why.Rows.length, "instance")}, its checks and its sessions.`;
  propose({
    title: `Deregister ${short(instance?.ID ?? node)}`,
    effects: [
      `${removed} This cannot be undone.`,
      ...remaining(why, instance ? [instance] : why.Rows),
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
  const others = instance.Causes.filter((it) => it.Text !== cause.Text);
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
      : !datacenter() && button("Drain…", () => drain(why, instance)),
    !datacenter() && button("Weight…", () => setWeight(instance)),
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
