// Type tests. `npm run check` compiles this file, and fails if an expected error is missing. It never runs.
import { Holdfast, type Job, type JobFailedError, type JobHandle } from "@holdfast-mq/client";
import { TestClient } from "@holdfast-mq/client/testing";
import { z } from "zod";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<Actual>(value: Actual): {
  is<Wanted>(...proof: Same<Actual, Wanted> extends true ? [] : [never]): void;
};

interface Order {
  number: number;
}

const holdfast = new Holdfast();
const queue = holdfast.queue("ORDERS");
const ship = queue.task("ship", (order: Order) => Promise.resolve({ parcel: order.number, at: new Date() }));
const ping = queue.task("ping", () => {});
const remote = queue.task<{ url: string }, string>("remote", { priority: "low" });
const parsed = queue.task("parsed", { schema: z.object({ when: z.iso.date().transform((day) => new Date(day)) }) }, (args) =>
  args.when.getTime(),
);

export async function producers(error: JobFailedError): Promise<void> {
  typeOf(await (await ship.enqueue({ number: 1 })).result()).is<{ parcel: number; at: string }>();
  typeOf(await (await ping.enqueue()).result()).is<null>();
  typeOf(await remote.job("id").result()).is<string>();
  typeOf(await (await parsed.enqueue({ when: "2030-01-01" })).result()).is<number>();
  typeOf(await (await ship.fanOut([{ number: 1 }], remote, { url: "u" })).result()).is<string>();
  typeOf(await queue.job({ seq: 17 }).result()).is<unknown>();
  typeOf(new TestClient(holdfast).enqueued(remote)[0]!.args).is<{ url: string }>();
  typeOf(error.code).is<"dead" | "cancelled">();
  await ship.fanOut([], ping);
  await ship.enqueue({ number: 1 }, { delay: "1d12h", timeout: 500, backoff: { base: "1s", max: "5m" } });

  // @ts-expect-error: the check itself can fail
  typeOf(await remote.job("id").result()).is<number>();
  // @ts-expect-error: a field has the wrong type
  await ship.enqueue({ number: "1" });
  // @ts-expect-error: the arguments are missing
  await ship.enqueue();
  // @ts-expect-error: the task takes no arguments
  await ping.enqueue({ number: 1 });
  // @ts-expect-error: enqueue takes the schema's input, not its output
  await parsed.enqueue({ when: new Date() });
  // @ts-expect-error: one of many jobs is wrong
  await ship.enqueueMany([{ args: { number: 1 } }, { args: {} }]);
  // @ts-expect-error: the arguments of a schedule are checked too
  await ship.schedule("daily", "@daily", { url: "u" });
  // @ts-expect-error: and those of an outbox row
  await ship.outboxRow({});
  // @ts-expect-error: the join needs arguments
  await ship.fanOut([], remote);
  // @ts-expect-error: the join's arguments are wrong
  await ship.fanOut([], remote, { url: 1 });
  // @ts-expect-error: there is no such priority
  await ship.enqueue({ number: 1 }, { priority: "highest" });
  // @ts-expect-error: that is no duration
  await ship.enqueue({ number: 1 }, { delay: "5 weeks" });
  // @ts-expect-error: an ID cannot be the default of a task
  queue.task("same", { id: "one" });
  // @ts-expect-error: the handler does not return the declared result
  remote.handle(() => 1);
  // @ts-expect-error: the handler does not take the schema's output
  queue.task("other", { schema: z.string() }, (count: number) => count);
}

export async function steps(job: Job): Promise<void> {
  typeOf(await job.step("date", () => new Date())).is<string>();
  typeOf(await job.step("list", () => Promise.resolve([1]))).is<number[]>();
  typeOf(await job.waitFor<{ ok: boolean }>("answer", "1h")).is<{ ok: boolean } | undefined>();
  typeOf(await job.waitFor<boolean>("answer")).is<boolean>();
  typeOf(await job.map("all", remote, [{ url: "u" }])).is<string[]>();
  typeOf(await job.results(parsed)).is<number[]>();
  // @ts-expect-error: the items are not the task's arguments
  await job.map("all", remote, [{}]);
}

export async function workflows(job: Job): Promise<void> {
  const flow = queue.workflow("flow", { onFailure: ship }, (order: Order & { note: string }, job) =>
    job.step("a", () => order.note),
  );
  typeOf(await flow.job("id").result()).is<string>();
  queue.task("without-arguments", { onFailure: ping }, (order: Order) => order.number);
  // @ts-expect-error: the failure task does not take the workflow's arguments
  queue.workflow("mismatch", { onFailure: remote }, (order: Order, job) => order.number + job.seq);
  typeOf(await job.receive<string>("next", "chat", "1h")).is<string | undefined>();
  typeOf(await job.waitForAny<number>("next", { topics: ["chat"] })).is<{ name: string; value: number }>();
  typeOf(await job.ask("q", null)).is<boolean>();
  typeOf(await job.ask("q", null, { timeout: "1h" })).is<boolean | undefined>();
  typeOf(await job.ask("q", null, { schema: z.string() })).is<string>();
  typeOf(await job.ask("q", null, { schema: z.number(), timeout: "1h" })).is<number | undefined>();
  // @ts-expect-error: only a schema gives the answer another type
  await job.ask<string>("q", null, {});
  const [first] = await job.map("all", remote, [{ url: "u" }], { settled: true });
  typeOf(first!.status === "fulfilled" ? first!.value : first!.reason.step).is<string>();
  typeOf((await flow.job("id").signal("go")).duplicate).is<boolean>();
  return flow.job("id").signal("go");
}

export function failures(job: Job): Job["failure"][] {
  typeOf(job.failure!.children).is<Record<string, Record<number, unknown>>>();
  typeOf({ ...job.failure! }.seq).is<number>();
  const base = { task: "order", seq: 1, state: "dead", steps: {} } as const;
  return [{ ...base, children: {} }];
}

export function fakes(): [Job, Partial<Job>, JobHandle] {
  const part: Pick<Job, "attempt" | "progress"> = { attempt: 1, progress() {} };
  return [part as Job, { attempt: 1, log() {} }, { cancel: () => Promise.resolve() } as JobHandle];
}
