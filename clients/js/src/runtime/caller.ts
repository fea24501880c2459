// Tells an enqueue whether it comes from the handler of a tenant's job.
import { platform } from "./platform.js";

export interface Caller {
  /** It is removed when the run ends, because the context may live longer. */
  tenant: string | undefined;
}

/** Calls a run's handler. Following its awaits has a cost, so a job without a tenant skips that. */
export function asHandler<T>(caller: Caller, work: () => T): T {
  return caller.tenant && platform.callerScope ? platform.callerScope.run(caller, work) : work();
}

/** Returns the tenant of the running job from whose handler the caller descends. */
export const tenantOfCaller = () => platform.callerScope?.getStore()?.tenant;
