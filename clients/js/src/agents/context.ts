// Records what a tool changes in its context, so that a replay, which skips the tool, can repeat the changes.
import { decode, encode } from "./values.js";

type Container = Record<string, unknown>;

/** What is at a path: an array with its length, an object, or another value in encoded form. Without any, it was deleted. */
interface Node {
  length?: number;
  isObject?: true;
  value?: unknown;
}

export type Change = [path: string[], node: Node];

const isPlain = (value: object) => [Object.prototype, null].includes(Object.getPrototypeOf(value) as object | null);
const isObject = (value: unknown): value is Container => typeof value === "object" && value !== null;

/** Reports whether a value has only data. An instance of another class, such as a connection, is left alone. */
function isData(value: unknown, outer: unknown[] = []): boolean {
  if (!isObject(value)) return !["function", "symbol"].includes(typeof value);
  if (outer.includes(value)) return false;
  if ([Date, URL, Uint8Array].some((type) => value instanceof type)) return true;
  const isList = value instanceof Map || value instanceof Set || Array.isArray(value);
  if (!isList && !isPlain(value)) return false;
  const items: unknown[] = isList ? [...(value as Iterable<unknown>)] : Object.values(value);
  return items.every((item) => isData(item, [...outer, value]));
}

/** Returns the JSON of each node by that of its path, parents first. It is undefined for a value that is no data. */
export function snapshot(context: unknown): Map<string, string | undefined> {
  const nodes = new Map<string, string | undefined>();
  const visit = (value: unknown, path: string[], outer: unknown[]) => {
    const key = JSON.stringify(path);
    const isContainer = isObject(value) && (Array.isArray(value) || isPlain(value) || (path.length === 0 && !isData(value)));
    if (isContainer && !outer.includes(value)) {
      nodes.set(key, JSON.stringify(Array.isArray(value) ? { length: value.length } : { isObject: true }));
      for (const [name, item] of Object.entries(value)) visit(item, [...path, name], [...outer, value]);
    } else if (value !== undefined) {
      nodes.set(key, isData(value) ? JSON.stringify({ value: encode(value) }) : undefined);
    }
  };
  visit(context, [], []);
  return nodes;
}

export function changesSince(before: ReturnType<typeof snapshot>, context: unknown): Change[] {
  const after = snapshot(context);
  const deleted = [...before].filter(([path, node]) => node !== undefined && !after.has(path)).reverse();
  const changed = [...after].filter(([path, node]) => node !== undefined && node !== before.get(path));
  const texts = [...deleted.map(([path]) => `[${path},{}]`), ...changed.map(([path, node]) => `[${path},${node}]`)];
  return texts.map((text) => JSON.parse(text) as Change);
}

/** Changes containers in place, because the contexts of other tools may share them. */
export function applyChanges(context: unknown, changes: Change[]): void {
  for (const [path, node] of changes) {
    const keys = ["context", ...path];
    const key = keys.pop()!;
    const holder = keys.reduce<unknown>((value, name) => (isObject(value) ? value[name] : undefined), { context });
    if (!isObject(holder)) continue;
    if (Object.keys(node).length === 0) delete holder[key];
    else holder[key] = merge(holder[key], node);
  }
}

function merge(old: unknown, { length, isObject: becomesObject, value }: Node): unknown {
  if (length !== undefined) return Object.assign(Array.isArray(old) ? old : [], { length });
  if (becomesObject) return {};
  const restored = decode(value);
  if (old instanceof Map && restored instanceof Map) {
    old.clear();
    for (const [key, item] of restored) old.set(key, item);
    return old;
  }
  if (old instanceof Set && restored instanceof Set) {
    old.clear();
    for (const item of restored) old.add(item);
    return old;
  }
  return restored;
}
