// One route: its site, its traffic, and the way from each load balancer through the tag to the instances.
//
// No index tells when a load balancer changes, so this view polls.

import { sentence } from "./actions.js";
import { datacenter, place, read } from "./api.js";
import { badge, capital, chips, copier, digits, facts, h, muted, notice, short, update } from "./dom.js";
import { routeButtons } from "./route-actions.js";
import { chart, memberList, members } from "./route-traffic.js";
import { PAUSE_MS, certificate, instances, options, reach } from "./routes.js";
import { timeline } from "./timeline.js";

/** @typedef {import("./dom.js").Child} Child */

/** The most other paths of the site that are listed. */
const MOST_PATHS = 20;

/** A service can have thousands of instances. Unless their number changes, they are read only this often. */
const INSTANCES_MS = 15_000;

/** The colour of each state of a watch. The others have none. @type {Record<string, string>} */
const WATCH_COLOURS = { running: "warning", passed: "passing", undone: "critical", stranded: "critical" };

/** @type {(name: string) => HTMLElement} */
const link = (name) => h("a", { href: place("routes", name) }, short(name));

/** @type {(route: Api.Route) => Child} */
const target = ({ Service, Tag }) => [
  h("a", { href: place("services", Service, { tab: "tags" }) }, short(Service)),
  " ",
  Tag ? chips([Tag]) : muted("with any tag"),
];

/** The route above a path whose pause applies to it. @type {(route: Api.Route, site: Api.Route[]) => Api.Route | undefined} */
const pausedAbove = ({ Route, Paused }, site) =>
  site.find((it) => Paused && it.Paused && Route.startsWith(`${it.Route}/`));

/** @type {(route: Api.Route, site: Api.Route[], traffic?: Api.Traffic) => Child} */
function notices(route, site, traffic) {
  const { AliasOf, Paused, Watch, HealthyInstances } = route;
  const above = pausedAbove(route, site);
  const unanswered = short(traffic?.Unanswered.join(", ") ?? "");

  return [
    AliasOf && notice("", "This name is an alias. Its routes are changed at ", link(AliasOf), "."),
    Paused &&
      notice(
        "warning",
        "This route is paused, and answers 503.",
        above && [" End the pause at ", link(above.Route), "."],
      ),
    !Paused && HealthyInstances === 0 && notice("critical", "This route is down: it has no healthy instance."),
    Watch && notice(WATCH_COLOURS[Watch.State] ?? "", h("b", {}, "Watch: "), sentence(Watch.Text)),
    unanswered &&
      notice("warning", `The requests at ${unanswered} are missing, because there is no response from there.`),
    datacenter() && notice("", "Only the agents of that datacenter can ask its load balancers, and change its routes."),
  ];
}

/** @type {(route: Api.Route) => Child} */
function protection({ Protected, Htpasswd, AllowFrom = [], IgnoresProtection }) {
  return [
    Htpasswd && badge("passing", "password"),
    AllowFrom.length > 0 && ["only from ", chips(AllowFrom)],
    !Htpasswd &&
      !AllowFrom.length &&
      (Protected ? "that of its site or of its service's labels" : "none: it is public"),
    IgnoresProtection && muted(" (it ignores the protection of its site)"),
  ];
}

/** @type {(route: Api.Route, site: Api.Route[]) => Child} */
function about(route, site) {
  const root = site.find((it) => !it.Route.includes("/"));
  const host = route.Route.split("/")[0];
  const others = site.filter((it) => it !== route);
  const isPort = host.startsWith(":");
  const { Certificate, HTTPS, HSTS } = route;

  return facts([
    [
      "Names",
      [chips([host, ...(root?.Aliases ?? [])]), root?.RedirectAliases && muted(`aliases redirect to ${short(host)}`)],
    ],
    [
      "Other paths",
      others.length > 0 && [
        others.slice(0, MOST_PATHS).map((it) => h("div", { key: it.Route }, link(it.Route), " → ", target(it))),
        others.length > MOST_PATHS &&
          h("a", { href: place("routes", "", { q: host }) }, `and ${digits(others.length - MOST_PATHS)} more`),
      ],
    ],
    ["Protection", protection(route)],
    ["HTTPS", !isPort && (HTTPS ? `required${HSTS ? ", with HSTS" : ""}` : "not required")],
    [
      "Certificate",
      !isPort && [
        certificate(route),
        Certificate &&
          h("div", {}, muted(`${Certificate.Uploaded ? "uploaded, " : ""}issued by ${short(Certificate.Issuer)}`)),
      ],
    ],
    ["Options", [options(route), route.NeverEjects && "never ejects"].filter(Boolean).join(", ")],
    ["Owner", short(route.Owner)],
  ]);
}

