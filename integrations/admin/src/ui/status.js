// The first view: the summary that `rutter status` prints, above the list of services.
//
// The summary and the list are read independently, so that each is shown while the other fails.

import { tokenForm } from "./actions.js";
import { datacenter, place, read, tab } from "./api.js";
import { badge, capital, counted, digits, duration, h, muted, notice, short, update, withCode } from "./dom.js";
import { findingList } from "./findings.js";
import { services } from "./lists.js";

/** @typedef {import("./api.js").View} View */
/** @typedef {import("./dom.js").Child} Child */

/** The status has no blocking query, and a server counts all instances for it. */
const POLL_MS = 5000;

/** The most services or members that a sentence names. */
const MOST_NAMED = 10;

/** The kinds of findings that report a failed member. */
const OF_FAILURES = ["members-failed", "server-down", "no-leader"];

/** @type {(parameters: URLSearchParams) => View} */
export function status(parameters) {
  const list = services(parameters, "h2");
  if (datacenter()) {
    const hint = notice("", "To see the status of this datacenter, open the web UI of one of its agents.");
    return { ...list, title: "Status", content: [h("h1", {}, "Status"), hint, list.content] };
  }

  const login = h("section", { class: "card login", "aria-label": "Log in", hidden: true }, tokenForm());
  const summary = h("section", { class: "overview", "aria-label": "Summary" });
  /** @type {AbortSignal | undefined} */
  let polling;

  return {
    title: "Status",
    content: [h("h1", {}, "Status"), login, summary, list.content],
    pause: list.pause,
    async update(isFirst, signal) {
      // Each signal stands for one token and one period in which the tab is visible.
      if (polling !== signal) {
        polling = signal;
        void poll(summary, login, signal);
      }

      await list.update?.(isFirst, signal);
    },
  };
}

