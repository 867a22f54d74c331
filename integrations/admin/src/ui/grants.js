// The role and the grants of each node. Without `acl:read`, gossip still tells the servers from the agents.

import { Failure, datacenter, read } from "./api.js";
import { chips, muted, short } from "./dom.js";

/** @typedef {import("./dom.js").Child} Child */

/** The time between two reads. */
const REFRESH_MS = 10_000;

/** The most grants that are shown for a node. */
const MOST_GRANTS = 100;

/** The roles of machines that run an agent. A laptop may have the same name as a node. */
const OF_NODES = ["server", "agent"];

/**
 * What is known about the nodes, by their names in lower case. `cause` says why there are no `machines`.
 * @typedef {{ roles?: Map<string, string>, machines?: Map<string, Api.Machine>, cause: string }} Known
 */

/** @type {(signal: AbortSignal) => Promise<Known>} */
async function load(signal) {
  if (datacenter()) return { cause: "Shown in the node's own datacenter" };

  let cause = "Unknown: cannot be read now";
  try {
    const all = (await read("rutter/nodes", "", {}, signal)).data;
    if (all) {
      const nodes = all.filter((it) => OF_NODES.includes(it.Role));
      const machines = new Map(nodes.map((it) => [it.Name.toLowerCase(), it]));
      return { machines, roles: new Map(nodes.map((it) => [it.Name.toLowerCase(), it.Role])), cause: "" };
    }
  } catch (error) {
    if (error instanceof Failure && error.status === 403) cause = "Hidden: needs acl:read";
  }

  try {
    const members = (await read("agent/members", "", {}, signal)).data;
    const role = (/** @type {Api.Member} */ it) => (it.Tags.role === "consul" ? "server" : "agent");
    return { roles: new Map(members.map((it) => [it.Name.toLowerCase(), role(it)])), cause };
  } catch {
    return { cause };
  }
}

/** @type {(machine: Api.Machine) => Child} */
function granted({ Role, HasRecord, Services, Policies, LoadBalancer }) {
  if (!HasRecord) return muted("Not recorded: set up by hand");
  if (Role === "server") return "Everything";

  const all = [
    ...Services.map((name) => `service ${name}`),
    ...Policies.map((name) => `policy ${name}`),
    ...(LoadBalancer ? ["load balancer"] : []),
  ];
  return all.length ? chips(all.slice(0, MOST_GRANTS), all.length - MOST_GRANTS) : "Only its own node";
}

/** @param {() => void} show Called when more is known. */
export function grants(show) {
  /** @type {Known | undefined} */
  let known;
  /** @type {AbortSignal | undefined} */
  let followed;

  return {
    /** Keeps reading until the signal ends. A failure costs only these two values. @param {AbortSignal} signal */
    async follow(signal) {
      if (followed === signal) return;
      followed = signal;

      while (!signal.aborted) {
        const loaded = await load(signal);
        if (signal.aborted) return;

        known = loaded;
        show();
        await new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
      }
    },

    /** @type {(node: string) => Child} */
    roleOf(node) {
      if (!known?.roles) return known && muted("Unknown");

      const role = known.roles.get(node.toLowerCase());
      return role ? short(role) : muted("no agent");
    },

    /** @type {(node: string) => Child} */
    of(node) {
      if (!known?.machines) return known && muted(known.cause);

      const machine = known.machines.get(node.toLowerCase());
      return machine && granted(machine);
    },
  };
}
