// A service's instances, grouped by tag, with the routes that lead to each group.

import { place, read } from "./api.js";
import { badge, chips, digits, grouped, h, muted, notice, short, table, update } from "./dom.js";

/** @typedef {import("./dom.js").Child} Child */

/** The most tags that are shown. Those that routes select come first. */
const MOST_TAGS = 100;

/** The most instances or routes that are named for one tag. */
const MOST_NAMED = 5;

/** The key of the group with all instances. A route without a tag leads there. */
const ALL = "";

/** Whether a route's tag selects an instance. Tags are compared without case. @type {(route: Api.Route, row: Ui.Row) => boolean} */
export const selects = ({ Tag }, { Tags }) => Tag === ALL || Tags.some((it) => it.toLowerCase() === Tag.toLowerCase());

/** The instances with each tag, which is in lower case. @type {(rows: Ui.Row[]) => Map<string, Ui.Row[]>} */
export function byTag(rows) {
  const memberships = rows.flatMap((row) =>
    [...new Set([ALL, ...row.Tags.map((tag) => tag.toLowerCase())])].map((tag) => ({ tag, row })),
  );

  return new Map([...grouped(memberships, (it) => it.tag)].map(([tag, all]) => [tag, all.map((it) => it.row)]));
}

export class TagGroups {
  element = h("div");

  /** The routes to the service, as last read. @type {Api.Route[]} */
  routes = [];

  /**
   * Reads the routes again, and shows them with these instances.
   * @param {string} service
   * @param {Ui.Row[]} rows
   * @param {AbortSignal} signal
   */
  async refresh(service, rows, signal) {
    try {
      this.routes = (await read("rutter/routes", "", { service }, signal)).data;
      update(this.element, groups(rows, this.routes));
    } catch (error) {
      if (signal.aborted) return;

      const cause = short(/** @type {Error} */ (error).message);
      update(this.element, notice("warning", `The routes could not be read: ${cause}.`), groups(rows, []));
    }
  }
}

/** @type {(rows: Ui.Row[], routes: Api.Route[]) => Child} */
function groups(rows, routes) {
  const routesOf = grouped(routes, (route) => route.Tag.toLowerCase());
  const membersOf = byTag(rows);

  const tags = [...new Set([ALL, ...[...routesOf.keys()].sort(), ...[...membersOf.keys()].sort()])];
  const lines = tags.slice(0, MOST_TAGS).map((tag) => cells(tag, membersOf.get(tag) ?? [], routesOf.get(tag) ?? []));

  return [
    table(["Tag", "Served", "Instances", "Routes"], lines, "tag-groups"),
    tags.length > MOST_TAGS && h("p", {}, muted(`${digits(tags.length - MOST_TAGS)} more tags are not listed.`)),
  ];
}

/** @type {(tag: string, members: Ui.Row[], routes: Api.Route[]) => [string, ...Child[]]} */
function cells(tag, members, routes) {
  const served = members.filter((it) => !it.Withheld).length;
  const status = served === 0 ? "critical" : served < members.length ? "warning" : "passing";
  const link = (/** @type {Api.Route} */ { Route }) => h("a", { href: place("routes", Route) }, short(Route));

  return [
    `tag ${tag}`,
    tag === ALL ? muted("all instances") : chips([tag]),
    badge(status, `${digits(served)} of ${digits(members.length)}`),
    some(members, (it) => short(it.ID)),
    some(routes, link),
  ];
}

/** Shows the first items, and counts the others. @type {<T>(items: T[], show: (item: T) => Child) => Child} */
function some(items, show) {
  const named = items.slice(0, MOST_NAMED).map((item) => h("div", {}, show(item)));

  return [named, items.length > MOST_NAMED && muted(`and ${digits(items.length - MOST_NAMED)} more`)];
}
