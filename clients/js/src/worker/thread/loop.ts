// Shows the connection threads whether the application's event loop is blocked, and by which job.
import type * as AsyncHooks from "node:async_hooks";

/** The cells that all workers of a process share. The first two belong to the event loop, and the rest to `Finding`. */
const CELLS = { pulse: 0, holder: 1, identified: 2, working: 3, hung: 4 };
/** A job is named by its worker's number times this, plus its lease. */
const LEASES_PER_WORKER = 2 ** 36;
/** How long the loop may stand still before it counts as blocked. It is well below the shortest timeout of a job. */
export const BLOCK_TIME = 500;
/** How long an observation stays valid. */
const MEMORY = 1000;
/** The most time that one sample counts, because a longer gap means that the whole process was frozen. */
const MAX_SAMPLE = 200;

/**
 * What a worker tells the others about a blocked loop: the job that blocks it is `identified`, a job is still `working`
 * within its time, or the loop is `hung`.
 */
type Finding = "identified" | "working" | "hung";

const OWNER = Symbol("holdfast.job");
type Resource = { [OWNER]?: number };

/** The event loop's side. */
export class LoopReporter {
  readonly cells = new Float64Array(new SharedArrayBuffer(8 * Object.keys(CELLS).length));
  /** Whether the holder is also known after a handler's first wait. */
  following = false;

  pulse(): void {
    this.cells[CELLS.pulse]!++;
  }

  enter(worker: number, lease: number): void {
    this.cells[CELLS.holder] = worker * LEASES_PER_WORKER + lease;
  }

  leave(): void {
    this.cells[CELLS.holder] = 0;
  }

  /** Follows later jobs through their callbacks. This costs about as much as an AsyncLocalStorage. */
  follow(hooks: typeof AsyncHooks): void {
    const { cells } = this;
    const outer: number[] = [];
    this.following = true;
    const hook = hooks.createHook({
      init(_id, _type, _trigger, resource: Resource) {
        if (cells[CELLS.holder] || resource[OWNER]) resource[OWNER] = cells[CELLS.holder];
      },
      before() {
        outer.push(cells[CELLS.holder]!);
        cells[CELLS.holder] = (hooks.executionAsyncResource() as Resource)[OWNER] ?? 0;
      },
      after() {
        cells[CELLS.holder] = outer.pop() ?? 0;
      },
    });
    hook.enable();
  }
}

/** A connection thread's side, for one worker. */
export class LoopMonitor {
  /** How long the loop has not turned. */
  blockedFor = 0;
  /** How much of that time it has had the same holder. */
  heldFor = 0;
  #pulse = -1;
  #holder = 0;
  #holderSeen = 0;
  #sampled = performance.now();

  constructor(
    private readonly cells: Float64Array,
    private readonly worker: number,
    private readonly requestPulse: () => void,
  ) {}

  get blocked(): boolean {
    return this.blockedFor >= BLOCK_TIME;
  }

  /** Whether the code of some job is running at this moment. */
  get inHandler(): boolean {
    return this.cells[CELLS.holder] !== 0;
  }

  /** The lease of the job that holds the loop. It is none of this worker's if the job is unknown or another worker's. */
  get holder(): number {
    return this.#holder - this.worker * LEASES_PER_WORKER;
  }

  /** Observes the loop, and returns the time since the last call. */
  sample(): number {
    const now = performance.now();
    const elapsed = Math.min(now - this.#sampled, MAX_SAMPLE);
    this.#sampled = now;
    const turned = this.cells[CELLS.pulse] !== this.#pulse;
    if (turned) {
      this.#pulse = this.cells[CELLS.pulse]!;
      this.requestPulse();
    }
    let holder = this.cells[CELLS.holder]!;
    // An endless chain of promises has no holder between its links.
    if (holder !== 0) this.#holderSeen = now;
    else if (!turned && now - this.#holderSeen < 3 * MEMORY) holder = this.#holder;
    this.blockedFor = turned ? 0 : this.blockedFor + elapsed;
    this.heldFor = turned || holder !== this.#holder ? 0 : this.heldFor + elapsed;
    this.#holder = holder;
    return elapsed;
  }

  share(finding: Finding): void {
    this.cells[CELLS[finding]] = Date.now() + MEMORY;
  }

  /** Reports whether any worker has just shared this finding. */
  is(finding: Finding): boolean {
    return this.blocked && Date.now() < this.cells[CELLS[finding]]!;
  }
}
