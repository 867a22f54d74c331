// Shows the view that the address names, keeps it up to date, and says when it is not.
//
// A page has one request waiting for changes, and none while its tab is hidden.

import { enterToken } from "./actions.js";
import { Failure, contact, datacenter, hidden, place, read, tab } from "./api.js";
import { button, capital, duration, h, notice, short, update } from "./dom.js";
import { nodes, services } from "./lists.js";
import { status } from "./status.js";

/** @typedef {import("./api.js").View} View */

const SECTIONS = [
  "status",
  "services",
  "routes",
  "nodes",
  "keys",
  "sessions",
  "access",
  "history",
  "doctor",
  "cluster",
];

/** The module with most views. It is loaded after the first view, which it would delay. */
const VIEWS = "./views.js";

/** Many clusters have no routes, so their views are loaded on request. */
const moduleOf = (/** @type {string} */ section) => (section === "routes" ? "./route-views.js" : VIEWS);

/** @type {Record<string, typeof import("./views.js") | undefined>} */
const modules = {};

const load = async (/** @type {string} */ path) => (modules[path] ??= await import(path).catch(() => undefined));

const find = (/** @type {string} */ selector) => /** @type {HTMLElement} */ (document.querySelector(selector));
const choice = /** @type {HTMLSelectElement} */ (find("#datacenter"));

/** @type {View} */
let view;
let running = new AbortController();

/** When the view was last updated; 0 if it never was. */
let updatedAt = 0;

/** The section and the name in the address. Consul's page has `DATACENTER/services/NAME/TAB` and `DATACENTER/kv/KEY/edit`. */
function located() {
  const decoded = (/** @type {string} */ part) => {
    try {
      return decodeURIComponent(part);
    } catch {
      return part;
    }
  };
  const [first, ...rest] = location.hash.slice(2).split("?")[0].split("/").map(decoded);
  if (SECTIONS.includes(first)) return [first, rest.join("/")];
  if (rest[0] === "acls") return ["access", rest.slice(1).join("/")];
  if (rest[0] === "kv")
    return [
      "keys",
      rest
        .slice(1)
        .join("/")
        .replace(/\/edit$/, ""),
    ];
  return rest[0] === "services" || rest[0] === "nodes" ? [rest[0], rest[1] ?? ""] : ["status", ""];
}

/** @type {(section: string, name: string) => View | undefined} */
function viewOf(section, name) {
  const parameters = new URLSearchParams(location.hash.split("?")[1]);
  if (section === "status") return status(parameters);
  if (!name && section === "services") return services(parameters);
  if (!name && section === "nodes") return nodes(parameters);
  return modules[moduleOf(section)]?.SECTIONS[section](name, parameters);
}

/** What is shown until the module of a section is loaded. @type {(section: string) => View} */
function loading(section) {
  const content = h("div");
  /** @type {View["update"]} */
  const fetchModule = async (_, signal) => {
    // A browser does not try again to load a module.
    if (!(await load(moduleOf(section))))
      update(
        content,
        notice(
          "critical",
          "This part of the page could not be loaded. ",
          button("Reload", () => location.reload()),
        ),
      );
    else if (!signal.aborted) show();
  };
  return { title: "Loading", content, update: fetchModule, pause: Infinity };
}

/** Where the page was scrolled to when the user left this address; `null` once it is there again. @type {number | null} */
let formerScroll = null;

function keepScroll() {
  if (formerScroll === null) history.replaceState({ scroll: scrollY }, "");
}

/** The browser would restore the place before the view has its rows. */
function restoreScroll() {
  if (formerScroll) scrollTo(0, formerScroll);
  formerScroll = null;
}

function navigate() {
  for (const dialog of document.querySelectorAll("dialog")) dialog.remove();
  show();
}

/** Shows the view of the address. A dialog stays, because the user may have opened it while the view was loading. */
function show() {
  formerScroll = history.state?.scroll ?? 0;

  const [section, name] = located();
  view = viewOf(section, name) ?? loading(section);
  document.title = `${short(view.title)} · rutter`;
  const link = (/** @type {string} */ it) =>
    h("a", { href: place(it), "aria-current": it === section && "page" }, capital(it));
  update(find("nav"), SECTIONS.map(link));
  find("#view").replaceChildren(h("div", {}, view.content));
  choice.value = datacenter();
  updatedAt = 0;
  hidden.clear();
  report();
  restart();
}

/** Reads the view anew. What was typed into it stays. */
function restart() {
  running.abort();
  running = new AbortController();
  update(find("#token"), tab.get("token") ? "Change token" : "Token");
  if (!document.hidden) void follow(running.signal);
}

