import { invalid, messageOf } from "./errors.js";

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

function rejectLoss(key: string, value: unknown): unknown {
  const lost =
    typeof value === "number"
      ? !Number.isFinite(value) && String(value)
      : (value instanceof Map || value instanceof Set || value instanceof Promise) && `a ${value.constructor.name}`;
  if (lost) throw new TypeError(`${key ? JSON.stringify(key) : "it"} is ${lost}`);
  return value;
}

/** Encodes a value, or `undefined` as the empty string. `what` names the value in the error. */
export function toJson(value: unknown, what: string): string {
  if (value === undefined) return "";
  try {
    const text = JSON.stringify(value) as string | undefined;
    if (text === undefined) throw new TypeError(`it is a ${typeof value}`);
    // A replacer is slow, and the values that it rejects leave one of these traces.
    if (text.includes("{}") || text.includes("null")) JSON.stringify(value, rejectLoss);
    return text;
  } catch (error) {
    throw invalid(`${what} is not JSON: ${messageOf(error)}`);
  }
}

export function fromJson(text: string, what: string): unknown {
  try {
    return text === "" ? undefined : JSON.parse(text);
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

export async function validate(schema: Schema<unknown, unknown>, value: unknown, what: string): Promise<unknown> {
  const result = await schema["~standard"].validate(value);
  if (!result.issues) return result.value;
  const issues = result.issues.map(({ message, path = [] }) => {
    const keys = path.map((part) => String(typeof part === "object" ? part.key : part));
    return keys.length > 0 ? `${keys.join(".")}: ${message}` : message;
  });
  throw invalid(`${what} is invalid: ${issues.join("; ")}`);
}
