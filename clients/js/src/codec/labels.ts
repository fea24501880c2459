// The labels of jobs, and the header that carries them.
import { invalid } from "../errors.js";
import { type Headers, toBytes } from "./wire.js";

/** Up to four names with values, such as `{ order: "17" }`. */
export type Labels = Readonly<Record<string, string>>;

/** The labels of a map's children: the same for all, or those that a function returns for each item. */
export type ItemLabels<Item> = Labels | ((item: Item) => Labels);

export const LABELS = "Holdfast-Labels";
const [MAX_LABELS, MAX_VALUE] = [4, 255];

/** Returns the name of a label or a limit. */
export function checkName(what: string, name: string): string {
  if (typeof name === "string" && /^[\w.-]{1,32}$/.test(name)) return name;
  throw invalid(`the ${what} name ${JSON.stringify(name)} is invalid: use 1 to 32 ASCII letters, digits, "_", "-" and "."`);
}

export function checkLabels(labels: Labels): Labels {
  // A Map has no keys, so it would pass for no labels.
  if (typeof labels !== "object" || labels === null || Symbol.iterator in labels)
    throw invalid('labels must be a plain object such as { order: "17" }');
  const entries = Object.entries(labels);
  if (entries.length > MAX_LABELS) throw invalid(`there are ${entries.length} labels: use at most ${MAX_LABELS}`);
  for (const [name, value] of entries) {
    const what = `the value of the label "${checkName("label", name)}"`;
    if (typeof value !== "string" || /[\p{Cc}\p{Cs}]/u.test(value))
      throw invalid(`${what} must be a string without control characters`);
    const size = toBytes(value).length;
    if (size < 1 || size > MAX_VALUE) throw invalid(`${what} has ${size} bytes: use 1 to ${MAX_VALUE}`);
  }
  return labels;
}

export const labelsOf = (headers: Readonly<Headers>): Labels => JSON.parse(headers[LABELS] ?? "{}") as Labels;

/** Returns the header for some labels on top of those in other headers. */
export function labelsHeader(labels: Labels, others: Readonly<Headers> = {}): Headers {
  const all = checkLabels({ ...labelsOf(others), ...checkLabels(labels) });
  const names = Object.keys(all).sort();
  return names.length > 0 ? { [LABELS]: JSON.stringify(all, names) } : {};
}
