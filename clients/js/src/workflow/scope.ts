// Tells a durable call whether it is inside a step's function, and limits the time of that function.
import { HoldfastError } from "../errors.js";
import { onAbort } from "../runtime/abort.js";
import { platform } from "../runtime/platform.js";
import type { Host } from "./host.js";

const MAX_TIMER = 2 ** 31 - 1;

let currentScope: object | undefined;

/** Replaces `platform.stepScope` outside Node, where only the test client runs handlers. */
const untilFirstAwait = {
  getStore: () => currentScope,
  run<T>(scope: object, work: () => T): T {
    const outer = currentScope;
    currentScope = scope;
    try {
      return work();
    } finally {
      currentScope = outer;
    }
  },
};

export const stepScope = () => platform.stepScope ?? untilFirstAwait;

/** One call of a step's function. */
export class StepTry {
  /** The names of the steps inside it. */
  readonly inner: string[] = [];
  ended = false;
  /** Withdraws the values that it has emitted, if there are any. */
  withdraw: (() => void) | undefined;
  /** The outermost try of an ordinary step around it. */
  readonly outer: StepTry | undefined;
  /** The innermost try of a nesting step, which may be this one. */
  readonly nest: StepTry | undefined;
  /** With a timeout, it takes the place of the job's signal. */
  #signal: AbortSignal | undefined;
  readonly #innerTries: StepTry[] = [];
  #timedOut = false;

  constructor(
    private readonly run: Pick<Host, "clock" | "signal">,
    readonly name: string,
    place: { outer?: StepTry; nest?: StepTry | undefined; nests?: boolean } = {},
  ) {
    this.outer = place.outer;
    this.nest = place.nests ? this : (place.outer ?? place).nest;
    if (this.outer) this.outer.#innerTries.push(this);
  }

  get signal(): AbortSignal | undefined {
    return (this.outer ?? this).#signal;
  }

  get timedOut(): boolean {
    return (this.outer ?? this).#timedOut;
  }

  /** Whether its code continues although nobody gets its value. Its durable calls would collide with those of the next try. */
  get abandoned(): boolean {
    return this.timedOut || (this.nest?.ended ?? false);
  }

  /** Calls the function. After `timeout`, it rejects without waiting for that. */
  call(work: () => unknown, timeout?: number): unknown {
    if (timeout === undefined) return stepScope().run(this, work);
    const { clock, signal } = this.run;
    const controller = new AbortController();
    this.#signal = controller.signal;
    const unwatch = onAbort(signal, () => controller.abort(signal.reason));
    let cancel: () => void;
    return new Promise((resolve, reject) => {
      cancel = clock.after(Math.min(timeout, MAX_TIMER), () => {
        const error = new HoldfastError("timeout", `the try exceeded its timeout of ${timeout} ms`);
        this.#timedOut = true;
        for (const inner of this.#innerTries) if (!inner.ended) inner.fail();
        reject(error);
        controller.abort(error);
      });
      Promise.resolve(stepScope().run(this, work)).then(resolve, reject);
    }).finally(() => {
      cancel();
      unwatch();
    });
  }

  fail(): void {
    if (!this.ended) this.withdraw?.();
    this.ended = true;
  }

  /** Returns the innermost try of this run from which the caller descends. */
  static current(run: object): StepTry | undefined {
    const scope = stepScope().getStore();
    return scope instanceof StepTry && scope.run === run ? scope : undefined;
  }
}
