// The globals that test runners replace with fakes, or that jsdom lacks. Node's own modules still have the real ones.
const { process: host } = globalThis as Partial<typeof globalThis>;
const node = host?.versions?.node ? host : undefined;

export const { TextEncoder, TextDecoder } = node?.getBuiltinModule?.("node:util") ?? globalThis;
export const { performance } = node?.getBuiltinModule?.("node:perf_hooks") ?? globalThis;

const random = node?.getBuiltinModule?.("node:crypto");
export const randomUUID = (): string => (random ?? crypto).randomUUID();

const real = node?.getBuiltinModule?.("node:timers") ?? globalThis;
export const setImmediate = real.setImmediate ?? real.setTimeout;
/** This is an object so that the library's own tests can put it on virtual time. */
export const timers = { setTimeout: real.setTimeout.bind(globalThis), clearTimeout: real.clearTimeout.bind(globalThis) };

/** Returns a value that all copies of this package share. Bundlers and hot reloads create such copies. */
export function processWide<T>(name: string, initial: T): T {
  return ((globalThis as Record<symbol, T | undefined>)[Symbol.for(`holdfast.${name}`)] ??= initial);
}
