// What needs attention, with its remedy and the pages on which it can be fixed.

import { place } from "./api.js";
import { capital, counted, h, notice, short, withCode } from "./dom.js";

/** @typedef {import("./dom.js").Child} Child */

/** Further findings are folded, so that the worst services stay on the first screen. */
const MOST_OPEN = 3;

/** @type {(finding: Api.HealthFinding, otherwise: string) => Child} */
function pages({ Routes = [], Services = [], Nodes = [], Kind }, otherwise) {
  /** @type {(word: string, names: string[]) => HTMLElement[]} */
  const links = (word, names) =>
    names.map((name) => h("a", { href: place(`${word}s`, name) }, `${capital(word)} ${short(name)}`));
  const named = [...links("route", Routes), ...links("service", Services), ...links("node", Nodes)];

  const section = Kind === "unprotected" ? "access" : otherwise;
  return h("div", { class: "links" }, named.length ? named : h("a", { href: place(section) }, capital(section)));
}

/**
 * @param {Api.HealthFinding[]} all
 * @param {string} otherwise The section to which a finding about the whole cluster leads.
 * @returns {Child}
 */
export function findingList(all, otherwise) {
  const notices = all.map((finding) =>
    notice(
      finding.Urgency === "problem" ? "critical" : "warning",
      withCode(finding.Cause),
      h("div", { class: "remedy" }, h("b", {}, "Remedy: "), withCode(finding.Remedy)),
      pages(finding, otherwise),
    ),
  );
  const folded = notices.slice(MOST_OPEN);

  return [
    notices.slice(0, MOST_OPEN),
    folded.length > 0 && h("details", {}, h("summary", {}, counted(folded.length, "more finding")), folded),
  ];
}
