// The table of the instances of a service or a node, with search, filter and sorting. One row at a time shows its details.
//
// All rows have the same height, so of a long table only those near the screen are made.

import { place, remember } from "./api.js";
import { details, endpoint, readDetails, source } from "./details.js";
import { STATUSES, badge, capital, copier, counted, digits, grouped, h, muted, notice, short, update } from "./dom.js";
import { searchBox, wordsOf } from "./search.js";
import { selects } from "./tags.js";

/** @typedef {import("./dom.js").Child} Child */

/** A table with at most so many rows is made whole, so that the browser finds and prints all of it. */
const WHOLE = 100;

/** The rows that are made beyond each edge of the screen, and the number by which they are replaced. */
const MARGIN = 10;
const STEP = 3;

/** The most tags and pairs of metadata in a row. */
const MOST_LABELS = 8;

/** With at most so many instances, the first withheld one shows its details unless another was chosen. */
const FEW = 5;

const health = (/** @type {Ui.Row} */ row) => (row.Checks[2] ? 2 : Math.sign(row.Checks[1]));
const keyOf = (/** @type {Ui.Row} */ row) => JSON.stringify([row.Node, row.ID, ...(row.Causes ? ["unsynced"] : [])]);
const labelsOf = (/** @type {Ui.Row} */ row) => [
  ...row.Tags,
  ...Object.entries(row.Meta).map(([key, value]) => `${key}=${value}`),
];

/** A text by which `web-2` sorts before `web-10`. */
const natural = (/** @type {string} */ text) =>
  text.toLowerCase().replace(/\d+/g, (number) => number.padStart(12, "0"));

/** @type {Record<string, (row: Ui.Row) => boolean>} */
const FILTERS = {
  all: () => true,
  withheld: (row) => Boolean(row.Withheld),
  served: (row) => !row.Withheld,
  ...Object.fromEntries(
    STATUSES.map((status, level) => [status, (/** @type {Ui.Row} */ row) => health(row) === level]),
  ),
};

/** What each column is sorted by. @type {Record<string, (row: Ui.Row) => string>} */
const ORDERS = {
  status: (row) => `${row.Withheld ? 0 : 1}${2 - health(row)}`,
  instance: () => "",
  node: (row) => natural(row.Node),
  service: (row) => natural(row.Service),
  address: (row) => natural(endpoint(row)),
  checks: (row) => `${2 - health(row)}`,
  source: (row) => natural(source(row)),
};

/**
 * Whether a withheld row has the cause that the view of its node shows above the table.
 * @type {(row: Ui.Row, isOnNode: boolean) => boolean}
 */
const isOfNode = (row, isOnNode) => isOnNode && /^node_(check|maintenance)/.test(row.Withheld?.Name ?? "");

/** @type {(row: Ui.Row, isOnNode: boolean) => string} */
function causeOf(row, isOnNode) {
  const { Withheld } = row;
  if (!Withheld) return "";
  if (isOfNode(row, isOnNode)) return "its node, see above";
  // The output of a node's check would be repeated for each of its instances.
  if (Withheld.Name.startsWith("node_check")) return short(Withheld.Text);

  // Nomad's ids of checks are so long that they would push the output out of the cell.
  const cause = Withheld.Text.replace(/"([^"]{20})[^"]{12,}"/, '"$1…"');
  return short([cause, Withheld.Output?.trim().split("\n")[0]].filter(Boolean).join(": "));
}

export class InstanceTable {
  /** The explanation, with the instances as `Rows`. @type {Ui.Why | undefined} */
  why;
  /** All rows in their order. @type {Ui.Row[]} */
  sorted = [];
  /** The rows that match the search and the filter. @type {Ui.Row[]} */
  matching = [];
  /** The details of the open row, or the error of their request. @type {Ui.OpenRow | Error | undefined} */
  opened;
  /** One route for each tag to which routes lead. @type {Api.Route[]} */
  routes = [];
  /** For the key of each ejected instance, a route that avoids it. @type {Map<string, string>} */
  ejections = new Map();
  /** The heights of a row and of the details, as last measured. */
  heights = { row: 32, details: 0 };
  /** The rows that are made. */
  range = "";
  signal = AbortSignal.abort();
  /** @type {import("./api.js").Parameters} */
  options = {};
  head = h("tr");
  body = h("tbody");
  count = muted();
  table = h("table", { class: "instances", hidden: true }, h("thead", {}, this.head), this.body);

  /** @param {"service" | "node"} kind @param {URLSearchParams} parameters */
  constructor(kind, parameters) {
    this.other = kind === "node" ? "service" : "node";
    this.canChange = !parameters.has("at");
    /** The key of the open row; `null` until it is chosen. */
    this.open = parameters.get("open");
    const sort = parameters.get("sort") ?? "";
    const status = parameters.get("status") ?? "";
    this.sort = Object.hasOwn(ORDERS, sort.replace(/^-/, "")) ? sort : "status";
    this.search = searchBox("instance", "name, address, tag or key=value", parameters.get("q"));
    this.filter = h(
      "select",
      { "aria-label": "Status" },
      Object.keys(FILTERS).map((name) => h("option", { value: name, selected: name === status }, capital(name))),
    );
    this.search.onkeydown = (event) =>
      void (event.key === "Enter" && this.matching.length && this.choose(keyOf(this.matching[0])));
    this.element = h(
      "div",
      {},
      h("div", { class: "row", oninput: () => this.narrow() }, this.search, this.filter, this.count),
      this.table,
    );
  }

