// Declares a worker's queue, and the failure tasks and options of its tasks.
import type { Declared, FailureTask } from "../../transport/requests.js";
import type { ConsumerConfig } from "./protocol.js";

const fingerprint = (task: FailureTask | undefined) =>
  JSON.stringify([task?.task, Object.entries(task?.headers ?? {}).sort()]);

export async function declare(config: ConsumerConfig, send: (request: object) => Promise<Declared>): Promise<Declared> {
  const { tenantToken, service, timeouts, failureTasks, taskOptions } = config;
  const tasks = [...timeouts.keys()];
  const request = { tenant_token: tenantToken || undefined, service, tasks: service && tasks };
  const declared = await send({ ...request, task_options: Object.fromEntries(taskOptions) });
  const known = new Map(Object.entries(declared.failure_tasks ?? {}));
  const changed = tasks.filter((task) => fingerprint(known.get(task)) !== fingerprint(failureTasks.get(task)));
  if (changed.length === 0) return declared;
  const updated = await send({
    ...request,
    failure_tasks: Object.fromEntries(changed.map((task) => [task, failureTasks.get(task) ?? null])),
  });
  return { ...updated, created: declared.created === true };
}
