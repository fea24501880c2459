// HOLDFAST_COMPAT, which restores behaviours of release 0.4.0.
import { invalid } from "../errors.js";

/** One variable serves a whole deployment, so the names of the other libraries are valid too. */
const NAMES = [
  "abandon",
  "celery-dead-letters",
  "celery-keys",
  "context",
  "event-loop",
  "handles",
  "large-integers",
  "nats-variables",
  "outages",
  "span-names",
  "supervisor",
  "values",
] as const;

let last = { text: "", names: new Set<string>() };

/** Returns the names that the variable selects, and throws if it has an unknown one. Edge runtimes may lack `process`. */
export function readCompat(): ReadonlySet<string> {
  const text = globalThis.process?.env?.HOLDFAST_COMPAT ?? "";
  if (text === last.text) return last.names;
  const words = text.split(",").map((word) => word.trim().toLowerCase());
  const names = words.flatMap((word) => (word === "0.4" || word === "0.4.0" ? NAMES : word || []));
  const unknown = names.find((name) => !NAMES.some((known) => known === name));
  if (unknown !== undefined) {
    const remedy = `use 0.4, or any of these, separated by commas: ${NAMES.join(", ")}`;
    throw invalid(`HOLDFAST_COMPAT has the unknown name ${JSON.stringify(unknown)}; ${remedy}`);
  }
  last = { text, names: new Set(names) };
  return last.names;
}

/** Reports whether the variable restores the behaviour with this name. */
export const restores = (name: (typeof NAMES)[number]): boolean => readCompat().has(name);