/** @type {(summary: HTMLElement, login: HTMLElement, signal: AbortSignal) => Promise<void>} */
async function poll(summary, login, signal) {
  while (!signal.aborted) {
    try {
      const { data } = await read("rutter/status", "", { stale: null }, signal);
      login.hidden = !needsToken(data);
      update(summary, verdict(data), findingList(data.Findings, "cluster"), tiles(data), silenced(data), unseen(data));
    } catch (error) {
      if (signal.aborted) return;
      // The last summary is removed, because it may say that all is well.
      update(summary, notice("warning", `The status is unknown: ${short(/** @type {Error} */ (error).message)}.`));
    }

    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

/** @type {(status: Api.ClusterStatus) => boolean} */
function needsToken({ Security, Unseen }) {
  if (tab.get("token")) return false;

  return Security.ACLs === "deny" || Unseen.some((it) => it.Reason === "permission");
}

/** @type {(status: Api.ClusterStatus, part: string) => boolean} */
const isUnseen = (status, part) => status.Unseen.some((it) => it.Part === part);

/** @type {(status: Api.ClusterStatus) => Child} */
function verdict(status) {
  const { Services, Leader, Findings } = status;
  if (Services?.Down) {
    const down = Services.Worst.slice(0, Services.Down).map((it) => it.Name);
    const count = `${digits(Services.Down)} of ${counted(Services.Total, "service")}`;
    const sentence = `${count} ${Services.Down === 1 ? "is" : "are"} down: `;
    return [notice("critical", h("b", {}, sentence), links("services", down, Services.Down)), belowMinimum(Services)];
  }
  if (Services?.BelowMinimum) return belowMinimum(Services);

  return Leader && !status.Unseen.length && !Findings.length && notice("passing", "Nothing needs attention.");
}

/** @type {(services: Api.ServiceSummary) => Child} */
function belowMinimum({ Worst, Down, BelowMinimum = 0 }) {
  const names = Worst.slice(Down, Down + BelowMinimum).map((it) => it.Name);
  const title = h("b", {}, "Too few healthy instances: ");

  return names.length > 0 && notice("warning", title, links("services", names, BelowMinimum));
}

/** A link to the unhealthy rows of a list. @type {(section: string, ...children: Child[]) => HTMLElement} */
const unhealthy = (section, ...children) => h("a", { href: place(section, "", { unhealthy: 1 }) }, children);

/** @type {(section: string, names: string[], total: number) => Child} */
function links(section, names, total) {
  const named = names.slice(0, MOST_NAMED);

  return [
    named.map((name, at) => [at > 0 && ", ", h("a", { href: place(section, name) }, short(name))]),
    total > named.length && [" and ", unhealthy(section, `${digits(total - named.length)} more`)],
  ];
}

/** @type {(status: Api.ClusterStatus) => Child} */
function tiles(status) {
  const parts = {
    Leader: leader(status),
    Members: members(status),
    Services: serviceCounts(status),
    Security: security(status),
    "Last backup": backup(status),
  };

  return h(
    "dl",
    { class: "tiles" },
    Object.entries(parts).map(([name, content]) =>
      h("div", { class: "card" }, h("dt", {}, name), h("dd", {}, content || muted("Unknown"))),
    ),
  );
}

/** @type {(...children: Child[]) => HTMLElement} */
const detail = (...children) => h("div", { class: "muted" }, children);

/** @type {(status: Api.ClusterStatus) => Child} */
function leader({ Leader, FailureTolerance }) {
  if (!Leader) return [h("a", { href: place("cluster") }, badge("critical", "No leader")), detail("Changes will fail")];

  return [
    h("b", {}, Leader.Name ? links("nodes", [Leader.Name], 1) : Leader.Address),
    typeof FailureTolerance === "number" && detail(`Failure tolerance: ${FailureTolerance}`),
  ];
}

/** @type {(status: Api.ClusterStatus) => Child} */
function members(status) {
  const { Members, Findings } = status;
  if (!Members || Members.Alive + Members.Failed === 0) return null;

  const failed = Members.Listed.filter((it) => it.Status === "failed").map((it) => it.Name);
  const count = `${digits(Members.Alive)} alive`;
  // The machines of an autoscaling group fail without a finding.
  const isHarmless = !isUnseen(status, "findings") && !Findings.some((it) => OF_FAILURES.includes(it.Kind));
  const colour = isHarmless ? "" : "critical";
  return [
    h("b", {}, h("a", { href: place("cluster") }, count)),
    Members.Failed > 0 &&
      h(
        "div",
        {},
        unhealthy("cluster", badge(colour, `${digits(Members.Failed)} failed`)),
        links("nodes", failed, Members.Failed),
      ),
    Members.Versions.map((it) => detail(`${digits(it.Count)} × rutter ${short(it.Version ?? "0.1.0 or older")}`)),
  ];
}

/** @type {(status: Api.ClusterStatus) => Child} */
function serviceCounts(status) {
  const { Services } = status;
  if (!Services || (!Services.Total && isUnseen(status, "services"))) return null;

  return [
    h("b", {}, digits(Services.Total - Services.Down - Services.Degraded), " healthy "),
    Services.Down > 0 && unhealthy("services", badge("critical", `${digits(Services.Down)} down`)),
    Services.Degraded > 0 && unhealthy("services", badge("warning", `${digits(Services.Degraded)} degraded`)),
    detail(counted(Services.Instances, "instance")),
  ];
}

/** What is off has no colour, because an open cluster can be intended. @type {(status: Api.ClusterStatus) => Child} */
function security({ Security: { ACLs, AnonymousWrites, GossipEncrypted, NodeTLS, HTTPS } }) {
  const badges = [
    ACLs && badge(ACLs === "deny" ? "passing" : "", ACLs === "disabled" ? "ACLs off" : `ACLs ${ACLs} by default`),
    AnonymousWrites && ACLs !== "disabled" && h("a", { href: place("access") }, badge("warning", "Anyone can write")),
    GossipEncrypted === true && badge("passing", "Gossip encrypted"),
    GossipEncrypted === false && badge("", "Gossip not encrypted"),
    NodeTLS && badge(NodeTLS === "verified" ? "passing" : "", `Node TLS ${NodeTLS}`),
    HTTPS && badge(HTTPS === "required" ? "passing" : "", `HTTPS ${HTTPS}`),
  ];

  return badges.some(Boolean) && badges;
}

/** @type {(status: Api.ClusterStatus) => Child} */
function backup(status) {
  if (!status.LastBackup) return !isUnseen(status, "backup") && "None known";

  const { Time, AgeSeconds, Node, Scheduled } = status.LastBackup;
  return [
    h("b", { title: Time }, `${duration(AgeSeconds)} ago`),
    detail(Scheduled ? "Scheduled" : "Manual", Node && `, on ${short(Node)}`),
  ];
}

/** @type {(status: Api.ClusterStatus) => Child} */
function silenced({ Silenced }) {
  return Silenced > 0 && h("p", {}, h("a", { href: place("cluster") }, counted(Silenced, "silenced finding")));
}

/** @type {(status: Api.ClusterStatus) => Child} */
function unseen({ Unseen }) {
  const items = Unseen.map((it) => h("li", {}, `${capital(it.Part)}: `, withCode(it.Text)));

  return items.length > 0 && notice("", "This summary is incomplete.", h("ul", {}, items));
}
