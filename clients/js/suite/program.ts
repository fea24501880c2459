// The program that the shared test suite in testenv/clients/suite controls, with JSON lines on its standard streams.
import { AsyncLocalStorage } from "node:async_hooks";
import { writeSync } from "node:fs";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Holdfast, HoldfastError, PermanentError, RetryError, StepFailedError } from "@holdfast-mq/client";
import type { EnqueuedJob, EnqueueOptions, Job, JobHandle, Middleware, Queue, Task } from "@holdfast-mq/client";
import { TestClient } from "@holdfast-mq/client/testing";
import { answer, ask, type AskCommand, listAsks } from "./asks.js";
import { manage, workers } from "./manage.js";
import { follow, type FollowCommand, stream } from "./output.js";

interface Options extends Pick<
  EnqueueOptions,
  "id" | "priority" | "key" | "unique" | "tenant" | "labels" | "batches" | "after"
> {
  at?: string;
  delay_ms?: number;
  max_attempts?: number;
  timeout_ms?: number;
  ttl_ms?: number;
  backoff_ms?: number;
  reuse_id?: boolean;
  run_on_failure?: boolean;
  message?: EnqueueOptions["message"];
  debounce?: { name: string; delay_ms: number; max_ms?: number };
}

/** The fields of all commands. Each command has only some of them. */
interface Command extends AskCommand, FollowCommand {
  id: number;
  do: string;
  queue: string;
  tenant_token?: number;
  task: string;
  args: unknown;
  options?: Options;
  defaults?: Options;
  jobs?: { args: unknown; options?: Options }[];
  items?: unknown[];
  handle?: number;
  job_id?: string;
  seq: number;
  number?: never;
  strict?: boolean;
  health?: string;
  linger?: boolean;
  resizable?: boolean;
  call: string;
  with?: Record<string, never>;
  pattern: string;
  time_zone?: string;
  tasks: string[];
  concurrency?: number;
  service?: string;
  grace_ms?: number;
  signals?: Record<string, unknown>;
  run?: number;
  timeout_ms?: number;
  retry_ms?: number;
  hold?: "tenant" | "limit" | "queue";
  retry_after?: string | null;
  uses_attempt?: true;
  text: string;
  invalid?: boolean;
  catch?: boolean;
  recover?: boolean;
  limit: number;
  style?: string;
  as?: string;
  variants?: Command[];
  workflow?: boolean;
  on_failure?: boolean;
  version?: number;
  children?: "cancel" | "keep" | null;
  on_unread?: "restart";
  on_replace?: "finish" | "cancel";
  message_id?: string;
  remote?: boolean;
  attempts?: number;
  backoff_ms?: number;
  topic: string;
  of?: { signals?: string[]; topics?: string[] };
  calls: Command[];
}

const KINDS = [
  "invalid",
  "rejected",
  "unconfirmed",
  "no_queue",
  "permission",
  "too_old",
  "dead",
  "cancelled",
  "result_lost",
  "unknown_job",
];
const NOT_JSON = 1n;

const context = new AsyncLocalStorage<unknown>();
const block = (ms: number) => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

/** Writes a line before it returns, because the next command may block the event loop. */
function print(line: object): void {
  for (let rest = Buffer.from(`${JSON.stringify(line)}\n`); rest.length > 0;) {
    try {
      rest = rest.subarray(writeSync(1, rest));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EAGAIN") throw error;
    }
  }
}

const succeed = (command: Command, value?: unknown) => print({ id: command.id, ok: value ?? null });

function failure(error: unknown) {
  const other = error instanceof StepFailedError ? "step_failed" : "other";
  const kind = error instanceof HoldfastError && KINDS.includes(error.code) ? error.code : other;
  const not_stored = error instanceof HoldfastError ? error.notStored : undefined;
  const tenant_full = error instanceof HoldfastError ? error.tenantFull : undefined;
  const id_taken = error instanceof HoldfastError ? error.idTaken : undefined;
  return {
    error: { kind, not_stored, tenant_full, id_taken, message: error instanceof Error ? error.message : String(error) },
  };
}

