// Handles the signals that would end the process, for all its workers.
//
// A listener takes away Node's default action, so a process with an HTTP server would outlive its workers. This module
// therefore ends it, if it does not end by itself.
import { processWide } from "../runtime/globals.js";
import { platform } from "../runtime/platform.js";
import { endSubprocesses } from "../worker/subprocesses.js";
import type { Drainable, Supervisor } from "../worker/worker.js";
import { Cleanup } from "./cleanup.js";
import { PendingWork } from "./pending.js";

const STOP_SIGNALS: NodeJS.Signals[] = ["SIGTERM", "SIGINT"];
/** These start a shutdown only if the application gives them no meaning. Node uses SIGUSR1 for its debugger. */
const OTHER_SIGNALS: NodeJS.Signals[] = ["SIGHUP", "SIGQUIT", "SIGUSR2"];
const SIGNALS = [...STOP_SIGNALS, ...OTHER_SIGNALS];
/** A launcher such as npx forwards a signal that its process group has already received. */
const REPEAT_TIME = 1000;
/** How long the process stays after the application's cleanup, or other work, has finished. */
const SETTLE_TIME = 1000;
/** The shortest wait for cleanup that cannot be followed. */
const MIN_PATIENCE = 5000;

const workers = new Set<Drainable>();
/** The workers that have ended while some of their handlers were still running. */
let unfinished: Drainable[] = [];
let shutdown: Shutdown | undefined;

const signalled = () => [...workers].filter((worker) => !worker.ignoresSignals);
const countServers = () => process.getActiveResourcesInfo().filter((type) => type === "TCPServerWrap").length;
const hasUnfinishedHandlers = () => unfinished.some((worker) => worker.hasHandlers());

/** The listeners of all copies of this package. */
const ownListeners = processWide("signalListeners", new WeakSet<object>());

/** Counts the listeners of the package signal-exit, versions 3 and 4. They ignore a signal that has another listener. */
function countPassiveListeners(): number {
  const emitters = [
    Reflect.get(process, "__signal_exit_emitter__"),
    Reflect.get(globalThis, Symbol.for("signal-exit emitter")),
  ] as ({ count?: number } | undefined)[];
  return emitters.reduce((sum, emitter) => sum + (emitter?.count ?? 0), 0);
}

function applicationHandles(signal: NodeJS.Signals): boolean {
  return process.listeners(signal).filter((listener) => !ownListeners.has(listener)).length > countPassiveListeners();
}

class Shutdown {
  readonly #servers = countServers();
  readonly #grace = Math.max(0, ...signalled().map((worker) => worker.grace));
  readonly #patience = Math.max(MIN_PATIENCE, this.#grace);
  readonly #warn = signalled()[0]?.warn;
  readonly #drained = new Set<object>();
  readonly #cleanup = platform.asyncHooks && new Cleanup(platform.asyncHooks);
  readonly #pending = new PendingWork();
  #graceEnd = performance.now() + this.#grace;
  /** When the first SIGTERM or SIGINT arrived, and whether the application has a handler for it too. */
  #stop: { at: number; shared: boolean } | undefined;
  #lastWork: { at: number; description: string } | undefined;
  /** When the last worker ended. */
  #drainedAt = performance.now();
  #restarted = false;
  readonly #warnings = new Set<string>();

