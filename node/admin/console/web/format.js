// Numbers and errors as text.

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

/** @param {number} n */
export const integer = (n) => whole.format(n);

/** @param {number} n */
export const compact = (n) => short.format(n);

/** @param {number | null} perSecond */
export const rate = (perSecond) => (perSecond === null ? "–" : `${compact(perSecond)}/s`);

/**
 * @param {number} n
 * @param {string} noun
 */
export const plural = (n, noun) => `${integer(n)} ${noun}${n === 1 ? "" : "s"}`;

/** @param {string} word */
export const capital = (word) => word[0].toUpperCase() + word.slice(1);

/** @param {number} n */
export function bytes(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const i = Math.min(Math.floor(Math.log2(Math.max(n, 1)) / 10), units.length - 1);
  return `${Number((n / 1024 ** i).toFixed(1))} ${units[i]}`;
}

/**
 * A duration in its two largest units, such as "3h 20m".
 * @param {number} seconds
 */
export function duration(seconds) {
  const s = Math.max(Math.round(seconds), 0);
  const parts = [Math.floor(s / 86400), Math.floor(s / 3600) % 24, Math.floor(s / 60) % 60, s % 60];
  const first = parts.findIndex((n) => n > 0);
  return first < 0 ? "0s" : parts.flatMap((n, i) => (n > 0 && i <= first + 1 ? n + "dhms"[i] : [])).join(" ");
}

/**
 * A measured time, which may be far below a second.
 * @param {number} seconds
 */
export function elapsed(seconds) {
  if (seconds >= 60 || seconds === 0) return duration(seconds);
  if (seconds < 0.001) return "<1ms";
  return seconds < 0.9995 ? `${Math.round(seconds * 1000)}ms` : `${Number(seconds.toFixed(1))}s`;
}

/**
 * An error or a server's message as a sentence.
 * @param {unknown} problem
 */
export function sentence(problem) {
  const text = problem instanceof Error ? problem.message : String(problem);
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}
