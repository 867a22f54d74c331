// The routes, with their state at each load balancer.
//
// No index tells when a load balancer changes, so this view polls. It asks only for the states of the routes that it shows.

import { datacenter, place, read } from "./api.js";
import { badge, chips, digits, grouped, h, muted, notice, short, table, time, update, withCode } from "./dom.js";
import { creationForm } from "./route-actions.js";
import { percent, sum } from "./route-traffic.js";
import { searchable } from "./search.js";

/** @typedef {import("./dom.js").Child} Child */

export const PAUSE_MS = 2000;

/** A server counts the instances of all routes for the list, so a long one is read less often: 5,000 twice a minute. */
const PAUSE_PER_ROUTE_MS = 6;

/** The most routes that the agent accepts in one request for states. */
const BATCH = 100;

/** With more proxies in one state, they are counted and not named. */
const MOST_NAMED = 4;

/** The colour of each state. The others are critical. @type {Record<string, string>} */
const COLOURS = { serving: "passing", pending: "warning", unknown: "warning", left: "warning" };

/** @type {(route: Api.Route) => Child} */
export function instances({ Instances, HealthyInstances }) {
  if (HealthyInstances === 0) return badge("critical", Instances ? `0 of ${digits(Instances)} healthy` : "none");

  const status = HealthyInstances < Instances ? "warning" : "passing";
  return badge(status, `${digits(HealthyInstances)} of ${digits(Instances)} healthy`);
}

/** @type {(route: Api.Route) => string} */
export function options(route) {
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
export function certificate({ Certificate, Order }) {
  if (!Certificate && !Order) return muted("none");

  const isValid = Boolean(Certificate && new Date(Certificate.Expires) > new Date());
  const isStuck = Boolean(Order && Order.State !== "running");

  let colour = "passing";
  if (!isValid) colour = isStuck || Certificate ? "critical" : "warning";
  else if (isStuck) colour = "warning";

  const label = Certificate ? [isValid ? "until " : "expired ", time(Certificate.Expires)] : "none yet";
  const trouble = Order && h("div", {}, muted(withCode([Order.Text, Order.Remedy].filter(Boolean).join("; "))));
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

    const lines = named.map((it) =>
      h("div", {}, badge(colour, `${short(it.Node)}: ${state}`), " ", muted(withCode(it.Text))),
    );
    return h("div", { key: state }, lines, more);
  });
}

/** Local proxies serve a port on loopback even if its group has no load balancer. @type {(route: Api.RouteAtProxies) => Child} */
export function reach({ Proxies, Group, IsGroupEmpty }) {
  if (!IsGroupEmpty || !Proxies.length) return states(Proxies);

  return [h("div", {}, badge("critical", `no load balancer of ${short(Group)}`)), states(Proxies)];
}

/** @type {(entries: Api.RouteTraffic[]) => number} */
const ejected = (entries) => entries.flatMap((entry) => entry.Instances).filter((it) => it.Ejection).length;

/** The requests of the last five minutes. @type {(entries: Api.RouteTraffic[]) => Child} */
function requests(entries) {
  const recent = entries.map((entry) => entry.Recent);
  const all = sum(recent, "Requests");
  const failed = sum(recent, "Failed");

  return [
    `${digits(all)} `,
    failed > 0 && badge("warning", `${percent(failed, all)} failed`),
    ejected(entries) > 0 && badge("critical", `${digits(ejected(entries))} ejected`),
  ];
}

/**
 * 2 if the route is down, 1 if anything about it needs a look, and otherwise 0.
 * @type {(route: Api.Route, entries: Api.RouteTraffic[], proxies?: Api.RouteAtProxies) => number}
 */
function severity({ Instances, HealthyInstances, Order }, entries, proxies) {
  if (HealthyInstances === 0) return 2;

  const isStuck = Order && Order.State !== "running";
  const isFailing = ejected(entries) > 0 || entries.some((entry) => entry.Recent.Failed > 0);
  const isUnserved = proxies?.IsGroupEmpty || proxies?.Proxies.some((it) => !COLOURS[it.State]);
  return Number(Boolean(HealthyInstances < Instances || isStuck || isFailing || isUnserved));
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
  /** @type {Map<string, Api.RouteTraffic[]>} */
  let traffic = new Map();
  /** The names of all routes. @type {string[]} */
  let all = [];
  let nextRead = 0;

  const severityOf = (/** @type {Api.Route} */ it) =>
    severity(it, traffic.get(it.Route) ?? [], atProxies.get(it.Route));

  /** @type {(route: Api.Route) => [string, ...Child[]]} */
  const cells = (route) => {
    const proxies = atProxies.get(route.Route);
    const service = h("a", { href: place("services", route.Service, { tab: "tags" }) }, short(route.Service));

    return [
      route.Route,
      [
        h("a", { href: place("routes", route.Route) }, short(route.Route)),
        " ",
        route.Paused && badge("warning", "paused"),
        h("div", { class: "muted" }, options(route)),
      ],
      service,
      route.Tag ? chips([route.Tag]) : muted("any"),
      instances(route),
      requests(traffic.get(route.Route) ?? []),
      certificate(route),
      proxies ? reach(proxies) : muted("unknown"),
    ];
  };

  const list = searchable(
    {
      word: "route",
      hint: "host, port, service or tag",
      text: (/** @type {Api.Route} */ it) =>
        [it.Route, it.Service, it.Tag, it.Group, it.Aliases].join(" ").toLowerCase(),
      isUnhealthy: (it) => severityOf(it) > 0,
      severity: severityOf,
      render: (rows) => {
        shown = rows.map((it) => it.Route);
        if (rows.length)
          return table(
            ["Route", "Service", "Tag", "Instances", "Requests in 5 min", "Certificate", "Load balancers"],
            rows.map(cells),
            "routes",
          );

        return (
          all.length === 0 &&
          h("p", {}, "Add a route above, or run ", h("code", {}, "rutter route set HOST SERVICE"), ".")
        );
      },
    },
    parameters,
  );

  /** @type {import("./api.js").View["update"]} */
  const refresh = async (isFirst, signal) => {
    const isDue = isFirst || Date.now() >= nextRead;
    if (isDue) {
      const { data } = await read("rutter/routes", "", {}, signal);
      nextRead = Date.now() + data.length * PAUSE_PER_ROUTE_MS;
      all = data.map((it) => it.Route);
      list.set(data);
    }

    if (datacenter()) {
      update(remark, notice("", "Only the agents of that datacenter can ask its load balancers."));
      return;
    }

    // A short list gets all states, so that a filter does not hide the routes that a load balancer refuses.
    const [states, sums] = await Promise.all([
      readStates(all.length <= BATCH ? all : shown, signal),
      isDue && read("rutter/route-traffic", "", {}, signal),
    ]);
    atProxies = new Map([...atProxies, ...states]);
    if (sums) traffic = grouped(sums.data.Routes, (entry) => entry.Route);
    list.show();
  };

  const content = [h("h1", {}, "Routes"), remark, !datacenter() && creationForm(parameters), list.element];
  return { title: "Routes", content, update: refresh, pause: PAUSE_MS };
}