  constructor(private readonly cause: NodeJS.Signals) {
    watchExit();
    for (const worker of signalled()) worker.drain(false);
    setInterval(() => this.#poll(), 100).unref();
  }

  /** Handles SIGTERM or SIGINT. Other signals never end the grace period, because a terminal that closes may send two. */
  stop(signal: NodeJS.Signals): void {
    if (!this.#stop) {
      this.#stop = { at: performance.now(), shared: applicationHandles(signal) };
      if (this.#stop.shared) this.#cleanup?.record();
      return;
    }
    if (performance.now() - this.#stop.at < REPEAT_TIME) return;
    this.#graceEnd = 0;
    for (const worker of signalled()) worker.drain(true);
    if (signalled().length === 0 && !applicationHandles(signal)) process.exit(signal === "SIGINT" ? 130 : 143);
  }

  /** Ends the process by the signal that would have killed it, unless a stop was requested. Service managers tell these apart. */
  raiseSignal(): void {
    if (this.#stop || process.exitCode) return;
    // The first process of a container is immune to its own signals.
    process.exitCode = 128 + (process.getBuiltinModule?.("node:os").constants.signals[this.cause] ?? 0);
    process.removeAllListeners(this.cause);
    process.kill(process.pid, this.cause);
  }

  /** Reports whether a worker of this queue has already drained. A loop that restarts it would never finish. */
  holds(queue: object): boolean {
    if (!this.#drained.has(queue)) return false;
    // Node would report the pending `await` of a module as an error.
    if (!this.#restarted) process.once("beforeExit", () => process.exit());
    this.#restarted = true;
    return true;
  }

  ended(worker: Drainable): void {
    if (![...workers].some(({ queue }) => queue === worker.queue)) this.#drained.add(worker.queue);
    this.#drainedAt = performance.now();
    this.#cleanup?.record();
  }

  #poll(): void {
    if (workers.size > 0) return;
    const now = performance.now();
    // The subprocess of an unfinished handler is not worth a wait, and cannot be told from others.
    const description = this.#pending.find(!hasUnfinishedHandlers(), this.#graceEnd - now);
    if (description) this.#lastWork = { at: now, description };
    if (!this.#cleanedUp()) {
      if (now - this.#drainedAt < MIN_PATIENCE + SETTLE_TIME) return;
      const awaited = this.#stop?.shared ? "the application's handler of the signal" : "the code that follows work()";
      return this.#warnOnce("cleanup", `the process waits for ${awaited}; to exit sooner, call process.exit() there`);
    }
    if (now >= this.#graceEnd || !this.#lastWork || now - this.#lastWork.at >= SETTLE_TIME) return process.exit();
    if (!description) return;
    const remedy = "to exit sooner, end it after work() resolves, or repeat the signal";
    this.#warnOnce("pending", `${description} gets the rest of the grace period; ${remedy}`);
  }

  #warnOnce(kind: string, message: string): void {
    if (!this.#warnings.has(kind)) this.#warn?.(`the workers have stopped, and ${message}`);
    this.#warnings.add(kind);
  }

  /** Reports whether the code behind `work`, and the application's signal handlers, have finished. */
  #cleanedUp(): boolean {
    // A closed server is waiting for its last requests, for as long as the application likes.
    const closing = countServers() < this.#servers;
    if (this.#stop?.shared) {
      if (closing && process.getActiveResourcesInfo().includes("TCPSocketWrap")) return false;
      // A handler may only have set a flag for other code.
      if (performance.now() - this.#stop.at < this.#patience) return false;
    }
    const { waiting = false, idleFor = Infinity } = this.#cleanup ?? {};
    return idleFor >= ((waiting && !this.#restarted) || closing ? this.#patience : SETTLE_TIME);
  }
}

function onSignal(signal: NodeJS.Signals): void {
  const stops = STOP_SIGNALS.includes(signal);
  if (!stops && applicationHandles(signal)) return;
  shutdown ??= new Shutdown(signal);
  if (stops) shutdown.stop(signal);
}
ownListeners.add(onSignal);

function onExit(): void {
  endSubprocesses(unfinished.filter((worker) => worker.hasHandlers()));
  shutdown?.raiseSignal();
}

/** Makes `onExit` the last listener of the exit. */
function watchExit(): void {
  process.off("exit", onExit).on("exit", onExit);
}

function register(worker: Drainable): () => void {
  workers.add(worker);
  if (!worker.ignoresSignals) {
    if (shutdown) worker.drain(false);
    // It runs first, because a `once` listener cannot be counted after its call.
    else if (signalled().length === 1) for (const name of SIGNALS) process.prependListener(name, onSignal);
  }
  return () => {
    workers.delete(worker);
    unfinished = [...unfinished, worker].filter((ended) => ended.hasHandlers());
    if (shutdown || unfinished.length > 0) watchExit();
    else process.off("exit", onExit);
    shutdown?.ended(worker);
    if (!shutdown && signalled().length === 0) for (const name of SIGNALS) process.off(name, onSignal);
  };
}

export const supervisor: Supervisor = { register, isHeldByShutdown: (queue) => shutdown?.holds(queue) ?? false };
