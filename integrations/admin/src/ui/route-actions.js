// What can be done to a route. Each effect comes from a dry run at the servers.
//
// Each request names the version of the route that the page has shown, so that it cannot undo another's change.

import { propose, sent, sentence } from "./actions.js";
import { Failure, place, read, remember, url } from "./api.js";
import { button, counted, digits, h, short, update } from "./dom.js";
import { afterTyping } from "./search.js";
import { byTag } from "./tags.js";

/** @typedef {import("./actions.js").Request} Request */
/** @typedef {import("./actions.js").Preview} Preview */
/** @typedef {(mode: { force: boolean, dryRun: boolean }) => Request} RequestOfMode */

/** What stands for all instances in the place of a tag. */
const ANY = "*";

/** The most consequences that a dialog lists, and the most tags that it offers. */
const MOST_CONSEQUENCES = 20;
const MOST_TAGS = 200;

/** The lengths of a watch that a switch offers. */
const WATCHES = ["2m", "5m", "15m"];

/** @type {(index: number, fields: () => object) => RequestOfMode} */
const setting =
  (index, fields) =>
  ({ force, dryRun }) => ({
    method: "PUT",
    target: url("rutter/routes", "", { cas: index }),
    json: { ...fields(), Force: force, DryRun: dryRun },
  });

/** @type {(outcome: Api.RouteOutcome) => Preview["effects"]} */
function effectsOf({ Effect: { Consequences, Omitted, LeftBehind }, Notes }) {
  const more = Consequences.length + Omitted - MOST_CONSEQUENCES;

  return [
    ...Consequences.slice(0, MOST_CONSEQUENCES).map(({ Kind, IsSideEffect, Text }) =>
      IsSideEffect || Kind === "down" ? h("b", { class: "harm" }, sentence(Text)) : sentence(Text),
    ),
    more > 0 && `There are ${digits(more)} more consequences.`,
    Consequences.length === 0 && "No name is served differently afterwards.",
    LeftBehind.length > 0 && `These routes still lead to the former tag: ${short(LeftBehind.join(", "))}.`,
    ...Notes.map(sentence),
  ];
}

/** A change that the servers refuse is tried with force too, which tells a harm from a mistake. @type {(request: RequestOfMode) => Promise<Preview>} */
async function dryRun(request) {
  const effects = async (/** @type {boolean} */ force) =>
    effectsOf(JSON.parse(await sent(request({ force, dryRun: true }))));

  try {
    return { effects: await effects(false) };
  } catch (error) {
    if (!(error instanceof Failure) || error.status !== 409) throw error;
    return { effects: await effects(true), objection: error.message };
  }
}

/**
 * @param {Omit<import("./actions.js").Plan, "requests" | "command" | "preview">} plan
 * @param {RequestOfMode} request
 * @param {string} verb The command of `rutter route` that does the same.
 * @param {() => { names: string[], flags?: (string | false)[] }} words
 */
function proposeForRoute(plan, request, verb, words) {
  const command = (/** @type {boolean} */ force) => {
    const { names, flags = [] } = words();
    const given = [...flags, force && "-force"].filter((flag) => flag !== false);

    // A name that begins with a dash would be taken for a flag.
    return [
      "route",
      verb,
      ...(names.some((name) => name.startsWith("-")) ? [...given, "--", ...names] : [...names, ...given]),
    ];
  };

  propose({
    ...plan,
    command,
    preview: () => dryRun(request),
    requests: (_, force) => [request({ force, dryRun: false })],
  });
}

/**
 * Fills a choice with the tags of a service and their healthy instances.
 * @type {(choice: HTMLSelectElement, service: string, present: string | null) => Promise<void>}
 */
async function offerTags(choice, service, present) {
  const { Rows, More } = (await read("rutter/instances", "", { service })).data;
  const members = byTag(Rows);

  // The route's own tag is offered even if no instance has it.
  const tags = [...new Set([present ?? "", "", ...[...members.keys()].sort()])].slice(0, MOST_TAGS);
  const option = (/** @type {string} */ tag) => {
    const all = members.get(tag) ?? [];
    const healthy = `${digits(all.filter((it) => !it.Withheld).length)} of ${counted(all.length, "instance")} healthy`;
    const label = `${tag ? short(tag) : "all tags"}: ${healthy}${More ? " among those listed" : ""}`;

    return h("option", { value: tag || ANY }, label, tag === present && " (now)");
  };
  choice.replaceChildren(...tags.map(option));
}

