// The server's patterns of schedules, for the test client.
import { isAmbiguous, parseDuration } from "../codec/options.js";

/** Returns the first firing after a time, or Infinity. */
export type Pattern = (after: number) => number;

const [SECOND, MINUTE, HOUR, DAY] = [1000, 60_000, 3_600_000, 86_400_000];
const NAMED: Record<string, string> = {
  "@yearly": "0 0 1 1 *",
  "@annually": "0 0 1 1 *",
  "@monthly": "0 0 1 * *",
  "@weekly": "0 0 * * 0",
  "@daily": "0 0 * * *",
  "@midnight": "0 0 * * *",
  "@hourly": "0 * * * *",
};
const FIELDS: [name: string, low: number, high: number, names?: string][] = [
  ["second", 0, 59],
  ["minute", 0, 59],
  ["hour", 0, 23],
  ["day of month", 1, 31],
  ["month", 1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"],
  ["day of week", 0, 6, "sun mon tue wed thu fri sat"],
];

function parseField(list: string, position: number): Set<number> {
  const [name, low, high, names = ""] = FIELDS[position]!;
  const limit = high === 6 ? 7 : high; // Sunday is 0 or 7.
  const value = (word: string) => (/^\d+$/.test(word) ? Number(word) : low + names.split(" ").indexOf(word));
  const values = new Set<number>();
  for (const item of list.toLowerCase().split(",").filter(Boolean)) {
    const [valid, first, last, step] = /^(?:[*?]|(\w+)(?:-(\w+))?)(?:\/(0*[1-9]\d*))?$/.exec(item) ?? [];
    const from = first ? value(first) : low;
    let to = last ? value(last) : first && !step ? from : Math.max(from, high);
    if (limit > high && to === 0 && from > 0) to = limit;
    if (!valid || from < low || to < from || to > limit) {
      throw new Error(`bad ${name} "${list}": use *, or values, rising ranges and steps from ${low} to ${limit}`);
    }
    for (let n = from; n <= to; n += Number(step ?? 1)) values.add(n % (high + 1));
  }
  return values;
}

/** Returns why the server rejects six valid fields, if it does. */
function findAmbiguity(words: string[]): string | undefined {
  const [day, weekday] = [words[3]!, words[5]!];
  if (day === "?" && /^(?![*?]).*[1-7]/.test(weekday)) {
    return "day of week 1 could be Monday or Sunday; write names such as mon-fri";
  }
  if (![day, weekday].some((word) => /^[*?](\/1)?$/.test(word))) {
    return "either the day of month or the day of week would match; use two schedules";
  }
  const uneven = words.find((word, position) => {
    const [name, low, high] = FIELDS[position]!;
    const step = Number(/^[^,/-]*\/(\d+)$/.exec(word)?.[1] ?? 1);
    if (name === "day of month") return step >= 7;
    return name === "day of week" ? step > 7 : (high - low + 1) % step !== 0;
  });
  return uneven && `${uneven} gives no even interval; list the values, or use @every with a duration`;
}

function parseCron(text: string, timeZone: string): Pattern {
  const words = text.split(/\s+/);
  const maybeYear = words.length === 6 && (words[2] === "?" || words[4] === "?");
  if (words.length === 5) words.unshift("0");
  if (words.length !== 6) throw new Error(`"${text}" does not have five or six fields: use a pattern such as "0 8 * * *"`);
  const [seconds, minutes, hours, days, months, weekdays] = words.map(parseField);
  const problem = maybeYear ? "it may end with a year; remove that, or write * for ?" : findAmbiguity(words);
  if (problem) throw new Error(`the pattern "${text}" is ambiguous: ${problem}`);
  /** Returns the largest unit in which a local time does not match, or 0. */
  const mismatch = (local: Date) => {
    const [day, weekday] = [days!.has(local.getUTCDate()), weekdays!.has(local.getUTCDay())];
    if (!months!.has(local.getUTCMonth() + 1) || !day || !weekday) return DAY;
    if (!hours!.has(local.getUTCHours())) return HOUR;
    return !minutes!.has(local.getUTCMinutes()) ? MINUTE : seconds!.has(local.getUTCSeconds()) ? 0 : SECOND;
  };
  // Swedish dates have the ISO format.
  const format = new Intl.DateTimeFormat("sv", { timeZone, dateStyle: "short", timeStyle: "medium" });
  const toLocal = (time: number) => Date.parse(`${format.format(time)}Z`);
  return (after) => {
    for (let local = toLocal(after) + SECOND, unit; local < after + 5 * 366 * DAY; local += unit - (local % unit)) {
      if ((unit = mismatch(new Date(local)))) continue;
      const guess = 2 * local - toLocal(local);
      const time = local - (toLocal(guess) - guess);
      if (time > after) return time;
      unit = SECOND;
    }
    return Infinity;
  };
}

/** Throws if the pattern or the zone is invalid. */
export function parsePattern(text: string, zone: string | undefined): Pattern {
  const [, kind, value = ""] = /^@(at|every) (.*)/.exec(text) ?? [];
  if (!kind) return parseCron(NAMED[text] ?? text, zone || "UTC");
  if (zone) throw new Error("@at and @every take no time zone: remove it, or use a cron pattern");
  if (kind === "every") {
    if (isAmbiguous(value)) throw new Error(`the duration "${value}" is ambiguous: write m for minutes, or give days`);
    if (parseDuration(value) >= SECOND) return (after) => after + parseDuration(value);
    throw new Error(`bad interval "${value}": use at least 1s, such as @every 30s or @every 1d`);
  }
  const at = /T\d\d:\d\d:.*(Z|[+-]\d\d:\d\d)$/.test(value) && Date.parse(value);
  if (at) return (after) => (at > after ? at : Infinity);
  throw new Error(`bad time "${value}": use RFC 3339, such as @at 2030-01-31T08:00:00Z`);
}
