// Tells a durable call whether it is inside a step's function.
import { platform } from "../runtime/platform.js";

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

  constructor(
    private readonly run: object,
    readonly name: string,
    /** The outermost try around it. */
    readonly outer?: StepTry,
  ) {}

  fail(): void {
    this.ended = true;
    this.withdraw?.();
  }

  /** Returns the innermost try of this run from which the caller descends. */
  static current(run: object): StepTry | undefined {
    const scope = stepScope().getStore();
    return scope instanceof StepTry && scope.run === run ? scope : undefined;
  }
}