/** @type {(route: Api.Route) => void} */
function switchTo({ Route, Service, Tag, Protocol, ModifyIndex }) {
  const service = h("input", { value: Service, required: true });
  const tag = h("select", { autofocus: true }, h("option", { value: Tag || ANY }, Tag || "all tags"));
  const watch = h(
    "select",
    {},
    new Option("Do not watch", ""),
    WATCHES.map((time) => h("option", { value: time }, `Go back if it fails more often within ${time}`)),
  );
  const controls = h(
    "div",
    {},
    h("label", { class: "field" }, "Service", service),
    h("label", { class: "field" }, "Tag", tag),
    // Only requests are counted, so plain TCP cannot be watched.
    Protocol !== "tcp" && h("label", { class: "field" }, "Watch", watch),
  );

  const loadTags = async () => {
    const name = service.value.trim();
    const present = name === Service ? Tag.toLowerCase() : null;

    // The dry run reports why a service cannot be read.
    await offerTags(tag, name, present).catch(() => update(tag, h("option", { value: ANY }, "all tags")));
    controls.dispatchEvent(new Event("change"));
  };
  service.oninput = afterTyping(loadTags);
  // Leaving the field is no further change, and must not discard the dry run under the user's click.
  service.onchange = (event) => event.stopPropagation();

  proposeForRoute(
    { title: `Switch ${short(Route)}`, controls, effects: [], verb: "Switch" },
    setting(ModifyIndex, () => ({
      Route,
      Service: service.value.trim(),
      Tag: tag.value,
      Watch: watch.value || undefined,
    })),
    "set",
    () => ({
      names: [Route, service.value.trim()],
      flags: [`-tag=${tag.value}`, watch.value !== "" && `-watch=${watch.value}`],
    }),
  );
  void loadTags();
}

/** @type {(route: Api.Route, isPaused: boolean) => void} */
function setPause({ Route, ModifyIndex }, isPaused) {
  proposeForRoute(
    isPaused
      ? { title: `Pause ${short(Route)}`, effects: ["The route keeps its target."], verb: "Pause" }
      : { title: `End the pause of ${short(Route)}`, effects: [], verb: "End the pause" },
    setting(ModifyIndex, () => ({ Route, Paused: isPaused })),
    "pause",
    () => ({ names: [Route], flags: [!isPaused && "-undo"] }),
  );
}

/** @type {(route: Api.Route) => void} */
function remove({ Route, ModifyIndex }) {
  proposeForRoute(
    {
      title: `Remove ${short(Route)}`,
      effects: ["Its options are lost.", !Route.startsWith(":") && "The routes of paths below it stay."],
      verb: "Remove",
      done: () => void (location.hash = place("routes")),
    },
    ({ force, dryRun }) => ({
      method: "DELETE",
      target: url("rutter/routes", "", { route: Route, cas: ModifyIndex, force, "dry-run": dryRun }),
    }),
    "remove",
    () => ({ names: [Route] }),
  );
}

/** A path cannot end the pause of its site. @type {(route: Api.Route, isSitePaused: boolean) => import("./dom.js").Child} */
export const routeButtons = (route, isSitePaused) => [
  button("Switch…", () => switchTo(route), "primary"),
  route.Protocol !== "tcp" &&
    !isSitePaused &&
    button(route.Paused ? "End the pause…" : "Pause…", () => setPause(route, !route.Paused)),
  button("Remove…", () => remove(route), "danger"),
];

/** The form for a new route. What is typed stays in the address. @type {(parameters: URLSearchParams) => HTMLElement} */
export function creationForm(parameters) {
  const name = h("input", { value: parameters.get("name"), required: true, placeholder: "shop.example/api or :5432" });
  const service = h("input", { value: parameters.get("service"), required: true });
  const tag = h("input", { value: parameters.get("tag"), placeholder: "All instances" });
  const https = h("input", { type: "checkbox", checked: parameters.has("https") });

  const oninput = () =>
    remember({ name: name.value, service: service.value, tag: tag.value, https: https.checked ? "1" : "" });

  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const [Route, Service, Tag] = [name, service, tag].map((input) => input.value.trim());
    const showCreated = (/** @type {string} */ response) => {
      remember({ name: "", service: "", tag: "", https: "" });
      location.hash = place("routes", JSON.parse(response).After.Route);
    };

    // An omitted HTTPS is inherited from the site, which `false` would override.
    proposeForRoute(
      { title: `Create the route ${short(Route)}`, effects: [], verb: "Create", done: showCreated },
      setting(0, () => ({ Route, Service, Tag: Tag || undefined, HTTPS: https.checked || undefined })),
      "set",
      () => ({ names: [Route, Service], flags: [Tag !== "" && `-tag=${Tag}`, https.checked && "-https"] }),
    );
  };

  return h(
    "details",
    { class: "card", open: parameters.has("name") || parameters.has("service") },
    h("summary", {}, "New route"),
    h(
      "form",
      { class: "row fields", onsubmit, oninput },
      h("label", { class: "field" }, "Host, path or port", name),
      h("label", { class: "field" }, "Service", service),
      h("label", { class: "field" }, "Tag", tag),
      h("label", { class: "field" }, https, " HTTPS"),
      h("button", { class: "primary" }, "Create…"),
    ),
  );
}
