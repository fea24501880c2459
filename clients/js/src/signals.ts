// Handles SIGTERM and SIGINT for all workers of the process.
//
// A listener takes away Node's default action, so a process with an HTTP server would outlive its workers. This module
// therefore ends it, if it does not end by itself.
import { Cleanup } from "./cleanup.js";
import { platform } from "./client.js";

const SIGNALS = ["SIGTERM", "SIGINT"] as const;
/** A launcher such as npx forwards a signal that its process group has already received. */
const REPEAT_TIME = 1000;
/** How long the process stays after the application's cleanup has finished. */
const SETTLE_TIME = 1000;
/** The shortest wait for cleanup that cannot be followed. */
const MIN_PATIENCE = 5000;

export interface Drainable {
  readonly queue: object;
  readonly grace: number;
  /** It has its own abort signal. */
  readonly ignoresSignals: boolean;
  /** Takes no more jobs, and with `now` ends the grace period. */
  drain(now: boolean): void;
}

const workers = new Set<Drainable>();
let shutdown: Shutdown | undefined;

const signalled = () => [...workers].filter((worker) => !worker.ignoresSignals);
const countServers = () => process.getActiveResourcesInfo().filter((type) => type === "TCPServerWrap").length;

class Shutdown {
  readonly #started = performance.now();
  readonly #servers = countServers();
  readonly #patience = Math.max(MIN_PATIENCE, ...signalled().map((worker) => worker.grace));
  readonly #drained = new Set<object>();
  readonly #cleanup = platform.asyncHooks && new Cleanup(platform.asyncHooks);

  /** @param shared The application has a handler for the signal too. */
  constructor(private readonly shared: boolean) {
    for (const worker of signalled()) worker.drain(false);
    setInterval(() => this.#finished() && process.exit(), 100).unref();
    if (shared) this.#cleanup?.record();
  }

  repeat(signal: NodeJS.Signals): void {
    if (performance.now() - this.#started < REPEAT_TIME) return;
    for (const worker of signalled()) worker.drain(true);
    if (signalled().length === 0 && process.listenerCount(signal) === 1) process.exit(signal === "SIGINT" ? 130 : 143);
  }

  /** Stops a worker that has started after the signal. A loop that restarts its worker would never finish. */
  started(worker: Drainable): void {
    if (this.#drained.has(worker.queue) && [...workers].every(({ queue }) => this.#drained.has(queue))) process.exit();
    worker.drain(false);
  }

  ended(worker: Drainable): void {
    if (![...workers].some(({ queue }) => queue === worker.queue)) this.#drained.add(worker.queue);
    this.#cleanup?.record();
  }

  #finished(): boolean {
    if (workers.size > 0) return false;
    // A closed server is waiting for its last requests, for as long as the application likes.
    const closing = countServers() < this.#servers;
    if (closing && process.getActiveResourcesInfo().includes("TCPSocketWrap") && this.shared) return false;
    // A handler may only have set a flag for other code.
    if (this.shared && performance.now() - this.#started < this.#patience) return false;
    const { waiting = false, idleFor = Infinity } = this.#cleanup ?? {};
    return idleFor >= (waiting || closing ? this.#patience : SETTLE_TIME);
  }
}

function onSignal(signal: NodeJS.Signals): void {
  if (shutdown) shutdown.repeat(signal);
  else shutdown = new Shutdown(process.listenerCount(signal) > 1);
}

/** Registers a running worker. Call the returned function just before the code behind `work` continues. */
export function register(worker: Drainable): () => void {
  workers.add(worker);
  if (!worker.ignoresSignals) {
    if (shutdown) shutdown.started(worker);
    // It runs first, because a `once` listener cannot be counted after its call.
    else if (signalled().length === 1) for (const name of SIGNALS) process.prependListener(name, onSignal);
  }
  return () => {
    workers.delete(worker);
    shutdown?.ended(worker);
    if (!shutdown && signalled().length === 0) for (const name of SIGNALS) process.off(name, onSignal);
  };
}
