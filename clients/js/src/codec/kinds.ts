// The kinds of JSON that an ask accepts.
import type { Schema } from "./json.js";

export type JsonKind = "boolean" | "number" | "string" | "array" | "object" | "null";

/** The parts of a Zod 4 schema that tell its input. */
interface Zod {
  def?: { type?: string; coerce?: boolean; innerType?: Zod; options?: Zod[]; entries?: object };
}

export function kindOf(value: unknown): JsonKind {
  if (value === null) return "null";
  return Array.isArray(value) ? "array" : (typeof value as JsonKind);
}

/** Returns the kinds that a schema may accept, if it tells them. Standard Schema has no way to ask, so this knows Zod and this library's own. */
export function acceptedKinds(schema: Schema<unknown, unknown>): JsonKind[] | undefined {
  const { vendor, kinds: declared = [] } = schema["~standard"] as { vendor?: string; kinds?: JsonKind[] };
  const kinds = vendor === "zod" ? kindsOfZod(schema as Zod) : declared;
  return kinds.length > 0 && kinds.every((kind) => kind !== undefined) ? [...new Set(kinds)] : undefined;
}

/** `undefined` stands for a part that may accept any kind. */
function kindsOfZod({ def = {} }: Zod = {}): (JsonKind | undefined)[] {
  const { type, coerce, innerType, options = [], entries = {} } = def;
  if (coerce) return [undefined];
  switch (type) {
    case "boolean":
    case "number":
    case "string":
    case "array":
    case "object":
    case "null":
      return [type];
    case "enum":
      return Object.values(entries).map(kindOf);
    case "nullable":
      return [...kindsOfZod(innerType), "null"];
    case "union":
      return options.flatMap((option) => kindsOfZod(option));
    default:
      return [undefined];
  }
}