async function tracing(): Promise<Middleware> {
  const api = await import("@opentelemetry/api");
  const { AsyncLocalStorageContextManager } = await import("@opentelemetry/context-async-hooks");
  const { W3CTraceContextPropagator } = await import("@opentelemetry/core");
  const { TracerProvider } = await import("@opentelemetry/sdk-trace");
  const { openTelemetry } = await import("@holdfast-mq/client/otel");
  const provider = new TracerProvider({
    spanProcessors: [
      {
        onStart() {},
        onEnd(span) {
          const { traceId, spanId } = span.spanContext();
          print({
            event: "span",
            name: span.name,
            trace: traceId,
            span: spanId,
            parent: span.parentSpanContext?.spanId ?? "",
          });
        },
        forceFlush: () => Promise.resolve(),
        shutdown: () => Promise.resolve(),
      },
    ],
  });
  api.trace.setGlobalTracerProvider(provider);
  api.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  api.propagation.setGlobalPropagator(new W3CTraceContextPropagator());
  return openTelemetry();
}

function toOptions(options: Options = {}): EnqueueOptions {
  const { at, delay_ms, max_attempts, timeout_ms, ttl_ms, backoff_ms, reuse_id, run_on_failure, debounce, ...same } =
    options;
  return {
    ...same,
    at: at === undefined ? undefined : new Date(at),
    delay: delay_ms,
    maxAttempts: max_attempts,
    timeout: timeout_ms,
    ttl: ttl_ms,
    backoff: backoff_ms,
    reuseId: reuse_id,
    runOnFailure: run_on_failure,
    debounce: debounce && { name: debounce.name, delay: debounce.delay_ms, maxWait: debounce.max_ms },
  };
}

/** The commands that each run of `remote` has yet to execute. */
const runs = new Map<number, { commands: Command[]; wake?: () => void }>();
let lastRun = 0;

async function nextCommand(run: number): Promise<Command> {
  const inbox = runs.get(run) ?? { commands: [] };
  runs.set(run, inbox);
  if (inbox.commands.length === 0) await new Promise<void>((resolve) => (inbox.wake = resolve));
  return inbox.commands.shift()!;
}

async function remoteStep(queue: Queue, { run }: Command, job: Job): Promise<unknown> {
  print({ event: "step", run });
  return obey(queue, run!, job);
}

async function remote(queue: Queue, value: unknown, job: Job): Promise<unknown> {
  const run = ++lastRun;
  const { seq, attempt, version } = job;
  print({ event: "run", run, job_id: job.id, seq, attempt, version, value: value ?? null, failure: job.failure });
  return obey(queue, run, job).finally(() => runs.delete(run));
}

/** Executes the commands of a run until one ends its handler, or the function of its step. */
async function obey(queue: Queue, run: number, job: Job): Promise<unknown> {
  for (;;) {
    const command = await nextCommand(run);
    if (["return", "fail", "permanent", "snooze", "panic", "await_stop"].includes(command.do))
      return await end(command, job);
    try {
      succeed(command, await act(queue, command, job));
    } catch (error) {
      print({ id: command.id, ...failure(error) });
      const recovers = command.recover && error instanceof StepFailedError;
      if (!command.catch && !recovers) throw error;
    }
  }
}

