import { HoldfastError, invalid, messageOf } from "../errors.js";

type Plain = string | number | boolean | null | undefined | void | readonly Plain[] | { readonly [key: string]: Plain };

/** The type of a value after it was stored as JSON and read again. A `Date`, for example, becomes a string. */
export type Json<T> = unknown extends T
  ? T
  : T extends Plain
    ? T
    : T extends { toJSON(): infer Encoded }
      ? Encoded
      : T extends bigint | symbol | ReadonlyMap<unknown, unknown> | ReadonlySet<unknown> | ((...args: never[]) => unknown)
        ? never
        : { [Key in keyof T]: Json<T[Key]> };

/** The result of a job whose handler returned `T`. No value becomes `null`. */
export type Stored<T> = unknown extends T ? T : T extends undefined | void ? null : Json<T>;

/** The built-in types whose data JSON drops or garbles. */
const LOSSY =
  /^(Map|Set|Promise|RegExp|Blob|File|FormData|URLSearchParams|DataView|\w*ArrayBuffer|\w+\d\w*Array|.*Iterator|\w*Generator)$/;
/** Further types that a handler gets only for their content. */
const CONTAINER = /^(Headers|ReadableStream|CryptoKey|KeyObject)$/;
/** The types that JSON keeps, if need be as a primitive. */
const KEPT = /^(Object|Array|Number|String|Boolean)$/;
/** Matches each string and number of a JSON text. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.e+-]*/gi;
/** Precedes the digits of a big integer while it passes through the JSON functions as a string. */
const BIG = `bigint${Math.random().toString(36).slice(2)}`;

/** A `number` holds every integer with fewer digits. */
const BIG_DIGITS = 16;

/** Reports whether a `number` would change these digits of an integer. */
const needsBigInt = (digits: string) => /^-?\d{16,}$/.test(digits) && String(Number(digits)) !== digits;

const typeOf = (value: unknown) => Object.prototype.toString.call(value).slice(8, -1);

/** What JSON does to an object. */
export interface Change {
  /** Such as "a Blob". */
  name: string;
  arrival: string;
  /** `lost` is the content of an object that has no other purpose. Even a test client accepts a `minor` change. */
  harm: "minor" | "altered" | "lost";
}

/**
 * Describes an object that JSON changes. `original` is that object before its `toJSON`.
 *
 * @param input The object is sent to a handler, as arguments and signals are.
 */
export function describeChange(value: object | null, original: unknown, input: boolean): Change | undefined {
  const type = typeOf(value ?? original);
  if (value === null) return type === "Date" ? { name: "an invalid Date", arrival: "null", harm: "altered" } : undefined;
  if (KEPT.test(type)) return undefined;
  const name = `${/^[AEIO]/.test(type) ? "an" : "a"} ${type}`;
  if (ArrayBuffer.isView(value) && "length" in value) return { name, arrival: "an object of indexes", harm: "altered" };
  if (Object.keys(value).length > 0)
    return LOSSY.test(type) ? { name, arrival: "a plain object", harm: "altered" } : undefined;
  if (LOSSY.test(type) || (input && CONTAINER.test(type))) return { name, arrival: "{}", harm: "lost" };
  if (input) return { name, arrival: "{}", harm: "altered" };
  // A handler or step often returns an object such as a Response only in passing.
  return type === "Error" ? { name, arrival: "{}", harm: "minor" } : undefined;
}

/** Names a value that no release has sent. */
function describeUnsendable(value: unknown): string | undefined {
  if (typeof value === "number") return Number.isFinite(value) ? undefined : String(value);
  if (typeof value === "bigint") return "a BigInt";
  if (!(value instanceof Map || value instanceof Set || value instanceof Promise)) return undefined;
  return LOSSY.test(typeOf(value)) && Object.keys(value).length === 0 ? `a ${typeOf(value)}` : undefined;
}

export const rejection = (key: string, name: string) =>
  new TypeError(`${key} is ${name}; convert it to a string or plain data`);

/** Sees each object of a value that JSON may change, and may throw. `key` is quoted, or "it" for the whole value. */
type Inspect = (key: string, value: object | null, original: unknown) => void;

const rejectChanges: Inspect = (key, value, original) => {
  const change = describeChange(value, original, false);
  if (change && change.harm !== "minor") throw rejection(key, change.name);
};

/** Like `JSON.stringify`, but it checks each value, and writes the big integers that `parse` returns. */
function stringifyChecked(root: unknown, inspect: Inspect): string {
  const quote = (key: string) => (key ? JSON.stringify(key) : "it");
  const text = JSON.stringify(root, function (this: Record<string, unknown>, key, value: unknown) {
    if (typeof value === "bigint" && needsBigInt(String(value))) return `${BIG}${value}`;
    const unsendable = describeUnsendable(value);
    if (unsendable) throw rejection(quote(key), unsendable);
    if (typeof value === "object") inspect(quote(key), value, this[key]);
    return value;
  });
  return text.includes(BIG) ? text.replace(new RegExp(`"${BIG}(-?\\d+)"`, "g"), "$1") : text;
}

/** Reports whether a value certainly has nothing for `stringifyChecked` to find. It must not contain itself. */
function isOrdinary(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return typeof value !== "number" || Number.isFinite(value);
  const { toJSON } = value as { toJSON?: unknown };
  if (toJSON !== undefined)
    return toJSON === Date.prototype.toJSON && value instanceof Date && !Number.isNaN(value.getTime());
  if (Array.isArray(value)) return value.every(isOrdinary);
  if (Object.getPrototypeOf(value) !== Object.prototype)
    return typeOf(value) === "Object" && Object.values(value).every(isOrdinary);
  for (const key in value) if (!isOrdinary((value as Record<string, unknown>)[key])) return false;
  return !(Symbol.toStringTag in value);
}

