// Ends the subprocesses that unfinished handlers would leave behind. It needs Linux's /proc, and does nothing elsewhere.

/** The module is loaded on demand, because edge runtimes import this file. */
const loadFileSystem = () => process.getBuiltinModule?.("node:fs");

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
      const [, parent, , session] = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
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
 */
export function findSubprocesses(spared: (pid: number) => boolean = () => false): number[] {
  try {
    const processes = listProcesses();
    const family = processes.filter(({ pid }) => pid === process.pid);
    for (const { pid, session } of family) {
      family.push(...processes.filter((other) => other.parent === pid && other.session === session && !spared(other.pid)));
    }
    return family.slice(1).map(({ pid }) => pid);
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
 * Kills the subprocesses that the handlers of these workers may have started.
 * Call it just before the exit, so that no handler takes their end for the end of their work.
 */
export function endSubprocesses(workers: SubprocessRule[]): void {
  if (workers.length === 0) return;
  findSubprocesses((pid) => workers.every((worker) => worker.earlierSubprocesses.includes(pid))).forEach(kill);
}

function kill(pid: number): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch {
    // It has just ended, or belongs to another user.
  }
}