async function act(queue: Queue, command: Command, job: Job): Promise<unknown> {
  switch (command.do) {
    case "step": {
      let ran = false;
      const work = () => {
        ran = true;
        if (command.timeout_ms) return new Promise(() => {});
        return command.remote ? remoteStep(queue, command, job) : command.invalid ? NOT_JSON : command.value;
      };
      const { attempts, backoff_ms: backoff, timeout_ms: timeout } = command;
      const options = (attempts ?? backoff ?? timeout) ? { attempts, backoff, timeout } : undefined;
      const value = await job.step(command.name, work, options);
      return { ran, value: value ?? null };
    }
    case "step_key":
      return job.step(command.name, async () => {
        const key = await job.stepKey();
        if (command.text) throw new PermanentError(key);
        return key;
      });
    case "sleep":
      return job.sleep(command.name, command.ms);
    case "wait_for": {
      const value = await job.waitFor(command.name, command.ms);
      return { received: value !== undefined, value: value ?? null };
    }
    case "receive": {
      const value = await job.receive(command.name, command.topic, command.ms);
      return { received: value !== undefined, value: value ?? null };
    }
    case "receive_all":
      return job.receiveAll(command.name, command.topic, command.ms);
    case "ask":
      return ask(job, command);
    case "wait_any":
      return job.waitForAny(command.name, { ...command.of, timeout: command.ms });
    case "restart":
      return job.restart(command.args);
    case "pool":
      return actInPool(queue, command, job);
    case "seq":
      for (const call of command.calls) await act(queue, call, job);
      return;
    case "saga":
      return act(queue, command.calls[0]!, job).catch(async (error: unknown) => {
        await act(queue, command.calls[1]!, job);
        throw error;
      });
    case "all":
    case "race": {
      const calls = command.calls.map((call) => act(queue, call, job));
      return command.do === "all" ? Promise.all(calls) : Promise.race(calls);
    }
    case "map":
      return job.map(command.name, queue.task<unknown>(command.task), command.items ?? [], {
        labels: command.options?.labels,
      });
    case "enqueue":
      return receipt(await queue.task<unknown>(command.task).enqueue(command.args, toOptions(command.options)));
    case "attempts":
      return { max: job.maxAttempts, last: job.lastAttempt, enqueued: job.enqueuedAt };
    case "labels":
      return job.labels;
    case "manage":
      return manage(queue, command.call, command.with ?? {});
    case "result":
      return handles.get(command.handle!)!.result();
    case "scheduled_at":
      return job.scheduledAt?.getTime() ?? 0;
    case "progress":
      return job.progress(command.text);
    case "emit":
      return job.emit(command.topic, command.invalid ? NOT_JSON : command.value);
    case "log":
      return job.log(command.text);
    case "block":
      return block(command.ms);
    default:
      throw new Error(`unknown action ${command.do}`);
  }
}

async function actInPool(queue: Queue, { calls, limit, style }: Command, job: Job): Promise<unknown> {
  const waiting: (() => void)[] = [];
  const branches = calls.map(async (call, i) => {
    if (i >= limit) await new Promise<void>((resolve) => waiting.push(resolve));
    return act(queue, call, job).finally(() => waiting.shift()?.());
  });
  if (style === "first") return Promise.all(branches);
  const errors = (await Promise.allSettled(branches)).flatMap((end) =>
    end.status === "rejected" ? (end.reason as Error) : [],
  );
  if (errors[0]) throw style === "group" ? new AggregateError(errors, errors.join(" | ")) : errors[0];
  return null;
}

async function end(command: Command, job: Job): Promise<unknown> {
  if (command.do === "await_stop" && !job.abortSignal.aborted) {
    await new Promise((resolve) => job.abortSignal.addEventListener("abort", resolve));
  }
  succeed(command);
  switch (command.do) {
    case "return":
      return command.invalid ? NOT_JSON : command.value;
    case "fail":
      if (command.hold && command.retry_after !== undefined) {
        const { retry_after: after, hold, uses_attempt: usesAttempt } = command;
        throw new RetryError(command.text, { after, hold, usesAttempt });
      }
      throw command.retry_ms === undefined
        ? new Error(command.text)
        : new RetryError(command.text, { after: command.retry_ms, hold: command.hold!, usesAttempt: command.uses_attempt });
    case "permanent":
      throw new PermanentError(command.text);
    case "snooze":
      return job.snooze(command.ms);
    case "panic":
      throw command.text as unknown;
    default:
      throw job.abortSignal.reason;
  }
}

