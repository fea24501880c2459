// The suite's command manage.
import type { LimitHandle, Queue, RunningWorker, TenantHandle } from "@holdfast-mq/client";

export const workers = new Map<string, RunningWorker>();

async function collect<Item>(items: AsyncIterable<Item>, describe: (item: Item) => unknown): Promise<unknown[]> {
  const found: unknown[] = [];
  for await (const item of items) found.push(describe(item));
  return found;
}

async function manageTenant(tenant: TenantHandle, call: string, fields: Record<string, never>): Promise<unknown> {
  const { max_running: maxRunning, rate, burst, weight, max_jobs: maxJobs, service } = fields;
  if (call === "configure") return tenant.configure({ maxRunning, rate, burst, weight, maxJobs, service });
  if (call === "pause" || call === "resume" || call === "erase") return tenant[call]();
  if (call === "redrive") return tenant.redrive(fields);
  return withWireNames(await tenant.info());
}

async function manageLimit(limit: LimitHandle, call: string, fields: Record<string, never>): Promise<unknown> {
  const { max_running: maxRunning, ...others } = fields;
  if (call === "configure") return limit.configure({ maxRunning, ...others });
  return call === "pause" || call === "resume" || call === "remove" ? limit[call]() : withWireNames(await limit.info());
}

const withWireNames = (info: object): unknown =>
  JSON.parse(JSON.stringify(info).replace(/max([A-Z])/g, (_, c: string) => `max_${c.toLowerCase()}`));

export async function manage(queue: Queue, call: string, fields: Record<string, never>): Promise<unknown> {
  const { of_tenant: tenant, of_limit: limit, all_tenants: allTenants, ...others } = fields;
  if (limit !== undefined) return manageLimit(queue.limit(...(limit as [string])), call, others);
  if (tenant !== undefined) return manageTenant(queue.tenant(tenant), call, others);
  switch (call) {
    case "configure":
      return queue.configure({
        rate: fields.rate,
        burst: fields.burst,
        tenantBurst: fields.tenant_burst,
        maxRunning: fields.max_running,
        tenantRate: fields.tenant_rate,
        tenantMaxRunning: fields.tenant_max_running,
        tenantMaxJobs: fields.tenant_max_jobs,
        history: fields.history_ms && `${Number(fields.history_ms)}ms`,
        historyMaxRecords: fields.history_max_records,
        service: fields.service,
      });
    case "pause":
    case "resume":
    case "counts":
    case "redrive":
    case "cancel":
      return queue[call](allTenants === undefined ? others : { ...others, allTenants });
    case "purge": {
      const { skip_failure_tasks: skipFailureTasks, ...filter } = fields;
      return queue.purge({ ...filter, skipFailureTasks });
    }
    case "jobs":
      return collect(queue.jobs(fields), ({ task, state, args }) => ({ task, state, args }));
    case "schedules":
      return collect(queue.schedules(), ({ name, task, pattern, next }) => ({ name, task, pattern, next: next.length }));
    case "schedule_tenants":
      return collect(queue.schedules(), ({ tenant }) => tenant);
    case "concurrency":
      return void (workers.get(queue.name)!.concurrency = Number(fields.jobs));
    case "cancel_unique": {
      const job = queue.task(String(fields.task)).job({ unique: String(fields.unique) }, { tenant: fields.tenant });
      await job.cancel();
      return (await job.info()).seq;
    }
    default:
      throw new Error(`unknown call ${call}`);
  }
}
