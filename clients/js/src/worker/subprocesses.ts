// Ends the subprocesses that unfinished handlers would leave behind. It needs Linux's /proc, and does nothing elsewhere.
import { performance } from "../runtime/globals.js";

/** The module is loaded on demand, because edge runtimes import this file. */
const loadFileSystem = () => process.getBuiltinModule?.("node:fs");

/** The time between SIGTERM and SIGKILL. */
const TERM_TIME = 2000;
const POLL_TIME = 20;

interface Process {
  pid: number;
  parent: number;
  session: number;
}

function listProcesses(): Process[] {
  const fs = loadFileSystem();
  if (!fs?.existsSync("/proc/self/stat")) return [];
  const pids = fs.readdirSync("/proc").map(Number).filter(Number.isInteger);
  return pids.flatMap((pid) => {
    try {
      const stat = fs.readFileSync(`/proc/${pid}/stat`, "latin1");
      // The command's name, in parentheses, may contain anything.
      const [state, parent, , session] = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
      if (state === "Z") return []; // It has ended, and waits for its parent.
      return { pid, parent: Number(parent), session: Number(session) };
    } catch {
      return []; // It has just ended.
    }
  });
}

/**
 * Returns the descendants of this process, except those in a session of their own, as with `detached: true`.
 *
 * @param spared Further processes to leave out, with their descendants.
 * @param known Earlier descendants, whose parents may have ended since.
 */
export function findSubprocesses(spared: (pid: number) => boolean = () => false, known: number[] = []): number[] {
  try {
    const processes = listProcesses();
    const family = new Set(processes.filter(({ pid }) => pid === process.pid || known.includes(pid)));
    for (const { pid, session } of family) {
      const children = processes.filter((other) => other.parent === pid && other.session === session && !spared(other.pid));
      children.forEach((child) => family.add(child));
    }
    return [...family].map(({ pid }) => pid).filter((pid) => pid !== process.pid);
  } catch {
    return []; // Node's permission model may deny /proc, which must not prevent the exit.
  }
}

/** The rule of one worker. */
export interface SubprocessRule {
  /** The subprocesses that ran before its start, and so belong to no handler. */
  readonly earlierSubprocesses: readonly number[];
}

/**
 * Ends the subprocesses that the handlers of these workers may have started, with SIGTERM and then SIGKILL.
 * It blocks the thread. Call it just before the exit, so that no handler takes their end for the end of their work.
 */
export function endSubprocesses(workers: SubprocessRule[]): void {
  if (workers.length === 0) return;
  const spared = (pid: number) => workers.every((worker) => worker.earlierSubprocesses.includes(pid));
  let left = findSubprocesses(spared);
  for (const pid of left) send(pid, "SIGTERM");
  for (const end = performance.now() + TERM_TIME; left.length > 0 && performance.now() < end;) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, POLL_TIME);
    left = findSubprocesses(spared, left);
  }
  for (const pid of left) send(pid, "SIGKILL");
}

function send(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // It has just ended, or belongs to another user.
  }
}
