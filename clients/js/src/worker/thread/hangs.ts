// Keeps track of handlers that do not stop, and decides when only a new process can help.
import type { SubprocessRule } from "../subprocesses.js";
import type { LoopMonitor } from "./loop.js";
import type { ConsumerConfig } from "./protocol.js";

/** How long a handler may continue after it was told to stop, before it is abandoned. */
export const OVERRUN = 15_000;
/** How long a hung process stays, so that its last replies are confirmed. */
const EXIT_DELAY = 5000;
const MIN_LIMIT = 10;
/** How long a worker at its limit of abandoned handlers waits for one to return. */
const RECOVERY_TIME = 60_000;

interface Abandoned {
  /** Names its job and task. */
  readonly job: string;
  readonly subject: string;
  readonly since: number;
  /** When its timeout ends or has ended. Until then it may only be slow, and never ends the worker. */
  readonly deadline: number;
  /** The ack subject, if a late success may still finish the job. */
  readonly ack: string | undefined;
}

/** The effects on the process that work while its event loop is blocked. */
export interface Emergency {
  log(message: string): void;
  exit(worker: SubprocessRule): void;
}

export class Hangs {
  /** The abandoned handlers that are still running, by lease. */
  readonly abandoned = new Map<number, Abandoned>();
  /** Why the event loop counts as hung. */
  #hung: string | undefined;
  #exitAt: number | undefined;

  constructor(
    private readonly loop: LoopMonitor,
    private readonly config: ConsumerConfig,
    private readonly emergency: Emergency,
  ) {}

  /** Why the worker takes no jobs, and a restart would help. */
  get problem(): string | undefined {
    const { size } = this.abandoned;
    return (
      this.#hung ??
      (size < this.#limit ? undefined : `${size} abandoned handlers are still running, so the worker takes no jobs`)
    );
  }

  /** Whether the worker has been at its limit for so long that it should end. */
  get hopeless(): boolean {
    if (this.abandoned.size < this.#limit || !this.config.exitOnHang) return false;
    const before = performance.now() - RECOVERY_TIME;
    return (
      [...this.abandoned.values()].filter(({ since, deadline }) => Math.max(since, deadline) <= before).length >= this.#limit
    );
  }

  get #limit(): number {
    return Math.max(this.config.concurrency, MIN_LIMIT);
  }

  /** Checks the event loop, given the leases of the handlers that are not abandoned. */
  check(running: ReadonlyMap<number, unknown>): void {
    const { loop, config, emergency } = this;
    if (loop.blocked && (running.has(loop.holder) || this.abandoned.has(loop.holder))) loop.share("identified");
    if (loop.blocked && running.size > 0) loop.share("working");
    const culprits = loop.heldFor >= OVERRUN ? this.#culprits() : undefined;
    if (!culprits) return (this.#hung = this.#exitAt = undefined);
    loop.share("hung");
    const jobs = culprits.map(({ job }) => job).join(" or ");
    const hung = `the event loop is blocked by ${jobs ? `the abandoned handler of ${jobs}` : "code outside this worker's jobs"}`;
    if (hung !== this.#hung) emergency.log(`queue ${config.queue}: ${hung}, so the worker takes no jobs`);
    this.#hung = hung;

    const now = performance.now();
    if (!config.exitOnHang || culprits.length === 0 || culprits.some(({ deadline }) => now < deadline + OVERRUN)) return;
    if (now < (this.#exitAt ??= now + EXIT_DELAY)) return;
    this.#exitAt = Infinity;
    emergency.log(`queue ${config.queue}: ${hung}; the process exits so that it can be restarted (option exitOnHang)`);
    emergency.exit(this.config);
  }

  /** Returns the abandoned handlers that may hold the loop, or nothing if another job may hold it. */
  #culprits(): Abandoned[] | undefined {
    const holder = this.abandoned.get(this.loop.holder);
    if (holder) return [holder];
    if (this.loop.is("identified") || this.loop.is("working")) return undefined;
    return [...this.abandoned.values()].filter(({ since }) => performance.now() - since <= this.loop.blockedFor);
  }
}
