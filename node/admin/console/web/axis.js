// The time axis of a workflow. It shortens long stretches in which nothing ran, so that a wait of days does not hide steps of
// milliseconds.

import { h, svg } from "./dom.js";
import { elapsed } from "./format.js";

/** @import { Tone } from "./widgets.js" */

/**
 * A stretch of time, in Unix milliseconds. One that is not busy is a wait.
 * @typedef {{ from: number, to: number, tone: Tone, busy?: boolean, title: string }} Bar
 */

/** An idle stretch is shortened if it has this many milliseconds, and is this many times as long as all shorter ones and the work. */
const [minBreak, breakFactor] = [2000, 4];

/** In percent of the axis: one shortened stretch, all of them, and the least distance between two labels. */
const [breakWidth, maxBreakWidths, labelWidth] = [12, 48, 11];

/** The distances between ticks, in milliseconds. */
const tickSteps = [1, 10, 100].flatMap((unit) => [unit, 2 * unit, 5 * unit])
  .concat([1, 2, 5, 10, 30, 60, 120, 300, 600, 1800, 3600, 7200, 21_600, 43_200, 86_400, 172_800, 604_800, 2_592_000].map((s) => s * 1000));

/**
 * Divides the time of the bars into sections, which are either to scale or shortened.
 * @param {Bar[]} bars
 */
function sectionsOf(bars) {
  const times = [...new Set(bars.flatMap(({ from, to }) => [from, to]))].sort((a, b) => a - b);
  const busy = bars.filter((bar) => bar.busy);
  const gaps = times.slice(1).map((to, i) =>
    ({ from: times[i], to, short: false, idle: !busy.some((bar) => bar.from <= times[i] && bar.to >= to) }));
  const length = (/** @type {{ from: number, to: number }} */ gap) => gap.to - gap.from;
  let toScale = gaps.filter((gap) => !gap.idle).reduce((sum, gap) => sum + length(gap), 0);
  let shortening = false;
  for (const gap of gaps.filter(({ idle }) => idle).sort((a, b) => length(a) - length(b))) {
    shortening ||= toScale > 0 && length(gap) >= Math.max(minBreak, breakFactor * toScale);
    gap.short = shortening;
    if (!shortening) toScale += length(gap);
  }
  /** @type {{ from: number, to: number, short: boolean, left: number, width: number }[]} */
  const sections = [];
  for (const { from, to, short } of gaps) {
    const last = sections.at(-1);
    if (last && !last.short && !short) last.to = to;
    else sections.push({ from, to, short, left: 0, width: 0 });
  }
  const breaks = sections.filter(({ short }) => short).length;
  const narrow = Math.min(breakWidth, maxBreakWidths / breaks);
  let left = 0;
  for (const section of sections) {
    section.left = left;
    section.width = section.short ? narrow : ((100 - breaks * narrow) * length(section)) / toScale;
    left += section.width;
  }
  return sections;
}

/** @param {number} share */
const percent = (share) => `${share.toFixed(3)}%`;

/**
 * Returns the parts that draw these bars on one axis.
 * @param {Bar[]} bars
 */
export function timeAxis(bars) {
  const sections = sectionsOf(bars);
  const start = sections.at(0)?.from ?? bars[0].from;
  /** @param {number} time */
  function position(time) {
    const section = sections.find(({ to }) => time <= to);
    return section ? section.left + (section.width * (time - section.from)) / (section.to - section.from) : 0;
  }

  /** Each section counts from its own beginning, because "3d" would be the label of every tick after a long wait. */
  const ticks = sections.filter(({ short }) => !short).flatMap(({ from, to, width }) => {
    const least = ((to - from) * labelWidth * 1.5) / width;
    const step = tickSteps.find((ms) => ms >= least) ?? least;
    return Array.from({ length: Math.floor((to - from) / step) + 1 }, (_, i) =>
      ({ at: position(from + i * step), text: i > 0 ? `+${elapsed((i * step) / 1000)}` : "", room: width - position(from + i * step) + position(from) }));
  });
  const breaks = sections.filter(({ short }) => short);
  const grid = () => [
    ...breaks.map(({ left, width }) => svg("rect", { class: "break", x: percent(left), width: percent(width), height: "100%" })),
    ...ticks.map(({ at }) => svg("line", { x1: percent(at), x2: percent(at), y2: "100%" })),
  ];

  /** @param {Bar} bar */
  function draw({ from, to, tone, busy, title }) {
    const [left, right] = [position(from), position(to)];
    const hint = svg("title", {}, to > from ? `${title}: ${elapsed((to - from) / 1000)}` : title);
    if (busy && right - left < 0.5) return svg("circle", { class: tone, cx: percent(right), cy: "50%", r: 4 }, hint);
    return svg("rect", { class: `${tone} ${busy ? "busy" : "idle"}`, x: percent(left), width: percent(right - left), y: busy ? "25%" : "40%", height: busy ? "50%" : "20%", rx: 2 }, hint);
  }

  return {
    start,
    shortened: breaks.length > 0,
    ruler: () => h("div", { class: "track" }, svg("svg", { "aria-hidden": "true" }, ...grid(),
      ...ticks.map(({ at, text, room }) => text && room > labelWidth / 2 && svg("text", { x: percent(at), y: "68%" }, text)),
      ...breaks.map(({ from, to, left, width }) =>
        width >= labelWidth / 2 && svg("text", { class: "skipped", x: percent(left + width / 2), y: "68%" }, elapsed((to - from) / 1000))))),
    /** @param {Bar[]} own */
    track: (own) => h("div", { class: "track" }, svg("svg", { "aria-hidden": "true" }, ...grid(), ...own.map(draw))),
  };
}
