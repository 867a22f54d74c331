// Requests to the agent that served the page, and the addresses within the page.

/**
 * A part of the page. `update` is called again and again, and may wait for a change unless `isFirst`, which is also true
 * after an error. Without it, nothing is live.
 * @typedef {object} View
 * @property {string} title
 * @property {import("./dom.js").Child} content
 * @property {(isFirst: boolean, signal: AbortSignal) => Promise<void>} [update]
 * @property {number} [pause] The milliseconds between two updates; 1,000 by default.
 */

/** @typedef {Record<string, string | string[] | number | boolean | null | undefined>} Parameters */

/** How long a request waits for a change, and how much longer for its response. */
export const WAIT = "15s";
const TIME_LIMIT_MS = 40_000;

/** A response with an error status; the status is 0 if there was no response. */
export class Failure extends Error {
  constructor(/** @type {number} */ status, /** @type {string} */ text) {
    super(text);
    this.status = status;
    // Whether a write may have been applied. Consul's API has no status for that, so the agent says it in the text.
    this.isOutcomeUnknown = status === 0 || status === 502 || status === 504 || /unknown/i.test(text);
  }
}

/** @type {Map<string, string | null>} */
const unsaved = new Map();

/** What lasts until the tab is closed. If the browser stores nothing, it lasts until a reload. */
export const tab = {
  /** @type {(name: string) => string | null} */
  get(name) {
    try {
      return unsaved.has(name) ? (unsaved.get(name) ?? null) : sessionStorage.getItem(name);
    } catch {
      return null;
    }
  },
  /** @type {(name: string, value: string | null) => void} */
  set(name, value) {
    unsaved.delete(name);
    try {
      sessionStorage.removeItem(name);
      if (value !== null) sessionStorage.setItem(name, value);
    } catch {
      unsaved.set(name, value);
    }
  },
  /** @type {() => string[]} */
  names() {
    try {
      return [...unsaved.keys(), ...Object.keys(sessionStorage)];
    } catch {
      return [...unsaved.keys()];
    }
  },
};

/** The beginning of the names under which the tab keeps drafts. */
const DRAFT = "draft:";

/**
 * The drafts of an earlier token, which are in no storage. A view asks for its draft only after it has read the draft's
 * object, so a renewed token continues the edit, and any other sees nothing.
 * @type {Map<string, string | null>}
 */
const suspended = new Map();

/** The drafts that this page has made or shown. @type {Set<string>} */
const touched = new Set();
addEventListener("beforeunload", (event) => void (touched.size && event.preventDefault()));

/** Edits that are not saved. They survive Back and a reload. */
export const drafts = {
  /** @type {(name: string) => string} */
  slot: (name) => `${DRAFT}${datacenter()}:${name}`,
  /** @type {(slot: string) => any} */
  get: (slot) => JSON.parse(suspended.get(slot) ?? tab.get(slot) ?? "null"),
  /** @type {(slot: string, draft: object | null) => void} */
  set(slot, draft) {
    suspended.delete(slot);
    touched[draft ? "add" : "delete"](slot);
    tab.set(slot, draft && JSON.stringify(draft));
  },
};

/**
 * Uses another token, or none, for all requests of this tab. All that the earlier token has read leaves the page.
 * @type {(secret: string | null) => void}
 */
export function setToken(secret) {
  for (const slot of tab.names().filter((name) => name.startsWith(DRAFT))) {
    suspended.set(slot, tab.get(slot));
    tab.set(slot, null);
  }
  if (!secret) {
    suspended.clear();
    touched.clear();
  }

  tab.set("token", secret);
  dispatchEvent(new Event("rutter:token"));
}

/** What the last read has said about the cluster. */
export const contact = { hasLeader: true, ageSeconds: 0 };

/**
 * For each endpoint that the view has read, why its last response may be incomplete.
 * @type {Map<string, string | null>}
 */
export const hidden = new Map();

/** The datacenter in the address; empty for that of the agent. */
export const datacenter = () => new URLSearchParams(location.hash.split("?")[1]).get("dc") ?? "";

/** @type {(parameters: Parameters) => string} */
function query(parameters) {
  /** @type {Parameters} */
  const all = { dc: datacenter() || null, ...parameters };
  const given = Object.entries(all).filter(([, value]) => value !== undefined && value !== null && value !== false);
  const pairs = given.flatMap(([name, value]) =>
    value === true ? name : [value].flat().map((it) => `${name}=${encodeURIComponent(String(it))}`),
  );
  return pairs.length ? `?${pairs.join("&")}` : "";
}

/** @type {(section: string, name?: string, parameters?: Parameters) => string} */
export const place = (section, name = "", parameters = {}) =>
  `#/${section}${name && "/"}${encodeURIComponent(name).replaceAll("%2F", "/")}${query(parameters)}`;

