// The names and ports under which clients reach a service.

import { read } from "./api.js";
import { copyable, grouped, h, muted, notice, short, table, update } from "./dom.js";

/** @typedef {import("./dom.js").Child} Child */

/** @type {Record<string, string>} */
const KINDS = {
  dns: "DNS",
  "service-port": "Service port",
  "virtual-ip": "Virtual IP",
  "virtual-host": "Virtual host",
  xds: "xDS",
};

const kindOf = (/** @type {Api.EntryPoint} */ entry) => KINDS[entry.Kind] ?? entry.Kind;

export class EntryPoints {
  /** One line with the first entry point of each kind. The service's summary has the DNS name already. */
  line = h("div");

  /** The table of all entry points. */
  panel = h("div");

  /** Undefined while they are unknown. @type {number | undefined} */
  count;

  /**
   * Reads them again. A failure is shown in the panel, so that the rest of the service's view keeps working.
   * @param {string} service
   * @param {AbortSignal} signal
   */
  async refresh(service, signal) {
    try {
      const { data } = await read("rutter/entry-points/", service, {}, signal);
      this.count = data.Rows.length;
      update(this.line, firstOfEachKind(data.Rows));
      update(this.panel, all(data));
    } catch (error) {
      if (signal.aborted) return;

      const cause = short(/** @type {Error} */ (error).message);
      this.count = undefined;
      update(this.line);
      update(this.panel, notice("warning", `The names and ports could not be read: ${cause}.`));
    }
  }
}

/** @type {(entries: Api.EntryPoint[]) => Child} */
function firstOfEachKind(entries) {
  const others = entries.filter((it) => it.Kind !== "dns");
  const items = [...grouped(others, kindOf)].map(([kind, [first]]) =>
    h("span", {}, h("b", {}, kind), " ", copyable("entry point", first.Address)),
  );

  return items.length > 0 && h("p", { class: "row" }, items);
}

/** @type {(entry: Api.EntryPoint) => [string, ...Child[]]} */
const cells = (entry) => [
  `${entry.Kind} ${entry.Address} ${entry.Note}`,
  kindOf(entry),
  copyable("entry point", entry.Address),
  entry.Ports.join(", "),
  short(entry.Note),
];

/** @type {(list: Api.EntryPointList) => Child} */
function all({ Rows, IsTruncated }) {
  if (!Rows.length) return h("p", {}, "No name or port to show.");

  const needsProxy = Rows.some((it) => it.Kind !== "dns" && it.Kind !== "xds");
  return [
    table(["Kind", "Name or address", "Ports", "Note"], Rows.map(cells), "entry-points"),
    IsTruncated && h("p", {}, "There are too many to show. The longest names or the highest ports are left out."),
    needsProxy &&
      h("p", {}, muted("Service ports, virtual IPs and virtual hosts work on the nodes whose sinks serve them.")),
  ];
}
