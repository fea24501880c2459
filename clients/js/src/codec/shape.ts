// Describes the JSON that a schema takes, for the person who answers an ask.
import type { Schema } from "./json.js";

/** The levels of nesting and the characters in a description. */
const [MAX_DEPTH, MAX_LENGTH] = [3, 1000];

/** The parts of a JSON Schema that a description has. */
interface JsonSchema {
  type?: string | string[];
  const?: unknown;
  enum?: unknown[];
  anyOf?: JsonSchema[];
  oneOf?: JsonSchema[];
  items?: JsonSchema;
  properties?: Record<string, JsonSchema>;
  required?: string[];
}

/** A schema that implements Standard JSON Schema, as those of Zod and ArkType do. */
interface Convertible {
  jsonSchema?: { input(options: { target: string; libraryOptions: object }): JsonSchema };
}

/** Returns a text such as `{"ok": boolean, "note"?: string}`, unless the kinds of JSON say as much. */
export function answerShape(schema: Schema<unknown, unknown>): string | undefined {
  const options = { target: "draft-2020-12", libraryOptions: { unrepresentable: "any" } };
  try {
    const shape = describe((schema["~standard"] as Convertible).jsonSchema?.input(options) ?? {}, MAX_DEPTH);
    return /["[{]/.test(shape) ? shape.slice(0, MAX_LENGTH).toWellFormed() : undefined;
  } catch {
    return undefined; // JSON Schema cannot express it
  }
}

function describe(schema: JsonSchema, depth: number): string {
  const { type = "any", items, properties, required = [] } = schema;
  const values = "const" in schema ? [schema.const] : schema.enum;
  const choices = schema.anyOf ?? schema.oneOf;
  if (values) return values.map((value) => JSON.stringify(value)).join(" | ");
  if (choices) return choices.map((choice) => describe(choice, depth)).join(" | ");
  if (items && depth > 0) return `[${describe(items, depth - 1)}]`;
  if (!properties || depth === 0) return [type].flat().join(" | ");
  const fields = Object.entries(properties).map(
    ([name, field]) => `${JSON.stringify(name)}${required.includes(name) ? "" : "?"}: ${describe(field, depth - 1)}`,
  );
  return `{${fields.join(", ")}}`;
}