const HANDLERS: Record<string, (args: { ms: number; count: number; bytes: number; value: unknown }, job: Job) => unknown> = {
  crash: () => process.kill(process.pid, "SIGKILL"),
  hang: () => new Promise(() => {}),
  pause: ({ ms }) => sleep(ms),
  busy({ ms }, job) {
    print({ event: "busy", seq: job.seq });
    block(ms);
  },
  async steps({ count, bytes }, job) {
    for (let i = 0; i < count; i++) await job.step(`step-${i}`, () => "x".repeat(bytes));
    return count;
  },
  context({ value }) {
    const found = context.getStore();
    context.enterWith(value);
    return found;
  },
};

async function define(queue: Queue, names: string[], command: Command): Promise<void> {
  const echo: Task<{ value?: unknown } | undefined, unknown> = queue.task("echo");
  if (names.includes("echo")) echo.handle((args) => args?.value);
  if (names.includes("join")) queue.task("join", (_: unknown, job) => job.results(echo));
  const kind = command.workflow ? "workflow" : "task";
  const handler = (args: { value?: unknown } | undefined, job: Job) => remote(queue, args?.value, job);
  const onFailure = command.on_failure ? queue[kind](command.as ? `undo-${command.as}` : "undo", handler) : undefined;
  const { as = "remote", version, children, on_unread: onUnread, on_replace: onReplace } = command;
  if (names.includes("remote"))
    queue[kind](
      as,
      { ...toOptions(command.defaults), onFailure, version, children: children ?? undefined, onUnread, onReplace },
      handler,
    );
  if (names.includes("stream")) queue[kind]("stream", stream);
  for (const variant of command.variants ?? []) await define(queue, ["remote"], variant);
  for (const [name, handler] of Object.entries(HANDLERS)) {
    if (names.includes(name)) queue[name === "steps" ? "workflow" : "task"](name, handler);
  }
  if (names.includes("double")) {
    const { z } = await import("zod");
    queue.task("double", { schema: z.object({ number: z.int() }) }, ({ number }) => 2 * number);
  }
}

async function drain(command: Command): Promise<unknown> {
  const holdfast = new Holdfast();
  const test = new TestClient(holdfast);
  const queue = holdfast.queue(command.queue, { tenantToken: command.tenant_token });
  await define(queue, ["echo", "double", "join", "remote"], command);
  const job = await queue.task<unknown>(command.task).enqueue(command.args);
  for (const [name, value] of Object.entries(command.signals ?? {})) await job.signal(name, value);
  await test.drain();
  return job.result();
}

const testClients = new Map<string, [Holdfast, TestClient]>();

function testClient({ queue }: Command): [Holdfast, TestClient] {
  if (!testClients.has(queue)) {
    const holdfast = new Holdfast();
    testClients.set(queue, [holdfast, new TestClient(holdfast)]);
  }
  return testClients.get(queue)!;
}

const handles = new Map<number, JobHandle>();
const receipt = ({ seq, duplicate }: EnqueuedJob) => ({ seq, duplicate });