/**
 * Keeps settings of a view in the address, for reloads, links and the back button. Empty ones are removed.
 * @type {(settings: Record<string, string>) => void}
 */
export function remember(settings) {
  const [path, given] = location.hash.split("?");
  const parameters = new URLSearchParams(given);
  for (const [name, value] of Object.entries(settings)) {
    if (value) parameters.set(name, value);
    else parameters.delete(name);
  }
  history.replaceState(history.state, "", `${path || "#/"}${parameters.size ? "?" : ""}${parameters}`);
}

/** The URL of the agent as the browser sees it. A proxy may have put a prefix before the path at which the agent has the page. */
function rootOfAgent() {
  const atAgent = decodeURIComponent(document.documentElement.dataset.path ?? "");
  const inBrowser = new URL(".", location.href).pathname;

  return location.origin + (inBrowser.endsWith(atAgent) ? inBrowser.slice(0, -atAgent.length) : "");
}

export const ROOT = rootOfAgent();

/** Makes the page read its view anew. */
export const changed = () => void dispatchEvent(new Event("rutter:changed"));

/**
 * The URL of an endpoint. The slashes of the name are escaped too, so that nothing changes its `//` or `/../`.
 * @type {(path: string, name?: string, parameters?: Parameters) => string}
 */
export const url = (path, name = "", parameters = {}) => `/v1/${path}${encodeURIComponent(name)}${query(parameters)}`;

/** @type {() => RequestInit} */
function withToken() {
  const token = tab.get("token");
  return { cache: "no-store", headers: { "X-Rutter-Hidden": "report", ...(token ? { "X-Consul-Token": token } : {}) } };
}

/**
 * The updates of a followed overview, one for each line. They end with any error, and after a long silence.
 * @type {(target: string, signal: AbortSignal) => AsyncGenerator<Api.Overview, void>}
 */
export async function* lines(target, signal) {
  const silence = new AbortController();
  let timer = setTimeout(() => silence.abort(), TIME_LIMIT_MS);
  try {
    const response = await fetch(ROOT + target, { ...withToken(), signal: AbortSignal.any([signal, silence.signal]) });
    const reader = response.ok && response.body?.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let piece; reader && !(piece = await reader.read()).done;) {
      clearTimeout(timer);
      timer = setTimeout(() => silence.abort(), TIME_LIMIT_MS);
      const whole = (rest + piece.value).split("\n");
      rest = whole.pop() ?? "";
      for (const line of whole) yield JSON.parse(line);
    }
  } catch {
    // The next ordinary request finds the cause.
  } finally {
    clearTimeout(timer);
    silence.abort();
  }
}

/**
 * Sends a request. Throws a `Failure` unless the status is 200, or 404 for a read.
 * @type {(method: string, target: string, body?: BodyInit, signal?: AbortSignal) => Promise<{ text: string, headers: Headers }>}
 */
export async function send(method, target, body, signal) {
  const limit = AbortSignal.timeout(TIME_LIMIT_MS);
  let response, text;
  try {
    response = await fetch(ROOT + target, {
      ...withToken(),
      method,
      body,
      signal: signal ? AbortSignal.any([signal, limit]) : limit,
    });
    text = await response.text();
  } catch {
    throw new Failure(0, "The agent does not respond");
  }
  const { ok, status, headers } = response;
  if (status === 404 && method === "GET") return { text: "null", headers };
  if (!ok)
    throw new Failure(
      status,
      headers.get("X-Rutter-Reason") ?? (text || `The agent rejects the request with status ${status}`),
    );
  return { text, headers };
}

/**
 * Reads what the agent has, also without a leader. The result is `null` if there is no such thing.
 * @type {<P extends keyof Api.Reads>(path: P, name: string, parameters: Parameters, signal?: AbortSignal) => Promise<{ data: Api.Reads[P], text: string, index: number }>}
 */
export async function read(path, name, parameters, signal) {
  const { text, headers } = await send("GET", url(path, name, { stale: true, ...parameters }), undefined, signal);
  hidden.set(path, headers.get("X-Rutter-Hidden"));
  if (headers.has("X-Consul-KnownLeader")) {
    contact.hasLeader = headers.get("X-Consul-KnownLeader") === "true";
    contact.ageSeconds = Number(headers.get("X-Rutter-Age"));
  }
  return { data: JSON.parse(text), text, index: Number(headers.get("X-Consul-Index")) };
}

/**
 * The update of a view that shows one read, as a blocking query.
 * @type {<P extends keyof Api.Reads>(path: P, name: string, parameters: Parameters, show: (data: Api.Reads[P], signal: AbortSignal) => void | Promise<void>) => NonNullable<View["update"]>}
 */
export function following(path, name, parameters, show) {
  let index = 0;
  return async (isFirst, signal) => {
    const found = await read(path, name, isFirst ? parameters : { ...parameters, index, wait: WAIT }, signal);
    index = found.index;
    await show(found.data, signal);
  };
}