  /**
   * Shows new rows, and reads the details of the open one.
   * @type {(why: Ui.Why, options: import("./api.js").Parameters, signal: AbortSignal) => Promise<void>}
   */
  async set(why, options, signal) {
    if (signal !== this.signal)
      for (const name of ["scroll", "resize"])
        addEventListener(name, () => this.draw(name === "resize"), { signal, passive: true });
    this.why = why;
    this.options = options;
    this.signal = signal;
    for (const option of this.filter.options)
      update(option, `${capital(option.value)} (${digits(why.Rows.filter(FILTERS[option.value]).length)})`);
    this.order();
    const [first] = this.sorted;
    if (this.open === null && first)
      this.open =
        why.Rows.length <= FEW && first.Withheld && !isOfNode(first, this.other === "service") ? keyOf(first) : "";
    this.select();
    await this.readOpen();
  }

  /** @type {(routes: Api.Route[], traffic: Api.RouteTraffic[]) => void} */
  setRoutes(routes, traffic) {
    const avoided = traffic.flatMap(({ Route, Instances }) =>
      Instances.filter((it) => it.Ejection).map((it) => ({ ...it, Route })),
    );
    this.ejections = new Map(avoided.map((it) => [JSON.stringify([it.Node, it.ID]), it.Route]));
    this.routes = [...grouped(routes, (route) => route.Tag).values()].map(([first]) => first);
    this.draw(true);
  }

  order() {
    if (!this.why) return;
    const by = ORDERS[this.sort.replace(/^-/, "")];
    const sign = this.sort.startsWith("-") ? -1 : 1;
    /** @type {[string, Ui.Row][]} */
    const keyed = this.why.Rows.map((row) => [`${by(row)}\0${(row.name ??= natural(`${row.ID}\0${row.Node}`))}`, row]);
    this.sorted = keyed.sort(([one], [other]) => (one < other ? -sign : one > other ? sign : 0)).map(([, row]) => row);
  }

  select() {
    if (!this.why) return;
    const words = wordsOf(this.search.value);
    const all = this.sorted;
    const text = (/** @type {Ui.Row} */ row) =>
      (row.text ??= [
        row.ID,
        this.other === "node" ? row.Node : row.Service,
        endpoint(row),
        source(row),
        row.Withheld?.Text,
        row.Withheld?.Output,
        ...labelsOf(row),
      ]
        .join("\n")
        .toLowerCase());
    const found = (this.matching = all
      .filter(FILTERS[this.filter.value])
      .filter((row) => words.every((word) => text(row).includes(word))));
    update(
      this.count,
      found.length < all.length && `${digits(found.length)} of `,
      counted(all.length, "instance"),
      this.why.More > 0 && `; ${digits(this.why.More)} more are not listed`,
    );
    this.table.hidden = !found.length;
    this.table.ariaRowCount = String(found.length + 1);
    update(
      this.head,
      ["status", "instance", this.other, "address", "checks", "source"].map((name) => this.heading(name)),
      h(
        "th",
        { scope: "col", class: "labels" },
        all.some(FILTERS.withheld) ? "Cause, tags and metadata" : "Tags and metadata",
      ),
    );
    this.openAt = this.open ? found.findIndex((row) => keyOf(row) === this.open) : -1;
    this.draw(true);
  }

  narrow() {
    remember({ q: this.search.value, status: this.filter.value === "all" ? "" : this.filter.value });
    this.select();
  }

  heading(/** @type {string} */ name) {
    const onclick = () => {
      this.sort = this.sort === name ? `-${name}` : name;
      remember({ sort: this.sort === "status" ? "" : this.sort });
      this.order();
      this.select();
    };
    const direction = this.sort === name ? "ascending" : this.sort === `-${name}` && "descending";
    return h(
      "th",
      { scope: "col", class: name, "aria-sort": direction },
      h("button", { type: "button", onclick }, capital(name)),
    );
  }

  /** Opens the row with this key; none if it is empty. */
  choose(/** @type {string} */ key) {
    this.open = key;
    this.opened = undefined;
    remember({ open: key });
    this.select();
    void this.readOpen();
  }

  async readOpen() {
    const { open, signal } = this;
    const row = open && this.sorted.find((it) => keyOf(it) === open);
    if (!row) return;
    const request = (this.request = readDetails(row, this.options, signal).catch((error) => error));
    const opened = await request;
    if (request !== this.request || open !== this.open || signal.aborted) return;
    this.opened = opened;
    this.draw(true);
  }

