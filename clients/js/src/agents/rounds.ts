// Joins the calls of `generateText`, between which an agent waits for approvals, into one run with one limit and one result.

/** The limit of a `ToolLoopAgent` without `stopWhen`. */
const DEFAULT_STEPS = 20;

type StopCondition = (run: { steps: object[] }) => boolean | PromiseLike<boolean>;

interface Totals {
  steps: object[];
  totalUsage: object;
}

/** Ends a round whose approved tools have run, before it calls the model. */
export class LimitReached extends Error {
  /** @param lastMessage It has the results of those tools, unless the provider runs them. */
  constructor(readonly lastMessage: unknown) {
    super("the agent's stop condition is met");
  }
}

export class Rounds {
  /** The steps of the finished rounds. */
  readonly steps: object[] = [];
  #usage: unknown;
  #wasMet = false;

  /** @param hasSavedReply Reports whether the job has saved the agent's next call of the model. */
  constructor(private readonly hasSavedReply: () => boolean) {}

  /** Adds a round's result, and gives that the steps and the usage of all rounds. */
  add(result: Totals): void {
    this.#usage = this.steps.length === 0 ? result.totalUsage : sum(this.#usage, result.totalUsage);
    for (const step of result.steps) this.steps.push(Object.assign(step, { stepNumber: this.steps.length }));
    Object.assign(result, { steps: [...this.steps], totalUsage: this.#usage });
  }

  /** Reports whether the run ends after these steps of its current round. A saved call takes precedence over the code. */
  async mustStop(stopWhen: unknown, latest: object[]): Promise<boolean> {
    const steps = [...this.steps, ...latest];
    const conditions = [stopWhen ?? (() => steps.length >= DEFAULT_STEPS)].flat() as StopCondition[];
    const results = await Promise.all(conditions.map(async (condition) => condition({ steps })));
    this.#wasMet ||= results.some(Boolean); // A count of steps matches only once.
    return this.#wasMet && !this.hasSavedReply();
  }
}

/** Adds two usages. As in the SDK, a sum has no `raw` usage of a provider. */
function sum(first: unknown, second: unknown): unknown {
  if (typeof first === "number" && typeof second === "number") return first + second;
  if (typeof first !== "object" || typeof second !== "object" || !first || !second) return first ?? second;
  const names = Object.keys({ ...first, ...second }).filter((name) => name !== "raw");
  return Object.fromEntries(names.map((name) => [name, sum(Reflect.get(first, name), Reflect.get(second, name))]));
}