/** @type {(route: Api.Route, proxies: Api.RouteAtProxies | undefined, ejected: number) => Child} */
function way(route, proxies, ejected) {
  const steps = {
    "load balancers": proxies ? reach(proxies) : muted("unknown"),
    "service and tag": target(route),
    instances: [instances(route), ejected > 0 && badge("critical", `${digits(ejected)} ejected`)],
  };

  return h(
    "ol",
    { class: "way", "aria-label": "The way of a request" },
    Object.entries(steps).map(([name, content]) =>
      h("li", { class: "card" }, h("div", { class: "muted" }, capital(name)), content),
    ),
  );
}

/** @type {(name: string, parameters: URLSearchParams) => import("./api.js").View} */
export function route(name, parameters) {
  const tools = h("span", { class: "row end" });
  const above = h("div");
  const site = h("div", { class: "card" });
  const picture = h("figure", { class: "card trend traffic" });
  const steps = h("div");
  const list = memberList(parameters);
  const changes = timeline({ route: name });
  const body = h("div", { hidden: true }, h("div", { class: "columns" }, site, picture), steps, list.element);

  /** All routes of the host or port. @type {Api.Route[]} */
  let ofSite = [];

  /** The instances of the route's service, and what they were read for. @type {{ rows: Ui.Row[], of: string, until: number }} */
  let known = { rows: [], of: "", until: 0 };

  /** @type {(found: Api.Route, signal: AbortSignal) => Promise<Ui.Row[]>} */
  const rowsOf = async ({ Service, Tag, Instances, HealthyInstances }, signal) => {
    const of = JSON.stringify([Service, Tag, Instances, HealthyInstances]);
    if (of !== known.of || Date.now() > known.until) {
      const { data } = await read("rutter/instances", "", { service: Service }, signal);
      known = { rows: data.Rows, of, until: Date.now() + INSTANCES_MS };
    }
    return known.rows;
  };

  /** @type {(found: Api.Route, rows: Ui.Row[], traffic?: Api.Traffic, proxies?: Api.RouteAtProxies) => void} */
  const showTraffic = (found, rows, traffic, proxies) => {
    const entries = traffic?.Routes.filter((it) => it.Route === found.Route) ?? [];
    const all = members(found, rows, entries);
    const own = changes.changes().filter((it) => it.Name === found.Route);

    update(above, notices(found, ofSite, traffic));
    update(
      picture,
      found.Protocol === "tcp"
        ? muted("Requests are counted only for HTTP and gRPC.")
        : traffic
          ? chart(entries, own)
          : muted("The traffic is unknown."),
    );
    update(steps, way(found, proxies, all.filter((it) => it.traffic?.Ejection).length));
    list.set(all);
  };

  /** @type {import("./api.js").View["update"]} */
  const refresh = async (isFirst, signal) => {
    const [{ data }] = await Promise.all([
      read("rutter/routes", "", { route: name.split("/")[0] }, signal),
      changes.next(isFirst, signal, true),
    ]);
    ofSite = data;
    const found = ofSite.find((it) => it.Route === name) ?? ofSite.find((it) => it.Route === name.toLowerCase());

    body.hidden = !found;
    update(tools, found && !found.AliasOf && !datacenter() && routeButtons(found, Boolean(pausedAbove(found, ofSite))));
    if (!found) {
      const create = h("a", { href: place("routes", "", { name }) }, "Create it");
      return update(
        above,
        notice("warning", "There is no such route, or the token may not read its service. ", create),
      );
    }
    update(site, about(found, ofSite));

    // A load balancer that has failed delays these two, so the rest is shown first.
    const asked = { route: found.Route };
    const fromProxies = datacenter()
      ? undefined
      : Promise.all([read("rutter/route-traffic", "", asked, signal), read("rutter/route-states", "", asked, signal)]);
    const showRows = rowsOf(found, signal).then((rows) => {
      if (!steps.firstChild) showTraffic(found, rows);
      return rows;
    });

    const [rows, [traffic, states] = []] = await Promise.all([showRows, fromProxies]);
    showTraffic(found, rows, traffic?.data, states?.data.Routes[0]);
  };

  const content = [
    h("div", { class: "row title" }, h("h1", {}, muted("Route "), short(name)), copier("name", name), tools),
    above,
    body,
    h("h2", {}, "Time line"),
    changes.element,
  ];
  return { title: name, content, update: refresh, pause: PAUSE_MS };
}