async function execute(holdfast: Holdfast, command: Command): Promise<unknown> {
  if (command.do === "drain") return drain(command);
  if (process.env.TEST_CLIENT === "1") [holdfast] = testClient(command);
  const queue = () => holdfast.queue(command.queue, { tenantToken: command.tenant_token });
  const task = (name = command.task) => queue().task<unknown>(name);
  const ref = command.number ?? (command.job_id === undefined ? { seq: command.seq } : { id: command.job_id });
  const job = () =>
    handles.get(command.handle ?? NaN) ?? queue().job(ref, "tenant" in command ? { tenant: command.tenant } : {});
  const keep = (stored: EnqueuedJob) => {
    handles.set(command.id, stored);
    return receipt(stored);
  };
  switch (command.do) {
    case "enqueue": {
      const args = command.invalid ? { value: NaN } : command.args;
      return keep(await context.run("producer", () => task().enqueue(args, toOptions(command.options))));
    }
    case "enqueue_many": {
      const jobs = (command.jobs ?? []).map(({ args, options }) => ({ args, options: toOptions(options) }));
      if (command.strict) return (await task().enqueueAll(jobs)).map(receipt);
      const outcomes = await task()
        .enqueueMany(jobs)
        .catch((error: Error) => error.cause as PromiseSettledResult<EnqueuedJob>[]);
      return outcomes.map((outcome) => (outcome.status === "fulfilled" ? receipt(outcome.value) : failure(outcome.reason)));
    }
    case "fan_out":
      return keep(await task("echo").fanOut(command.items ?? [], task("join"), {}));
    case "info": {
      const { seq, state, attempts, steps, heldBy, dueAt, labels, limit } = await job().info();
      const hold = heldBy === "hold" && { held_by: heldBy, due: dueAt };
      return { seq, state, attempts, steps: steps.map((step) => step.name), ...hold, labels, limit };
    }
    case "result":
      return job().result();
    case "follow":
      return follow(job(), command);
    case "cancel":
      return job().cancel();
    case "redrive":
      return job().redrive();
    case "retry_failed":
      return job().redrive({ retryFailed: true });
    case "redrive_anew":
      return job().redrive({ restart: true });
    case "erase":
      return job().erase();
    case "run_now":
      return job().runNow();
    case "end_wait":
      return job().runNow({ wait: command.name });
    case "signal":
      return job().signal(command.name, command.value ?? null);
    case "send":
      return job().send(command.name, command.value, { id: command.message_id });
    case "asks":
      return listAsks(queue(), command);
    case "answer":
      return answer(queue(), command);
    case "schedule":
      return void (await task().schedule(command.name, command.pattern, command.args, {
        ...toOptions(command.options),
        timeZone: command.time_zone,
      }));
    case "unschedule":
      return queue().unschedule(command.name, command.options);
    case "manage":
      return manage(queue(), command.call, command.with ?? {});
    case "outbox_row":
      return task().outboxRow(command.args, toOptions(command.options));
    case "advance":
      await define(queue(), command.tasks, command);
      return testClient(command)[1].advance(command.ms);
    case "enqueued":
      return testClient(command)[1].enqueued(task()).length;
    case "work":
      await define(queue(), command.tasks, command);
      if (command.linger) createServer().listen(0, "127.0.0.1");
      if (command.resizable) {
        const worker = queue().worker({ concurrency: command.concurrency });
        workers.set(command.queue, worker);
        return worker.done;
      }
      return queue().work({
        concurrency: command.concurrency,
        service: command.service,
        grace: command.grace_ms,
        healthListen: command.health,
      });
    default:
      throw new Error(`unknown command ${command.do}`);
  }
}

async function main(): Promise<void> {
  const holdfast = new Holdfast({
    middleware: process.env.TRACE === "1" ? [await tracing()] : [],
    requestTimeout: process.env.TIMEOUT_MS ? Number(process.env.TIMEOUT_MS) : undefined,
  });
  const exit = () => holdfast.close().then(() => process.exit(0));
  for await (const line of createInterface({ input: process.stdin })) {
    const command = JSON.parse(line) as Command;
    if (command.run === undefined) {
      void execute(holdfast, command)
        .then(
          (value) => succeed(command, value),
          (error) => print({ id: command.id, ...failure(error) }),
        )
        .then(() => (command.do === "work" && !command.linger ? exit() : undefined));
      continue;
    }
    const inbox = runs.get(command.run);
    if (!inbox) print({ id: command.id, ...failure(new Error(`run ${command.run} has ended`)) });
    inbox?.commands.push(command);
    inbox?.wake?.();
  }
  await exit();
}

void main();
