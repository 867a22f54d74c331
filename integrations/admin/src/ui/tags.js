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

export class TagGroups {
  element = h("div");

  /**
   * Reads the routes again, and shows them with these instances.
   * @param {string} service
   * @param {Ui.Row[]} rows
   * @param {AbortSignal} signal
   */
  async refresh(service, rows, signal) {
    try {
      const { data } = await read("rutter/routes", "", { service }, signal);
      update(this.element, groups(rows, data));
    } catch (error) {
      if (signal.aborted) return;

      const cause = short(/** @type {Error} */ (error).message);
      update(this.element, notice("warning", `The routes could not be read: ${cause}.`), groups(rows, []));
    }
  }
}

/** Routes compare tags without case, so the groups do too. @type {(rows: Ui.Row[], routes: Api.Route[]) => Child} */
function groups(rows, routes) {
  const routesOf = grouped(routes, (route) => route.Tag.toLowerCase());
  const memberships = rows.flatMap((row) =>
    [...new Set([ALL, ...row.Tags.map((tag) => tag.toLowerCase())])].map((tag) => ({ tag, row })),
  );
  const membersOf = grouped(memberships, (it) => it.tag);

  const tags = [...new Set([ALL, ...[...routesOf.keys()].sort(), ...[...membersOf.keys()].sort()])];
  const lines = tags.slice(0, MOST_TAGS).map((tag) => {
    const members = (membersOf.get(tag) ?? []).map((it) => it.row);
    return cells(tag, members, routesOf.get(tag) ?? []);
  });

  return [
    table(["Tag", "Served", "Instances", "Routes"], lines, "tag-groups"),
    tags.length > MOST_TAGS && h("p", {}, muted(`${digits(tags.length - MOST_TAGS)} more tags are not listed.`)),
  ];
}

/** @type {(tag: string, members: Ui.Row[], routes: Api.Route[]) => [string, ...Child[]]} */
function cells(tag, members, routes) {
  const served = members.filter((it) => !it.Withheld).length;
  const status = served === 0 ? "critical" : served < members.length ? "warning" : "passing";
  const link = (/** @type {Api.Route} */ { Route }) =>
    h("a", { href: place("routes", "", { q: Route }) }, short(Route));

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
