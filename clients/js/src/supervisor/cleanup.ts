// Tells when the application's reaction to a shutdown has finished, although servers and pools keep the process alive.
import type * as AsyncHooks from "node:async_hooks";

/** The resources that call back once, unlike sockets and servers. An interval counts until its first call. */
const OPERATION = /^(Timeout|PROCESSWRAP|WRITEWRAP|HTTPCLIENTREQUEST)$|REQ(CALLBACK|WRAP)$|CONNECTWRAP$/;

/** Follows the asynchronous work that begins in chosen turns of the event loop, and all that it starts. */
export class Cleanup {
  readonly #followed = new WeakSet<object>();
  readonly #promises = new Set<number>();
  readonly #operations = new Map<number, { hasRef?(): boolean }>();
  #recording = 0;
  #active = performance.now();

  constructor(hooks: typeof AsyncHooks) {
    const end = (id: number) => {
      if (this.#promises.delete(id) || this.#operations.delete(id)) this.#active = performance.now();
    };
    const hook = hooks.createHook({
      init: (id, type, _trigger, resource) => {
        if (this.#recording === 0 && !this.#followed.has(hooks.executionAsyncResource())) return;
        if (type === "PROMISE") this.#promises.add(id);
        else if (OPERATION.test(type)) this.#operations.set(id, resource);
        else if (type !== "TickObject" && type !== "Immediate") return;
        this.#followed.add(resource);
      },
      before: (id) => {
        // The later calls of an interval, and timers that do not keep the process alive, are background work.
        const resource = hooks.executionAsyncResource() as { hasRef?(): boolean; refresh?: unknown };
        if (resource.refresh && !(this.#operations.has(id) && resource.hasRef?.())) {
          this.#followed.delete(resource);
          this.#operations.delete(id);
        }
        if (this.#operations.has(id)) end(id);
      },
      promiseResolve: end,
      destroy: (id) => void (this.#promises.delete(id) || this.#operations.delete(id)),
    });
    hook.enable();
  }

  /** Follows the work that begins during the rest of this turn. */
  record(): void {
    setImmediate(() => this.#recording--);
    this.#recording++;
    this.#active = performance.now();
  }

  /** Whether promises are pending. Some, such as the losers of a race, never settle. */
  get waiting(): boolean {
    return this.#promises.size > 0;
  }

  /** How long the work has shown no sign of life. */
  get idleFor(): number {
    const busy = [...this.#operations.values()].some((operation) => operation.hasRef?.() ?? true);
    return busy ? 0 : performance.now() - this.#active;
  }
}
