// The charts of the last 15 minutes and of the last 24 hours.

import { h, patch, svg } from "./dom.js";
import { compact, duration, elapsed, integer, rate } from "./format.js";
import uPlot from "./uplot/uPlot.esm.js";

/** @import { Sample } from "./history.js" */
/** @import { Slot } from "./types.js" */
/** @typedef {Partial<Sample & Slot> & { time: number }} Values */
/** @typedef {{ field: keyof Values, color: string, label?: string }} Line */
/** @typedef {{ title: string, lines: Line[], value: (n: number) => string, tick: (n: number) => string, steps?: number[],
 *   jobs?: boolean, summary?: "total" | "peak" }} Spec A chart with jobs is only for job queues, or only for other streams. Its
 *   caption shows the summary of all values, or else the latest. */

const wholeSteps = [...Array(13).keys()].flatMap((power) => [1, 2, 5].map((n) => n * 10 ** power));
const timeSteps = [1, 60, 3600, 86400].flatMap((unit) => [1, 2, 5, 10, 20].map((n) => n * unit)).concat(8640000, 86400000);
const timeAxis = { value: duration, tick: duration, steps: timeSteps };
const countAxis = { value: compact, tick: compact, steps: wholeSteps };

/** @type {Spec[]} */
export const liveCharts = [
  { title: "Depth", lines: [{ field: "jobs", color: "accent" }], jobs: true, value: integer, tick: compact, steps: wholeSteps },
  { title: "Stored messages", lines: [{ field: "messages", color: "accent" }], jobs: false, value: integer, tick: compact, steps: wholeSteps },
  { title: "Oldest ready job", lines: [{ field: "ready_age", color: "warn" }], jobs: true, ...timeAxis },
  { title: "Oldest message", lines: [{ field: "age", color: "warn" }], jobs: false, ...timeAxis },
  {
    title: "Rate",
    lines: [{ field: "publishRate", color: "accent", label: "in" }, { field: "deliveryRate", color: "second", label: "out" }],
    value: rate,
    tick: compact,
  },
  { title: "Dead letters", lines: [{ field: "dead", color: "bad" }], value: integer, tick: compact, steps: wholeSteps },
];

/** @type {Spec[]} */
export const dayCharts = [
  { title: "Depth", lines: [{ field: "messages", color: "accent" }], summary: "peak", ...countAxis },
  {
    title: "Jobs",
    lines: [{ field: "enqueued", color: "accent", label: "added" }, { field: "done", color: "second", label: "done" }],
    summary: "total",
    ...countAxis,
  },
  {
    title: "Failures",
    lines: [
      { field: "failed", color: "warn", label: "failed attempts" }, { field: "dead", color: "bad", label: "dead" },
      { field: "rejected", color: "muted", label: "rejected" },
    ],
    summary: "total",
    ...countAxis,
  },
  {
    title: "Time (p95)",
    lines: [{ field: "wait", color: "warn", label: "wait" }, { field: "run", color: "second", label: "last run" }],
    summary: "peak",
    value: elapsed,
    tick: elapsed,
    steps: [0.001, 0.01, 0.1].flatMap((unit) => [unit, 2 * unit, 5 * unit]).concat(timeSteps),
  },
];

/** A chart of fewer pixels in height has no axes. The style sheet sets the height. */
const minAxesHeight = 60;

/** Seconds that a chart spans at least. */
const minSpan = 30;

/** From this span in seconds on, the axis shows times of day. */
const longSpan = 3600;

/** @param {string} name a variable of the style sheet */
const color = (name) => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();

/** @param {number} time */
const clock = (time) => new Date(time * 1000).toLocaleTimeString("en-GB");

/**
 * The times between min and max at which it is 0, 6, 12 or 18 o'clock.
 * @param {number} min
 * @param {number} max
 */
const quartersOfDay = (min, max) =>
  [...Array(9).keys()].map((i) => new Date(min * 1000).setHours(6 * i, 0, 0, 0) / 1000).filter((time) => time >= min && time <= max);

/**
 * @param {Spec} spec
 * @param {HTMLElement} area
 * @param {(index: number | null | undefined) => void} onHover
 * @returns {uPlot.Options}
 */
