import { HoldfastError, invalid, messageOf } from "./errors.js";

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
/** Matches each string and number of a JSON text. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.e+-]*/gi;
/** Precedes the digits of a big integer while it passes through the JSON functions as a string. */
const BIG = `bigint${Math.random().toString(36).slice(2)}`;

/** Reports whether a `number` would change these digits of an integer. */
const needsBigInt = (digits: string) => /^-?\d{16,}$/.test(digits) && String(Number(digits)) !== digits;

/** Describes a value that JSON would change. `original` is that value before its `toJSON`. */
function describeLoss(value: unknown, original: unknown, input: boolean): string | undefined {
  if (typeof value === "number") return Number.isFinite(value) ? undefined : String(value);
  if (typeof value !== "object") return undefined;
  const type = Object.prototype.toString.call(value ?? original).slice(8, -1);
  if (value === null) return type === "Date" ? "an invalid Date" : undefined;
  // A handler or step often returns an object such as a Response only in passing, and must not fail for it.
  const opaque = input && type !== "Object" && type !== "Array" && Object.keys(value).length === 0;
  return opaque || LOSSY.test(type) ? `${/^[AEIO]/.test(type) ? "an" : "a"} ${type}` : undefined;
}

/** Like `JSON.stringify`, but it checks each value, and writes the big integers that `parse` returns. */
function stringifyChecked(root: unknown, input: boolean): string {
  const text = JSON.stringify(root, function (this: Record<string, unknown>, key, value: unknown) {
    if (typeof value === "bigint" && needsBigInt(String(value))) return `${BIG}${value}`;
    const lost = typeof value === "bigint" ? "a BigInt" : describeLoss(value, this[key], input);
    if (lost) throw new TypeError(`${key ? JSON.stringify(key) : "it"} is ${lost}; convert it to a string or plain data`);
    return value;
  });
  return text.includes(BIG) ? text.replace(new RegExp(`"${BIG}(-?\\d+)"`, "g"), "$1") : text;
}

export function stringify(value: unknown, input = false): string {
  let text: string | undefined;
  try {
    text = JSON.stringify(value);
  } catch {
    return stringifyChecked(value, input);
  }
  if (text === undefined) throw new TypeError(`it is a ${typeof value}`);
  // A replacer is slow, and the values that it rejects leave one of these traces.
  return text.includes("{}") || text.includes("null") || text.includes('{"0":') ? stringifyChecked(value, input) : text;
}

/** Like `JSON.parse`, but an integer that a `number` would round, as other languages send them, becomes a `bigint`. */
export function parse(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (typeof value === "string" || !/(?:^|[\s:,[])-?\d{16}/.test(text)) return value;
  const marked = text.replace(TOKEN, (token) => (needsBigInt(token) ? `"${BIG}${token}"` : token));
  return JSON.parse(marked, (_, item: unknown) =>
    typeof item === "string" && item.startsWith(BIG) ? BigInt(item.slice(BIG.length)) : item,
  );
}

/**
 * Encodes a value, or `undefined` as the empty string.
 *
 * @param what Names the value in the error.
 * @param input The value is sent to a handler, as arguments and signals are.
 */
export function toJson(value: unknown, what: string, input = false): string {
  try {
    return value === undefined ? "" : stringify(value, input);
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
