// The test client's redrive, which brings a dead job back together with the relatives that it needs.
import { SKIP_CAUSES } from "../codec/info.js";
import { type Head, History, type Saved } from "../workflow/history.js";
import { FakeJournal } from "./journal.js";
import type { FakeJob } from "./server.js";

export interface Relatives {
  jobs: FakeJob[];
  /** The options of the request. */
  alone: boolean;
  retryFailed: boolean;
  replay: boolean;
  restart: boolean;
  hasLetter(job: FakeJob): boolean;
  /** Returns why a job that has failed cannot run again. */
  reasonToSkip(job: FakeJob): string | undefined;
  /** Returns the members of the batches in its header `Holdfast-After`. */
  dependencies(job: FakeJob): FakeJob[];
  revive(job: FakeJob): void;
}

const batchOf = ({ headers }: FakeJob) => headers["Holdfast-Batch"]?.split(",")[0] ?? "";

/** Returns the failures that a job has acted on and died of, and the calls that were done after the first. */
function replayedFailures({ journal }: FakeJob): { fatal: Saved[]; later: string[] } {
  const history = new History();
  history.addLines(journal.lines.join(""));
  const fatal = history.outcomes().filter(({ acted, name }) => acted && history.escaped.includes(name));
  const later = history.outcomes().filter(({ state, order }) => state === "done" && order > (fatal[0]?.order ?? Infinity));
  return { fatal, later: later.map(({ name }) => name) };
}

/** Returns a warning for each failure that a job would die of again. */
function describeReplays(job: FakeJob): string[] {
  const { fatal, later } = replayedFailures(job);
  const remedy = "Unless one of those has undone earlier work, redrive with retryFailed";
  return fatal.map(({ kind, name }) => {
    const problem = `job ${job.seq} died of the failure of ${kind} "${name}", and would die of it again`;
    return `${problem}. Saved after the failure: ${JSON.stringify(later)}. ${remedy}`;
  });
}

/** Makes a job that has just been revived try a call again. */
function retryCall(job: FakeJob, { kind, name, batch, count }: Saved): void {
  const heads: Head[] = [
    { kind: "retry", name },
    { kind: "forget", name },
  ];
  if (kind === "map") heads.push({ kind, name, state: "waiting", batch, count });
  const revivedAt = parseInt(job.journal.lines.at(-1)!);
  job.journal.append(
    heads.map((head) => JSON.stringify(head)),
    revivedAt,
  );
  job.acted = job.acted?.filter((other) => other !== batch) ?? [];
}

/** Returns the failed jobs without which a job cannot succeed, and those that its death has cancelled. */
function neededBy(job: FakeJob, relatives: Relatives): FakeJob[] {
  const { children, journal, headers } = job;
  const retried = relatives.retryFailed ? replayedFailures(job).fatal : [];
  const acted = job.acted?.filter((batch) => !retried.some((call) => call.batch === batch));
  const isAwaited = (batch: string) =>
    journal.lines.length > 0 ? journal.lines.some((line) => line.includes(batch)) : batch === batchOf(children.at(-1)!);
  return [
    ...(headers["Holdfast-On-Failure"] === "run" ? [] : relatives.dependencies(job)),
    ...children
      .filter((child) => isAwaited(batchOf(child)) && !acted?.includes(batchOf(child)))
      .flatMap((child) => (child.end ? [child] : neededBy(child, relatives))),
    ...relatives.jobs.filter(({ keptFor }) => keptFor === job),
  ].filter(({ end }) => end && end.state !== "done");
}

/** Prepares a dead job for a redrive that runs every step again. */
export function forgetWork(job: FakeJob, jobs: FakeJob[]): void {
  if (job.passedOn) return;
  for (const child of jobs) if (child.parent === job) child.outdated = true;
  Object.assign(job, { journal: new FakeJournal(), children: [], acted: undefined, version: undefined });
  job.output.restarted = true;
  for (const other of jobs) if (other.keptFor === job) Object.assign(other, { keptFor: undefined });
}

/** Reports whether a restarted ancestor does the work of a dead job again. */
function isOutdated({ outdated, parent }: FakeJob, relatives: Relatives): boolean {
  return outdated ?? (parent !== undefined && relatives.hasLetter(parent) && isOutdated(parent, relatives));
}

/** Redrives these dead jobs, and returns the server's reply. */
export function redrive(letters: FakeJob[], relatives: Relatives): object {
  const reply = { redriven: 0, skipped: 0, skipped_for: {} as Record<string, number> };
  const warnings = new Set<string>();

  const redriveTree = (root: FakeJob): string | undefined => {
    if (root.passedOn) return "done";
    const tree = new Set([root]);
    for (const job of tree) {
      for (const other of neededBy(job, relatives)) {
        const reason = relatives.reasonToSkip(other);
        if (other.keptFor && reason && !relatives.alone) {
          const cause = `its death cancelled job ${other.seq}, which cannot continue: ${SKIP_CAUSES[reason]}`;
          warnings.add(`job ${root.seq} was not redriven: ${cause}`);
          return "children";
        }
        if (!reason && (other.keptFor ?? (relatives.hasLetter(other) && !relatives.alone))) tree.add(other);
        else warnings.add(`job ${job.seq} may fail again, because job ${other.seq} did not come back`);
      }
    }
    const hasChosen = relatives.retryFailed || relatives.replay;
    const replays = hasChosen ? [] : [...tree].filter(({ keptFor }) => !keptFor).flatMap(describeReplays);
    for (const text of replays) warnings.add(text);
    if (replays.length > 0) return "replay";
    for (const job of [...tree].reverse()) {
      if (!job.keptFor) reply.redriven++;
      const retried = relatives.retryFailed ? replayedFailures(job).fatal : [];
      relatives.revive(job);
      for (const call of retried) retryCall(job, call);
      Object.assign(job, { keptFor: undefined, redrivenWith: job === root ? undefined : root.seq });
    }
    return undefined;
  };

  for (const job of letters) {
    if (!job.end) continue;
    const reason = isOutdated(job, relatives) ? "superseded" : (relatives.reasonToSkip(job) ?? redriveTree(job));
    if (!reason) continue;
    reply.skipped_for[reason] = (reply.skipped_for[reason] ?? 0) + 1;
    reply.skipped++;
  }
  for (const job of letters.filter(({ end }) => !end)) {
    let topmost = job;
    while (topmost.parent && relatives.hasLetter(topmost.parent)) topmost = topmost.parent;
    if (topmost !== job)
      warnings.add(`job ${topmost.seq}, an ancestor of a redriven job, is still dead: redrive it to finish it`);
  }
  return { ...reply, warnings: Array.from(warnings, (text) => ({ text })) };
}

export const descendants = (job: FakeJob): FakeJob[] => job.children.flatMap((child) => [child, ...descendants(child)]);