function options(spec, area, onHover) {
  const show = area.clientHeight >= minAxesHeight;
  const axis = { show, stroke: () => color("muted"), font: "11px system-ui, sans-serif", ticks: { show: false } };
  return {
    width: area.clientWidth,
    height: area.clientHeight,
    padding: show ? [8, 16, 0, 0] : [2, 6, 2, 12],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: { setCursor: [(plot) => onHover(plot.cursor.idx)] },
    scales: {
      x: { range: ({ data: [times] }) => [Math.min(times[0], times[times.length - 1] - minSpan), times[times.length - 1]] },
      y: { range: (_plot, _min, max) => [0, Math.max((max ?? 0) * 1.1, spec.steps?.[0] ?? 1)] },
    },
    axes: [
      {
        ...axis, size: 22, grid: { show: false },
        splits: (_plot, _axis, min, max) => (max - min < longSpan ? [min, max] : quartersOfDay(min, max)),
        values: ({ scales: { x: { min = 0, max = 0 } } }, times) =>
          max - min < longSpan ? [`${duration(max - min)} ago`, "now"] : times.map((time) => clock(time).slice(0, 5)),
      },
      {
        ...axis, size: 56, space: 24, ...(spec.steps && { incrs: spec.steps }),
        grid: { stroke: () => color("line"), width: 1 },
        values: (_plot, ticks) => ticks.map(spec.tick),
      },
    ],
    series: [
      {},
      ...spec.lines.map((line) => ({
        width: 2,
        stroke: () => color(line.color),
        fill: () => `${color(line.color)}1a`,
        points: { show: false },
      })),
    ],
  };
}

/**
 * A chart under its latest value or summary, or the value under the pointer.
 * @param {Spec} spec
 * @param {AbortSignal} signal
 */
function chart(spec, signal) {
  /** @type {Values[]} */
  let samples = [];
  /** @type {uPlot | undefined} */
  let plot;
  const caption = h("figcaption");
  const area = h("div", { class: "plot", "aria-hidden": "true" });
  /** @param {number | null} [index] */
  function describe(index) {
    const sample = samples.at(index ?? -1);
    const summary = typeof index === "number" ? undefined : spec.summary;
    const values = spec.lines.map((line) => {
      const all = samples.map((s) => s[line.field] ?? 0);
      const n = !sample || !summary ? (sample?.[line.field] ?? null) : summary === "peak" ? Math.max(...all) : all.reduce((a, b) => a + b);
      return h("span", {}, n === null ? "–" : spec.value(n), line.label && h("small", { class: `key ${line.color}` }, ` ${line.label}`));
    });
    const when = sample && typeof index === "number" && ` at ${clock(sample.time)}`;
    patch(caption, h("span", { class: "muted" }, spec.title, when, summary && `, ${summary}`), h("strong", {}, ...values));
  }
  function draw() {
    if (samples.length === 0 || area.clientHeight === 0) return;
    /** @type {uPlot.AlignedData} */
    const data = [samples.map((s) => s.time), ...spec.lines.map((line) => samples.map((s) => s[line.field]))];
    if (plot) plot.setData(data);
    else plot = new uPlot(options(spec, area, describe), data, area);
  }
  function resize() {
    if (plot?.height === area.clientHeight) {
      plot.setSize({ width: area.clientWidth, height: plot.height });
      return;
    }
    plot?.destroy();
    plot = undefined;
    draw();
  }
  const observer = new ResizeObserver(resize);
  observer.observe(area);
  signal.addEventListener("abort", () => {
    observer.disconnect();
    plot?.destroy();
  });
  describe();
  const element = h("figure", { class: "card", hidden: spec.jobs === false }, caption, area);
  return {
    element,
    /** @type {(latest: Values[], jobs: boolean) => void} */
    show(latest, jobs) {
      element.hidden = spec.jobs === !jobs;
      samples = latest;
      draw();
      describe(plot?.cursor.idx);
    },
  };
}

/**
 * @param {Spec[]} specs
 * @param {AbortSignal} signal
 */
export function charts(specs, signal) {
  const all = specs.map((spec) => chart(spec, signal));
  return {
    element: h("section", { class: "charts", "aria-label": "Charts" }, ...all.map((c) => c.element)),
    /** @type {(samples: Values[], jobs: boolean) => void} */
    show: (samples, jobs) => all.forEach((c) => c.show(samples, jobs)),
  };
}

/**
 * The recent depth of a queue, small enough for a table row.
 * @param {Sample[]} samples
 * @param {"jobs" | "messages"} field
 */
export function sparkline(samples, field) {
  const depths = samples.slice(-30).map((s) => s[field]);
  const top = Math.max(...depths, 1);
  const points = depths.map((n, i) => `${(i * 60) / Math.max(depths.length - 1, 1)},${17 - (16 * n) / top}`).join(" ");
  return svg("svg", { class: "sparkline", "aria-hidden": "true" }, svg("polyline", { points }));
}
