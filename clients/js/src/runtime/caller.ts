// Tells a call whether it comes from the handler of a job.
import { platform } from "./platform.js";

export interface Caller {
  /** It is removed when the run ends, because the context may live longer. */
  job: { queue: { name: string }; seq: number; headers: Readonly<Record<string, string>> } | undefined;
}

/** Calls a run's handler. */
export function asHandler<T>(caller: Caller, work: () => T): T {
  return platform.callerScope ? platform.callerScope.run(caller, work) : work();
}

const callingJob = () => (platform.callerScope?.getStore() as Caller | undefined)?.job;

/** Returns the tenant of the running job from whose handler the caller descends. */
export const tenantOfCaller = () => callingJob()?.headers["Holdfast-Tenant"];

/** Returns the sequence of that job if it belongs to this queue. */
export function seqOfCaller(queue: string): number | undefined {
  const job = callingJob();
  return job?.queue.name === queue ? job.seq : undefined;
}
