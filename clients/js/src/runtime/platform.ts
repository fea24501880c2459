/** The asynchronous context and the hash function of Node. context.ts sets these, so they are missing in edge runtimes. */
export const platform: {
  /** Calls a function without the values of any AsyncLocalStorage. */
  inFreshContext?: <T>(work: () => T) => T;
  /** Reports whether any AsyncLocalStorage has a value. */
  hasContext?: () => boolean;
  asyncHooks?: typeof import("node:async_hooks");
  /** Follows a step's function through its awaits. */
  stepScope?: { run<T>(scope: object, work: () => T): T; getStore(): object | undefined };
  /** Follows a job's handler through its awaits. */
  callerScope?: { run<T>(caller: object, work: () => T): T; getStore(): object | undefined };
  /** Returns the hash in base64. */
  sha256?: (text: string) => string;
} = {};