  /** Makes the rows near the screen; unless `isChanged`, only if they are others. */
  draw(/** @type {boolean} */ isChanged) {
    const { matching: rows, openAt = -1, heights } = this;
    const offset = (/** @type {number} */ at) => at * heights.row + (openAt >= 0 && at > openAt ? heights.details : 0);
    let first = 0;
    let end = rows.length;
    if (rows.length > WHOLE) {
      const top = -this.body.getBoundingClientRect().top;
      const visible = Math.floor(
        (openAt >= 0 && top > offset(openAt) ? Math.max(offset(openAt), top - heights.details) : top) / heights.row,
      );
      const count = Math.ceil(innerHeight / heights.row) + 2 * MARGIN + STEP;
      first = Math.max(0, Math.min(visible - (visible % STEP) - MARGIN, rows.length - count));
      end = Math.min(rows.length, first + count);
    }
    if (!isChanged && this.range === `${first}-${end}`) return;
    this.range = `${first}-${end}`;
    /** @type {(key: string, height: number) => Child} */
    const gap = (key, height) =>
      height > 0 && h("tr", { key, class: "gap", "aria-hidden": "true" }, h("td", { height: Math.round(height) }));
    // Scrolling makes only the rows that are new.
    const kept = grouped(isChanged ? [] : this.body.rows, (it) => it.dataset.place);
    const made = rows.slice(first, end).map((row, at) => kept.get(String(first + at)) ?? this.row(row, first + at));
    update(this.body, gap("above", offset(first)), made, gap("below", offset(rows.length) - offset(end)));
    if (!isChanged && openAt < 0) return;
    const measured = (/** @type {string} */ selector) =>
      this.body.querySelector(selector)?.getBoundingClientRect().height;
    this.heights = { row: measured(".instance") || heights.row, details: measured(".details") || heights.details };
  }

  /** @type {(row: Ui.Row, at: number) => Child} */
  row(row, at) {
    const key = keyOf(row);
    const isOpen = at === this.openAt;
    const isOnNode = this.other === "service";
    const other = isOnNode ? row.Service : row.Node;
    const address = endpoint(row);
    const cause = causeOf(row, isOnNode);
    const ejectedFrom = this.ejections.get(key);
    const isUnrouted = this.routes.length > 0 && !this.routes.some((route) => selects(route, row));
    const checks = row.Checks[0] + row.Checks[1] + row.Checks[2];
    const onclick = (/** @type {Event} */ event) => {
      const target = /** @type {Element} */ (event.target);
      // A click that ends the selection of a text opens nothing.
      if (target.closest("button") || (!target.closest("a") && !String(getSelection()))) this.choose(isOpen ? "" : key);
    };
    /** @type {(name: string, title: string, ...children: Child[]) => HTMLElement} */
    const cell = (name, title, ...children) => h("td", { class: name, title }, children);
    const labels = labelsOf(row).slice(0, MOST_LABELS).map(short);
    return [
      h(
        "tr",
        { key, class: `instance${isOpen ? " is-open" : ""}`, "data-place": at, "aria-rowindex": at + 2, onclick },
        cell(
          "status",
          "",
          row.Withheld
            ? badge("critical", "withheld")
            : ejectedFrom
              ? badge("warning", "ejected")
              : badge("passing", "served"),
        ),
        cell("name", short(row.ID), h("button", { type: "button", "aria-expanded": String(isOpen) }, short(row.ID))),
        cell(this.other, short(other), h("a", { href: place(`${this.other}s`, other) }, short(other))),
        cell("address", short(address), address && [copier("address", address), h("code", {}, short(address))]),
        cell(
          "checks",
          STATUSES.map((status, level) => `${row.Checks[level]} ${status}`).join(", "),
          checks
            ? badge(
                STATUSES[health(row)],
                health(row) ? `${row.Checks[health(row)]} ${STATUSES[health(row)]}` : `${checks} passing`,
              )
            : muted("none"),
        ),
        cell("source", short(row.Owner), short(source(row))),
        cell(
          "labels",
          [cause, ...labels].join("\n").trim(),
          cause && h("span", { class: "cause" }, cause),
          ejectedFrom &&
            h("a", { class: "cause", href: place("routes", ejectedFrom) }, `ejected from ${short(ejectedFrom)}`),
          isUnrouted && badge("warning", "no route leads here"),
          labels.map((text, nth) => h("span", { class: nth < row.Tags.length ? "chip" : "pair" }, text)),
        ),
      ),
      isOpen &&
        h(
          "tr",
          { key: `details ${key}`, class: "details", "data-place": at },
          h(
            "td",
            { colspan: [...this.head.children].filter((it) => it.checkVisibility()).length || 1 },
            this.details(),
          ),
        ),
    ];
  }

  details() {
    if (this.opened instanceof Error)
      return notice("critical", `The details cannot be read: ${short(this.opened.message)}.`);
    return this.why && this.opened ? details(this.why, this.opened, this.canChange) : muted("Loading…");
  }
}
