// The picture of a service's instances by health, over the history's window.

import { read } from "./api.js";
import { STATUSES, digits, h, muted, short, svg, time, update } from "./dom.js";

/**
 * The time in milliseconds, the index, and the passing, warning and critical instances from then on.
 * @typedef {[number, number, number[]]} Point
 */

/** With more points, all are read again, of which the agent returns at most 601. */
const MOST_POINTS = 1000;

/** The size of the picture in its own units; each column has the width 1. */
const WIDTH = 160;
const HEIGHT = 100;

const sum = (/** @type {number[]} */ counts) => counts.reduce((one, other) => one + other, 0);
const healthy = (/** @type {Point} */ point) => point[2][0] + point[2][1];
const moment = (/** @type {number} */ ms) => time(new Date(ms).toISOString());

/**
 * The point for each column: the worst of its time, so that a short outage is visible. The last one is the present.
 * @type {(points: Point[], end: number) => Point[]}
 */
function columns(points, end) {
  const begin = points[0][0];
  let next = 1;
  const past = Array.from({ length: WIDTH - 1 }, (_, column) => {
    let worst = points[next - 1];
    for (; points[next]?.[0] <= begin + ((end - begin) * (column + 1)) / (WIDTH - 1); next++) {
      if (healthy(points[next]) < healthy(worst)) worst = points[next];
    }
    return worst;
  });
  return [...past, points[points.length - 1]];
}

/**
 * `next` reads the points that are new, and `show` draws them up to the present.
 * @param {string} service
 * @param {string | null} at
 * @param {(index: number) => string} past The address of the service at an index.
 */
export function trend(service, at, past) {
  const caption = h("figcaption");
  const picture = h("div");
  const axis = h("div", { class: "axis muted" });
  const element = h("figure", { class: "card trend", hidden: true }, caption, picture, axis);
  /** @type {Point[]} */
  let points = [];
  let index = 0;
  let latest = 0;
  let failure = "";

  const show = () => {
    picture.hidden = axis.hidden = Boolean(failure);
    if (failure) {
      element.hidden = false;
      return update(caption, muted(`The healthy instances over time are not shown: ${short(failure)}.`));
    }
    const most = Math.max(0, ...points.map((point) => sum(point[2])));
    element.hidden = most === 0;
    if (!most) return;
    const end = at ? latest : Math.max(latest, Date.now());
    const drawn = columns(points, end);
    // The time before the first registration is no outage.
    const counts = points.slice(points.findIndex((point) => sum(point[2]) > 0)).map(healthy);
    const low = Math.min(...counts);
    const high = Math.max(...counts);
    const now = points[points.length - 1];
    const range = low === high ? "" : `, between ${digits(low)} and ${digits(high)} in this time`;
    const summary = `${digits(healthy(now))} of ${digits(sum(now[2]))}${range}`;
    const describe = () => update(caption, h("b", {}, "Healthy instances "), muted(summary));
    const area = (/** @type {string} */ status, /** @type {number} */ level) => {
      const steps = drawn.map(
        (point, column) => `H${column}V${(HEIGHT * (1 - sum(point[2].slice(0, level + 1)) / most)).toFixed(1)}`,
      );
      return svg("path", { class: status, d: `M0 ${HEIGHT}${steps.join("")}H${WIDTH}V${HEIGHT}Z` });
    };
    const pointAt = (/** @type {MouseEvent} */ event) => {
      const { left, width } = picture.getBoundingClientRect();
      return drawn[Math.min(Math.max(Math.floor(((event.clientX - left) / width) * WIDTH), 0), WIDTH - 1)];
    };
    picture.replaceChildren(
      svg(
        "svg",
        {
          viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
          preserveAspectRatio: "none",
          role: "img",
          "aria-label": `Healthy instances: ${summary}`,
        },
        ...STATUSES.map(area).reverse(),
      ),
    );
    picture.onpointermove = (event) => {
      const [since, , numbers] = pointAt(event);
      update(
        caption,
        h("b", {}, "From ", moment(since), " "),
        muted(STATUSES.map((status, level) => `${digits(numbers[level])} ${status}`).join(", ")),
      );
    };
    picture.onpointerleave = describe;
    picture.onclick = (event) => void (location.hash = past(Math.max(pointAt(event)[1], 1)));
    if (!picture.matches(":hover") || !caption.firstChild) describe();
    update(axis, moment(points[0][0]), at ? moment(end) : h("span", {}, "now"));
  };

  /** @type {(isFirst: boolean, signal: AbortSignal) => Promise<void>} */
  const next = async (isFirst, signal) => {
    const since = isFirst || failure || points.length > MOST_POINTS ? null : index;
    let data;
    try {
      data = (await read("rutter/trend", "", { service, at, since }, signal)).data;
    } catch (error) {
      // The instances are shown without the picture, too.
      failure = /** @type {Error} */ (error).message;
      return;
    }
    failure = "";

    // The first point has the index that was requested, unless the history no longer reaches it.
    const rows = /** @type {Point[]} */ (data.Rows);
    points = since !== null && rows[0][1] === since && since <= data.Index ? [...points, ...rows.slice(1)] : rows;
    index = data.Index;
    latest = data.Time;
  };
  return { element, next, show };
}
