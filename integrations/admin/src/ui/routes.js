// The routes, with their state at each load balancer.
//
// No index tells when a load balancer changes, so this view polls. It asks only for the states of the routes that it shows.

import { datacenter, place, read } from "./api.js";
import { badge, chips, digits, grouped, h, muted, notice, short, table, update } from "./dom.js";
import { searchable } from "./search.js";

/** @typedef {import("./dom.js").Child} Child */

const PAUSE_MS = 2000;

/** The most routes that the agent accepts in one request for states. */
const BATCH = 100;

/** With more proxies in one state, they are counted and not named. */
const MOST_NAMED = 4;

/** The colour of each state. The others are critical. @type {Record<string, string>} */
const COLOURS = { serving: "passing", pending: "warning", unknown: "warning", left: "warning" };

/** @type {(route: Api.Route) => Child} */
function instances({ Instances, HealthyInstances }) {
  if (HealthyInstances === 0) return badge("critical", Instances ? `0 of ${digits(Instances)} healthy` : "none");

  const status = HealthyInstances < Instances ? "warning" : "passing";
  return badge(status, `${digits(HealthyInstances)} of ${digits(Instances)} healthy`);
}

/** @type {(route: Api.Route) => string} */
function options(route) {
  const words = [
    route.Route.startsWith(":") && route.Protocol,
    route.TargetPort && `port ${route.TargetPort}`,
    route.StripPrefix && "strips its prefix",
    route.Sticky && "sticky",
    route.Timeout && `timeout ${route.Timeout}`,
    route.CloseConnections && "closes connections",
    route.Group && `group ${route.Group}`,
  ];
  return short(words.filter(Boolean).join(", "));
}

/** The expiry of the host's certificate, and what keeps it from the next one. @type {(route: Api.Route) => Child} */
function certificate({ Certificate, Order }) {
  if (!Certificate && !Order) return muted("none");

  const isValid = Boolean(Certificate && new Date(Certificate.Expires) > new Date());
  const isStuck = Boolean(Order && Order.State !== "running");

  let colour = "passing";
  if (!isValid) colour = isStuck || Certificate ? "critical" : "warning";
  else if (isStuck) colour = "warning";

  const label = Certificate ? `until ${new Date(Certificate.Expires).toLocaleString()}` : "none yet";
  const trouble = Order && h("div", {}, muted([Order.Text, Order.Remedy].filter(Boolean).join("; ")));
  return [badge(colour, label), trouble];
}

/** The proxies that serve a route are named in a badge. A problem gets its whole sentence. @type {(proxies: Api.RouteAtProxy[]) => Child} */
function states(proxies) {
  if (!proxies.length) return badge("critical", "no load balancer");

  return [...grouped(proxies, (it) => it.State)].map(([state, alike]) => {
    const colour = COLOURS[state] ?? "critical";
    const named = alike.slice(0, MOST_NAMED);
    const more = alike.length > MOST_NAMED && muted(`and ${digits(alike.length - MOST_NAMED)} more`);

    if (state === "serving")
      return h(
        "div",
        { key: state },
        named.map((it) => badge(colour, `${short(it.Node)}: serving`)),
        more,
      );

    const lines = named.map((it) => h("div", {}, badge(colour, `${short(it.Node)}: ${state}`), muted(it.Text)));
    return h("div", { key: state }, lines, more);
  });
}

/** Local proxies serve a port on loopback even if its group has no load balancer. @type {(route: Api.RouteAtProxies) => Child} */
function reach({ Proxies, Group, IsGroupEmpty }) {
  if (!IsGroupEmpty || !Proxies.length) return states(Proxies);

  return [h("div", {}, badge("critical", `no load balancer of ${short(Group)}`)), states(Proxies)];
}

/** @type {(names: string[], signal: AbortSignal) => Promise<Map<string, Api.RouteAtProxies>>} */
async function readStates(names, signal) {
  const found = new Map();

  for (let first = 0; first < names.length; first += BATCH) {
    const { data } = await read("rutter/route-states", "", { route: names.slice(first, first + BATCH) }, signal);
    for (const route of data.Routes) found.set(route.Route, route);
  }
  return found;
}

/** @type {(parameters: URLSearchParams) => import("./api.js").View} */
export function routes(parameters) {
  /** The names of the routes in the table. @type {string[]} */
  let shown = [];
  /** @type {Map<string, Api.RouteAtProxies>} */
  let atProxies = new Map();
  const remark = h("div");

  /** @type {(route: Api.Route) => [string, ...Child[]]} */
  const cells = (route) => {
    const proxies = atProxies.get(route.Route);
    const service = h("a", { href: place("services", route.Service, { tab: "tags" }) }, short(route.Service));

    return [
      route.Route,
      [h("code", {}, short(route.Route)), h("div", { class: "muted" }, options(route))],
      service,
      route.Tag ? chips([route.Tag]) : muted("any"),
      instances(route),
      certificate(route),
      proxies ? reach(proxies) : muted("unknown"),
    ];
  };

  const list = searchable(
    {
      word: "route",
      hint: "host, port, service or tag",
      text: (/** @type {Api.Route} */ it) => `${it.Route} ${it.Service} ${it.Tag} ${it.Group}`.toLowerCase(),
      isUnhealthy: (it) => it.HealthyInstances === 0,
      severity: (it) => Number(it.HealthyInstances === 0),
      render: (rows, typed) => {
        shown = rows.map((it) => it.Route);
        if (rows.length)
          return table(
            ["Route", "Service", "Tag", "Instances", "Certificate", "Load balancers"],
            rows.map(cells),
            "routes",
          );

        return !typed && h("p", {}, "To add a route, run ", h("code", {}, "rutter route set HOST SERVICE"), ".");
      },
    },
    parameters,
  );

  /** @type {import("./api.js").View["update"]} */
  const refresh = async (_, signal) => {
    list.set((await read("rutter/routes", "", {}, signal)).data);

    if (datacenter()) {
      update(remark, notice("", "Only the agents of that datacenter can ask its load balancers."));
      return;
    }

    atProxies = await readStates(shown, signal);
    list.show();
  };

  return { title: "Routes", content: [h("h1", {}, "Routes"), remark, list.element], update: refresh, pause: PAUSE_MS };
}
