// Notices workflows that wait for a lock or a limiter which a suspended run holds. Such a run never releases anything.

/** How long the runs of a task may all wait outside durable calls, until one has recovered from a longer wait. */
const PATIENCE = 30_000;
const CAUSE = "probably for a lock or a concurrency limiter that a suspended run still holds";

export interface WatchedRun {
  readonly task: string;
  /** Since when its workflow has waited outside any durable call, if it does. */
  readonly outsideSince: number | undefined;
  readonly stopped: Error | undefined;
}

export class Stalls {
  /** Whether a workflow of this worker has been suspended. Until then, no run can have left a lock behind. */
  hasSuspended = false;
  #stalled: { run: WatchedRun; since: number } | undefined;
  readonly #patience = new Map<string, number>();

  /** @param report Gets the problem when it begins, and nothing when it ends. */
  constructor(private readonly report: (problem: string | undefined) => void) {}

  check(runs: ReadonlyMap<number, WatchedRun>, now: number): void {
    if (!this.hasSuspended) return;
    if (this.#stalled) return this.#checkRecovery(this.#stalled.run, this.#stalled.since, now);
    for (const [task, ofTask] of Map.groupBy(runs.values(), (run) => run.task)) {
      // A run that is in a durable call may hold the lock, and then releases it.
      if (ofTask.some(({ outsideSince }) => outsideSince === undefined)) continue;
      const patience = this.#patience.get(task) ?? PATIENCE;
      const run = ofTask.find(({ outsideSince }) => now - outsideSince! >= patience);
      if (!run) continue;
      this.#stalled = { run, since: run.outsideSince! };
      const problem = `the jobs of task ${task} have waited outside any durable call for ${Math.round(patience / 1000)} s`;
      return this.report(`${problem}, ${CAUSE}; use those inside a step, and restart the worker`);
    }
  }

  #checkRecovery(run: WatchedRun, since: number, now: number): void {
    if (run.outsideSince === since) return;
    if (!run.stopped) this.#patience.set(run.task, 2 * (now - since)); // It was only slow.
    this.#stalled = undefined;
    this.report(undefined);
  }
}
