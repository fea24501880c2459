// Decodes the signals, messages and answers that reach a workflow, and sets the bad ones aside.
import { fromJson } from "../codec/json.js";
import { cut, fromBase64, toBase64 } from "../codec/wire.js";
import type { Head } from "./history.js";
import type { Entry } from "./journal.js";

/** A whole value could exceed the limit of an entry, because it grows in base64. */
const MAX_KEPT = 16 << 10;
const MAX_ERROR = 1024;

/** Returns a value as one line of JSON, or throws why it is none. */
export function decodeInput(base64: string): string {
  const json = fromBase64(base64);
  if (toBase64(json) !== base64) throw new TypeError("the value is not UTF-8");
  fromJson(json, "the value");
  return json.replaceAll("\n", " ");
}

/** Returns the entry that keeps the start of a rejected value. */
export function quarantine(origin: Omit<Head, "kind">, base64: string, error: string): Entry {
  const start = atob(base64.slice(0, 2 * MAX_KEPT)).slice(0, MAX_KEPT);
  return { head: { kind: "quarantined", ...origin, error: cut(error, MAX_ERROR) }, value: JSON.stringify(btoa(start)) };
}