/** @type {(signal: AbortSignal) => Promise<void>} */
async function follow(signal) {
  let isFirst = true;
  while (!signal.aborted) {
    let failure;
    try {
      await view.update?.(isFirst, signal);
    } catch (error) {
      failure = error instanceof Failure ? error : new Failure(-1, String(error));
    }
    if (signal.aborted) return;
    if (!failure) {
      updatedAt = Date.now();
      restoreScroll();
    }
    report(failure);
    if (!failure && !choice.options.length) await listDatacenters(signal);
    if (!modules[VIEWS]) requestAnimationFrame(() => setTimeout(() => load(VIEWS)));
    isFirst = Boolean(failure);
    // A request that the agent rejects is rejected again, until the token or its rights change.
    const pause = failure ? (failure.status >= 400 && failure.status < 500 ? 5000 : 1000) : (view.pause ?? 1000);
    if (pause === Infinity) return;
    if (pause) await new Promise((resolve) => setTimeout(resolve, pause));
  }
}

/** @type {(failure?: Failure) => void} */
function report(failure) {
  const kept =
    updatedAt && failure
      ? ` What you see is from ${new Date(updatedAt).toLocaleTimeString()}; nothing that you typed is lost.`
      : "";
  let message;
  if (failure?.status === 403) {
    const what = tab.get("token") ? "The token is not accepted for this" : "This needs a token";
    message = notice("critical", `${what}: ${short(failure.message)}.${kept} `, button("Enter a token", enterToken));
  } else if (failure) {
    message = notice("critical", `${short(failure.message)}.${kept} The page keeps trying.`);
  } else if (updatedAt && !contact.hasLeader) {
    message = notice(
      "warning",
      `There is no leader. This is the last known state, ${duration(contact.ageSeconds)} old, and changes will fail.`,
    );
  }
  document.body.classList.toggle("is-old", Boolean(message && updatedAt));
  update(find("#state"), message);
  const incomplete = [...hidden.values()].find(Boolean);
  const login = !tab.get("token") && button("Enter a token", enterToken);
  update(find("#incomplete"), incomplete && notice("", `${incomplete}. `, login));
}

/** @type {(signal: AbortSignal) => Promise<void>} */
async function listDatacenters(signal) {
  const names = await read("catalog/datacenters", "", { dc: null }, signal).then(
    (found) => found.data,
    () => null,
  );
  // The agent's own is the first.
  update(
    choice,
    (names ?? [""]).map((/** @type {string} */ name, /** @type {number} */ at) =>
      h("option", { value: at ? name : "" }, name),
    ),
  );
  if (signal.aborted) return update(choice);
  choice.options[0].value = "";
  choice.value = datacenter();
  choice.hidden = choice.options.length < 2;
  update(find("#site"), choice.hidden && names && `Datacenter ${short(names[0])}`);
}

/** @type {(chosen?: string) => void} */
function applyTheme(chosen) {
  let theme = chosen ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light");
  try {
    if (chosen) localStorage.setItem("theme", chosen);
    theme = localStorage.getItem("theme") ?? theme;
  } catch {
    // The browser stores nothing.
  }
  document.documentElement.dataset.theme = theme;
  update(find("#theme"), theme === "dark" ? "Light" : "Dark");
}

for (const name of ["hashchange", "rutter:token"])
  addEventListener(name, () => {
    navigate();
    find("main").focus({ preventScroll: true });
  });
history.scrollRestoration = "manual";
for (const name of ["scrollend", "click"]) addEventListener(name, keepScroll, { capture: true });
addEventListener("keydown", (event) => {
  const isTyping =
    event.target instanceof Element && event.target.matches("input:not([type=checkbox]), textarea, select");
  if (event.key !== "/" || isTyping || event.ctrlKey || event.metaKey || document.querySelector("dialog")) return;
  event.preventDefault();
  const search = () =>
    [...document.querySelectorAll("input")].find((it) => it.type === "search" && it.checkVisibility());
  if (!search()) {
    history.pushState(null, "", place("services"));
    navigate();
  }
  search()?.focus();
});
addEventListener("rutter:changed", restart);
document.addEventListener("visibilitychange", restart);
matchMedia("(prefers-color-scheme: dark)").onchange = () => applyTheme();
find("#theme").onclick = () => applyTheme(document.documentElement.dataset.theme === "dark" ? "light" : "dark");
find("#token").onclick = enterToken;
find("#skip").onclick = () => find("main").focus();
choice.onchange = () => void (location.hash = place(located()[0], "", { dc: choice.value || null }));
applyTheme();
navigate();
