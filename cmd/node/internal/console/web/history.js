// The samples behind the charts. The node keeps no history, so they begin when the console is opened.

/** @import { Counts } from "./types.js" */
/** @typedef {Counts & { time: number, scope: number, publishRate: number | null, deliveryRate: number | null }} Sample */

/** Seconds of samples that are kept. */
const span = 15 * 60;

/** @type {Map<string, Sample[]>} */
const series = new Map();

/**
 * Adds a sample to a series, and returns the series.
 * @param {string[]} id
 * @param {string} now
 * @param {Counts} counts
 * @param {number} scope how many queues or consumers the counts add up; a change in it is no traffic
 */
export function record(id, now, counts, scope) {
  const time = Date.parse(now) / 1000;
  for (const [key, samples] of series) {
    if (samples[samples.length - 1].time < time - span) series.delete(key);
  }
  const samples = (series.get(JSON.stringify(id)) ?? []).filter((s) => s.time >= time - span && s.time < time);
  const before = samples.findLast((s) => s.time <= time - 1); // a shorter interval gives a noisy rate
  /** @param {"published" | "delivered"} counter */
  const rate = (counter) =>
    before?.scope === scope && counts[counter] >= before[counter]
      ? (counts[counter] - before[counter]) / (time - before.time)
      : null;
  samples.push({ ...counts, time, scope, publishRate: rate("published"), deliveryRate: rate("delivered") });
  series.set(JSON.stringify(id), samples);
  return samples;
}
