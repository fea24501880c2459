// Converts the values of models and tools to JSON and back. Unlike plain JSON, that keeps bytes, dates, URLs, maps and sets.

/** The key that names the type of an encoded value. */
const TAG = "$";

const tagged = (type: string, value: unknown) => ({ [TAG]: type, value });

/** An instance of any other class becomes what `JSON.stringify` makes of it. */
export function encode(value: unknown): unknown {
  if (typeof value === "bigint") return tagged("bigint", String(value));
  if (typeof value === "number" && !Number.isFinite(value)) return tagged("number", String(value));
  if (typeof value !== "object" || value === null) return typeof value === "function" ? undefined : value;
  if (Array.isArray(value)) return value.map(encode);
  if (value instanceof Uint8Array) return tagged(Buffer.isBuffer(value) ? "Buffer" : "Uint8Array", value.toBase64());
  if (value instanceof ArrayBuffer) return tagged("ArrayBuffer", new Uint8Array(value).toBase64());
  if (value instanceof Date) return tagged("Date", String(value.getTime()));
  if (value instanceof URL) return tagged("URL", value.href);
  if (value instanceof Map) return tagged("Map", [...value].map(encode));
  if (value instanceof Set) return tagged("Set", [...value].map(encode));
  const { toJSON } = value as { toJSON?: unknown };
  if (typeof toJSON === "function") return encode(toJSON.call(value));
  const entries = Object.entries(value).map(([key, item]): [string, unknown] => [key, encode(item)]);
  const defined = entries.filter(([, item]) => item !== undefined);
  return TAG in value ? tagged("Object", defined) : Object.fromEntries(defined);
}

const DECODERS: Record<string, (value: never) => unknown> = {
  bigint: BigInt,
  number: Number,
  Buffer: (base64: string) => Buffer.from(base64, "base64"),
  Uint8Array: (base64: string) => Uint8Array.fromBase64(base64),
  ArrayBuffer: (base64: string) => Uint8Array.fromBase64(base64).buffer,
  Date: (time: string) => new Date(Number(time)),
  URL: (href: string) => new URL(href),
  Map: (entries: [unknown, unknown][]) => new Map(entries),
  Set: (items: unknown[]) => new Set(items),
  Object: (entries: [string, unknown][]) => Object.fromEntries(entries),
};

export function decode(json: unknown): unknown {
  if (typeof json !== "object" || json === null) return json;
  if (Array.isArray(json)) return json.map(decode);
  const { [TAG]: type, value } = json as ReturnType<typeof tagged>;
  if (typeof type === "string") return DECODERS[type]!(decode(value) as never);
  return Object.fromEntries(Object.entries(json).map(([key, item]) => [key, decode(item)]));
}