/** Returns what `parse` would read from the JSON of plain data, in half the time. For other values it returns nothing. */
export function copyAsJson(value: unknown, levels = 64): unknown {
  if (typeof value === "string" || typeof value === "boolean" || value === null) return value;
  if (typeof value === "number") return Number.isFinite(value) ? value + 0 : undefined; // JSON has no -0.
  if (typeof value !== "object" || levels === 0) return undefined; // JSON reports a cycle.
  const object = value as Record<PropertyKey, unknown>;
  if (object.toJSON !== undefined) return isOrdinary(value) ? (value as Date).toJSON() : undefined;
  if (Array.isArray(value)) {
    const list = new Array<unknown>(value.length);
    for (let i = 0; i < list.length; i++) if ((list[i] = copyAsJson(value[i], levels - 1)) === undefined) return undefined;
    return list;
  }
  if (Object.getPrototypeOf(value) !== Object.prototype || object[Symbol.toStringTag]) return undefined;
  const copy: Record<string, unknown> = {};
  for (const key in object) {
    const field = object[key];
    if (field === undefined) continue;
    if (key === "__proto__" || (copy[key] = copyAsJson(field, levels - 1)) === undefined) return undefined;
  }
  return copy;
}

export function stringify(value: unknown, inspect = rejectChanges): string {
  let text: string | undefined;
  try {
    text = JSON.stringify(value);
  } catch {
    return stringifyChecked(value, inspect);
  }
  if (text === undefined) throw new TypeError(`it is a ${typeof value}`);
  // A replacer is slow, and the values that JSON changes leave one of these traces.
  const hasTrace = text.includes("null") || text.includes("{}") || text.includes('{"0":');
  return hasTrace && !isOrdinary(value) ? stringifyChecked(value, inspect) : text;
}

function isDigitAt(text: string, index: number): boolean {
  const code = text.charCodeAt(index);
  return code >= 48 && code <= 57;
}

/** Looks for a number with many digits. It reads backwards from where the next one could end, and so skips most of the text. */
function mayHaveBigInts(text: string): boolean {
  for (let at = BIG_DIGITS - 1; at < text.length; at += BIG_DIGITS) {
    let before = at;
    while (before > at - BIG_DIGITS && isDigitAt(text, before)) before--;
    if (before > at - BIG_DIGITS) at = before;
    else if (/(?:^|[\s:,[])-?$/.test(text.slice(Math.max(before - 1, 0), before + 1))) return true;
  }
  return false;
}

/** Reports whether `parse` finds a `bigint` in a text. */
export const hasBigInts = (text: string) => mayHaveBigInts(text) && (text.match(TOKEN) ?? []).some(needsBigInt);

/** Like `JSON.parse`, but an integer that a `number` would round, as other languages send them, becomes a `bigint`. */
export function parse(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (typeof value === "string" || !mayHaveBigInts(text)) return value;
  const marked = text.replace(TOKEN, (token) => (needsBigInt(token) ? `"${BIG}${token}"` : token));
  return JSON.parse(marked, (_, item: unknown) =>
    typeof item === "string" && item.startsWith(BIG) ? BigInt(item.slice(BIG.length)) : item,
  );
}

/**
 * Encodes a value, or `undefined` as the empty string.
 *
 * @param what Names the value in the error.
 */
export function toJson(value: unknown, what: string, inspect?: Inspect): string {
  try {
    return value === undefined ? "" : stringify(value, inspect);
  } catch (error) {
    throw invalid(`${what} is not JSON: ${messageOf(error)}`);
  }
}

export function fromJson(text: string, what: string): unknown {
  try {
    return text === "" ? undefined : parse(text);
  } catch (error) {
    throw invalid(`${what} is not JSON: ${messageOf(error)}`);
  }
}

/** A validator that implements Standard Schema, as those of Zod, Valibot and ArkType do. */
export interface Schema<Input, Output> {
  readonly "~standard": {
    readonly validate: (value: unknown) => Validation<Output> | Promise<Validation<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

type Validation<Output> = { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** A strict schema has rejected a value only for keys that it does not declare. */
export class UndeclaredKeys extends HoldfastError {}

/** Standard Schema has no kinds of issues, so this knows the forms of Zod, Valibot and ArkType. */
function isUndeclaredKey(issue: Issue): boolean {
  const { code, type, expected } = issue as { code?: unknown; type?: unknown; expected?: unknown };
  return code === "unrecognized_keys" || (type === "strict_object" && expected === "never") || expected === "removed";
}

export async function validate(schema: Schema<unknown, unknown>, value: unknown, what: string): Promise<unknown> {
  const result = await schema["~standard"].validate(value);
  if (!result.issues) return result.value;
  const issues = result.issues.map(({ message, path = [] }) => {
    const keys = path.map((part) => String(typeof part === "object" ? part.key : part));
    return keys.length > 0 ? `${keys.join(".")}: ${message}` : message;
  });
  const message = `${what} is invalid: ${issues.join("; ")}`;
  throw result.issues.every(isUndeclaredKey) ? new UndeclaredKeys("invalid", message) : invalid(message);
}
