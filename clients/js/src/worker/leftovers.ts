// Warns of the schedules and the tasks of a service that a worker's code no longer has.
import { timers } from "../runtime/globals.js";
import type { QueueState } from "./queue.js";

/** How long after a worker's start its process may still declare schedules. */
const START_TIME = 3000;
/** The server checks no more schedules than this. */
export const MAX_DECLARED = 1000;

/** Tells the server what the process declares, and logs its warnings. It returns a function that stops it. */
export function reportLeftovers(queue: QueueState, service: string | undefined): () => void {
  const stopped = new AbortController();
  const ask = async () => {
    const code = { tasks: [...queue.tasks.keys()], schedules: [...queue.schedules] };
    const request = { tenant_token: queue.tenantToken || undefined, service, tasks: service && code.tasks, code };
    // The worker reports an outage by itself.
    const reply = await queue
      .call<{ warnings?: string[] }>("DECLARE", request, { signal: stopped.signal })
      .catch(() => undefined);
    return reply?.warnings ?? [];
  };
  const log = (warnings: string[]) => warnings.forEach((warning) => queue.log.once(`queue ${queue.name}: ${warning}`));
  if (queue.schedules.size > 0) void ask(); // The worker may not live until the timer.
  const timer = timers.setTimeout(() => void ask().then(log), START_TIME);
  return () => {
    timers.clearTimeout(timer);
    stopped.abort();
  };
}
