// The samples behind the charts: those that the node has kept, followed by the page's own.

/** @import { Counts, Point } from "./types.js" */
/** @typedef {Point & { publishRate: number | null, deliveryRate: number | null }} Sample */

/** Seconds of samples that are kept. */
const span = 15 * 60;

/** Milliseconds without a response after which the node's samples fill the gap. */
const gap = 15_000;

/** The least number of sequences that a stream or consumer skips after a restore. A skip is no traffic. */
const restoreGap = 1e9;

/** @type {Map<string, Sample[]>} */
const series = new Map();

/**
 * @param {Sample[]} samples
 * @param {Point} point
 */
function append(samples, point) {
  const before = samples.findLast((s) => s.time <= point.time - 1); // a shorter interval gives a noisy rate
  /** @param {"published" | "delivered"} counter */
  const rate = (counter) =>
    before?.scope === point.scope && point[counter] >= before[counter] && point[counter] - before[counter] < restoreGap
      ? (point[counter] - before[counter]) / (point.time - before.time)
      : null;
  samples.push({ ...point, publishRate: rate("published"), deliveryRate: rate("delivered") });
}

/**
 * Adds a sample to a series, and returns the series.
 * @param {string[]} id
 * @param {string} now
 * @param {Counts & { history?: Point[] }} counts with a history, which replaces the earlier samples
 * @param {number} scope how many queues or consumers the counts add up; a change in it is no traffic
 */
export function record(id, now, { history, messages, jobs, age, ready_age, dead, published, delivered }, scope) {
  const time = Date.parse(now) / 1000;
  for (const [key, samples] of series) {
    if (samples[samples.length - 1].time < time - span) series.delete(key);
  }
  /** @param {Point} point */
  const recent = (point) => point.time >= time - span && point.time < time;
  const samples = history ? [] : (series.get(JSON.stringify(id)) ?? []).filter(recent);
  for (const point of history?.filter(recent) ?? []) append(samples, point);
  append(samples, { time, scope, messages, jobs, age, ready_age, dead, published, delivered });
  series.set(JSON.stringify(id), samples);
  return samples;
}

/**
 * Returns a function that loads a view. It asks for the history at first, after the query has changed, and after a gap.
 * @template T
 * @param {() => Record<string, string>} query
 * @param {(query: Record<string, string>) => Promise<T>} load
 */
export function withHistory(query, load) {
  let last = { key: "", at: 0 };
  return async () => {
    const key = JSON.stringify(query());
    const continues = key === last.key && Date.now() - last.at < gap;
    const value = await load({ ...query(), history: continues ? "" : "1" });
    last = { key, at: Date.now() };
    return value;
  };
}
