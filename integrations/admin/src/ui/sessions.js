// The sessions of the datacenter, or of a node.

import { propose } from "./actions.js";
import { datacenter, following, place, send, url } from "./api.js";
import { button, copyable, counted, h, short, table } from "./dom.js";
import { searchable } from "./search.js";

/** The most keys that a dialog names. */
const MOST_NAMED = 20;

/** Names the keys that a session has locked. @type {(id: string) => Promise<string>} */
async function lockedKeys(id) {
  try {
    /** @type {string[]} */
    const keys = JSON.parse((await send("GET", url("rutter/session-keys/", id))).text);
    if (keys.length === 0) return "It has locked no key that you may read.";

    const named = keys
      .slice(0, MOST_NAMED)
      .map((key) => short(key))
      .join(", ");
    return `It has locked ${named}${keys.length > MOST_NAMED ? " and more" : ""}.`;
  } catch {
    return "The keys that it has locked cannot be read now.";
  }
}

/** @type {(session: Api.Session) => Promise<void>} */
async function destroy(session) {
  // The endpoint knows only the agent's own datacenter.
  const keys = !datacenter() && (await lockedKeys(session.ID));

  propose({
    title: `Destroy session ${short(session.Name || session.ID)}`,
    effects: [
      keys,
      session.Behavior === "delete"
        ? "All keys that it has locked are deleted."
        : "All locks that it holds are released.",
      session.LockDelay > 0 && `Nobody can acquire them for ${counted(session.LockDelay / 1e9, "second")}.`,
      "The program that uses it loses its locks, and must create another session.",
    ],
    writes: ["session", session.Node],
    verb: "Destroy",
    requests: () => [{ method: "PUT", target: url("session/destroy/", session.ID) }],
  });
}

/** @type {(it: Api.Session) => [string, ...import("./dom.js").Children]} */
const cells = (it) => [
  it.ID,
  [short(it.Name), h("div", { class: "muted" }, copyable("session's ID", it.ID))],
  h("a", { href: place("nodes", it.Node) }, short(it.Node)),
  it.TTL || "none",
  it.Behavior,
  short([...(it.NodeChecks ?? []), ...(it.ServiceChecks ?? []).map((check) => check.ID)].join(", ")),
];

/** @type {(parameters: URLSearchParams | null, canChange: boolean) => ReturnType<typeof searchable<Api.Session>>} */
export const sessionList = (parameters, canChange) =>
  searchable(
    {
      word: "session",
      text: (/** @type {Api.Session} */ it) => `${it.ID} ${it.Name} ${it.Node}`.toLowerCase(),
      render: (rows) =>
        rows.length > 0 &&
        table(
          ["Session", "Node", "TTL", "At its end", "Checks", "Action"],
          rows.map((it) => [...cells(it), canChange && button("Destroy…", () => destroy(it), "danger")]),
          "wide-first",
        ),
    },
    parameters,
  );

/** @type {(parameters: URLSearchParams) => import("./api.js").View} */
export function sessions(parameters) {
  const list = sessionList(parameters, true);
  return {
    title: "Sessions",
    content: [h("h1", {}, "Sessions"), list.element],
    update: following("session/list", "", {}, list.set),
  };
}
