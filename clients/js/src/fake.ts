// The server of the test client. It speaks the wire protocol, so that tests run the same code as a worker.
import { type Client, platform, type QueueState } from "./client.js";
import { describe, invalid } from "./errors.js";
import type { WireInfo } from "./handle.js";
import { toMillis } from "./options.js";
import type { Receipt } from "./producer.js";
import { type Leases, Run } from "./run.js";
import type { ResultPage } from "./steps.js";
import type { Reply, Request, Transport } from "./transport.js";
import * as wire from "./wire.js";

/** Ends a test whose job snoozes for ever. */
const MAX_RUNS = 10_000;
/** The server's limits, so that a test finds a value that is too large. */
const MAX_RESULT = 64 << 10;
const MAX_CHECKPOINT = 256 << 10;

interface FakeJob {
  seq: number;
  queue: QueueState;
  subject: string;
  task: string;
  headers: wire.Headers;
  payload: string;
  published: string;
  /** On the virtual clock. */
  due: number;
  runs: number;
  /** The batches and the signal that it waits for. */
  after: string[];
  signal?: string;
  signals: Map<string, string>;
  run?: Run;
  end?: { state: "done" | "dead" | "cancelled"; result?: string; reason?: string; error?: string };
}

type Body = Partial<Record<"id" | "tenant" | "batch" | "name" | "value" | "wait", string>> & { seq?: number };

const list = (names: string | undefined) => names?.split(",") ?? [];
const priority = (job: FakeJob) => Number(job.headers["Holdfast-Priority"] ?? 4);
const ackOf = (job: FakeJob) => `$JS.ACK.${job.queue.name}.workers.1.${job.seq}.${job.runs}.0.0`;
const refusal = (code: number, description: string) => ({ error: { err_code: code, description } });

export class FakeServer implements Transport, Leases {
  readonly jobs: FakeJob[] = [];
  /** The jobs by ID, unique name, key and batch. */
  readonly #index = new Map<string, FakeJob[]>();
  readonly #open = new Set<FakeJob>();
  readonly #active = new Set<Promise<unknown>>();
  #now = 0;

  constructor(readonly client: Client) {}

  async request({ subject, data, headers }: Request): Promise<Reply> {
    const [, , , verb = "", name = ""] = subject.split(".");
    const answer = headers
      ? this.#enqueue(subject, wire.decodeFields(data))
      : await this.#answer(verb, this.client.queues.get(name)!, JSON.parse(wire.toText(data)) as Body);
    return { data: wire.toBytes(JSON.stringify(answer)), coalesced: false };
  }

  problem = () => Promise.resolve(undefined);
  close = () => Promise.resolve();

  async drain(): Promise<void> {
    await Promise.all([...this.client.queues.values()].map((queue) => queue.producer.idle()));
    for (let job; (job = this.#next()) ?? this.#active.size > 0;) {
      const failure = job ? await this.#run(job) : void (await Promise.race(this.#active));
      if (failure) throw failure.error;
    }
  }

  progress(lease: number, header: string): void {
    Object.assign(this.jobs[lease - 1]!.headers, wire.decodeHeaders(header));
  }

  ask(lease: number, headers: string, body: string): Promise<string> {
    return Promise.resolve(this.#reply(this.jobs[lease - 1]!, wire.decodeHeaders(headers), body));
  }

  #reply(job: FakeJob, headers: wire.Headers, body: string): string {
    if (job.end) return wire.CANCELLED;
    if (atob(headers["Holdfast-Checkpoint"] ?? "").length > MAX_CHECKPOINT) return wire.TOO_LARGE;
    Object.assign(job.headers, headers);
    const [verb, first = "", second = ""] = body.split(" ");
    if (verb === "+SNOOZE") job.due = this.#after(first);
    if (verb === "+WAIT") job.after = [first];
    if (verb !== "+SIGNAL") return "";
    if (job.signals.has(first)) return `+VALUE ${job.signals.get(first)}`;
    if (second === "0s") return "-ERR no signal";
    job.signal = first;
    job.due = this.#after(second);
    return "";
  }

  #after(delay = "0s"): number {
    return delay === "forever" ? Infinity : this.#now + toMillis(delay, "delay");
  }

  /** Returns the jobs of a queue and tenant that have this value in a header. */
  #find(queue: QueueState, tenant: string | undefined, header: string, value: string | undefined): FakeJob[] {
    if (value === undefined) return [];
    const key = JSON.stringify([queue.name, tenant, header, value]);
    if (!this.#index.has(key)) this.#index.set(key, []);
    return this.#index.get(key)!;
  }

  #sharing(job: FakeJob, header: string, value = job.headers[header]): FakeJob[] {
    return this.#find(job.queue, job.headers["Holdfast-Tenant"], header, value);
  }

  #enqueue(subject: string, fields: string[]): object {
    const tokens = subject.split(".");
    const queues = [...this.client.queues.values()];
    const queue = queues.find(({ name, tenantToken }) => name.toLowerCase() === tokens[tenantToken === 1 ? 1 : 0])!;
    const receipts: Receipt[] = [];
    for (let i = 0; i < fields.length; i += 2) {
      const headers = wire.decodeHeaders(fields[i]!);
      if (queue.tenantToken) headers["Holdfast-Tenant"] = tokens[queue.tenantToken - 1]!;
      const at = headers["Holdfast-Deliver-At"];
      const due = at ? this.#now + Math.max(Date.parse(at) - Date.now(), 0) : this.#after(headers["Holdfast-Delay"]);
      const task = wire.taskOf(subject, queue.tenantToken ?? 0);
      const job = { seq: this.jobs.length + 1, queue, subject, task, headers, payload: fields[i + 1]!, due, runs: 0 };
      const published = new Date().toISOString();
      receipts.push(this.#store({ ...job, published, after: list(headers["Holdfast-After"]), signals: new Map() }));
    }
    return {
      seqs: receipts.map(({ seq }) => seq),
      duplicates: receipts.flatMap(({ duplicate }, i) => (duplicate ? [i] : [])),
    };
  }

  #store(job: FakeJob): Receipt {
    const { headers } = job;
    const place = headers["Holdfast-Position"] && `${headers["Holdfast-Batch"]} ${headers["Holdfast-Position"]}`;
    let named = this.#sharing(job, "Holdfast-Id").at(-1);
    if (headers["Holdfast-Reuse-Id"] && named?.end && named.end.state !== "done") named = undefined;
    const unique = this.#sharing(job, "Holdfast-Unique").findLast((other) => !other.end && other.task === job.task);
    const earlier = this.#sharing(job, "place", place)[0] ?? named ?? (headers["Holdfast-Replace"] ? undefined : unique);
    for (const batch of list(headers["Holdfast-Batch"])) {
      if (!earlier || !place) this.#sharing(job, "Holdfast-Batch", batch).push(earlier ?? job);
    }
    if (earlier) return { seq: earlier.seq, duplicate: true };
    if (unique && !unique.run) this.#end(unique, { state: "cancelled", reason: "replaced" });
    for (const header of ["Holdfast-Id", "Holdfast-Unique", "Holdfast-Key"]) this.#sharing(job, header).push(job);
    this.#sharing(job, "place", place).push(job);
    this.jobs.push(job);
    this.#open.add(job);
    return { seq: job.seq, duplicate: false };
  }

  async #answer(verb: string, queue: QueueState, body: Body): Promise<object> {
    if (verb === "DECLARE") return { tenant_token: queue.tenantToken };
    if (verb === "SCHEDULE") return {};
    if (verb === "RESULTS") {
      const members = this.#find(queue, body.tenant, "Holdfast-Batch", body.batch);
      const results = members.flatMap(({ seq, end }, position) => (end ? [{ position, seq, ...end }] : []));
      return { pending: members.length - results.length, results } satisfies ResultPage;
    }
    const job = body.seq ? this.jobs[body.seq - 1] : this.#find(queue, body.tenant, "Holdfast-Id", body.id).at(-1);
    if (job?.queue !== queue) return refusal(10037, "job not found");
    if (job.end && (verb === "RUN" || verb === "SIGNAL")) return refusal(10003, "the job has ended");
    if (verb === "CANCEL") this.#cancel(job);
    if (verb === "RUN") Object.assign(job, { due: this.#now, after: [] });
    if (verb === "SIGNAL" && !job.signals.has(body.name!)) {
      job.signals.set(body.name!, wire.fromBase64(body.value));
      if (job.signal === body.name) job.due = this.#now;
    }
    while (body.wait && !job.end) {
      const next = this.#next();
      if (next) await this.#run(next);
      else if (this.#active.size > 0) await Promise.race(this.#active);
      else throw invalid(`job ${job.seq} cannot end in this test: it lacks a handler, or waits for a signal or another job`);
    }
    return this.#info(job);
  }

  #info(job: FakeJob): WireInfo {
    const { seq, subject, headers, published, end } = job;
    const waiting = this.#members(job).some((member) => !member.end);
    return {
      seq,
      subject,
      published,
      state: end?.state ?? (job.run ? "running" : waiting ? "waiting" : job.due > this.#now ? "delayed" : "ready"),
      id: headers["Holdfast-Id"],
      key: headers["Holdfast-Key"],
      tenant: headers["Holdfast-Tenant"],
      progress: headers["Holdfast-Progress"],
      checkpoint: headers["Holdfast-Checkpoint"],
      priority: priority(job),
      attempts: job.runs > 0 && (job.run ?? end) ? 1 : 0,
      data: wire.toBase64(job.payload),
      size: wire.toBytes(job.payload).length,
      result: end?.result,
      reason: end?.reason,
      errors: end?.error ? [{ time: published, reason: end.reason!, text: end.error }] : [],
    };
  }

  #cancel(job: FakeJob): void {
    this.#end(job, { state: "cancelled" });
    job.run?.stop("cancelled");
    for (const other of this.#open) {
      const parent = other.headers["Holdfast-Parent"];
      if (parent && wire.parseAck(parent).seq === job.seq) this.#cancel(other);
    }
  }

  #end(job: FakeJob, end: FakeJob["end"]): void {
    job.end ??= end;
    this.#open.delete(job);
  }

  #members(job: FakeJob): FakeJob[] {
    return job.after.length === 1
      ? this.#sharing(job, "Holdfast-Batch", job.after[0])
      : job.after.flatMap((batch) => this.#sharing(job, "Holdfast-Batch", batch));
  }

  /** Returns the job that a single worker would run next. */
  #next(): FakeJob | undefined {
    const start = (job: FakeJob) => Math.max(job.due, this.#now);
    let best: FakeJob | undefined;
    for (const job of this.#open) {
      if (best && (start(job) - start(best) || priority(best) - priority(job)) >= 0) continue;
      if (job.run || job.due === Infinity || !job.queue.tasks.has(job.task)) continue;
      const holder = this.#sharing(job, "Holdfast-Key").find((other) => !other.end) ?? job;
      if (holder === job && this.#members(job).every((member) => member.end)) best = job;
    }
    return best;
  }

  async #run(job: FakeJob): Promise<{ error: unknown } | undefined> {
    if (
      job.runs === 0 &&
      !job.headers["Holdfast-On-Failure"] &&
      this.#members(job).some(({ end }) => end?.state !== "done")
    ) {
      return void this.#end(job, { state: "dead", reason: "dependency" });
    }
    if (++job.runs > MAX_RUNS)
      throw invalid(`job ${job.seq} of task ${job.task} was suspended ${MAX_RUNS} times in this test`);
    this.#now = Math.max(this.#now, job.due);
    job.after = [];
    job.signal = undefined;
    const delivery = { lease: job.seq, ack: ackOf(job), headers: wire.encodeHeaders(job.headers), payload: job.payload };
    const run = (job.run = new Run(job.queue.tasks.get(job.task)!, delivery, this));
    const running = platform.inFreshContext?.(() => run.execute()) ?? run.execute();
    this.#active.add(running);
    const outcome = await running;
    this.#active.delete(running);
    job.run = undefined;
    const result = outcome.body.startsWith("+ACK") ? outcome.body.slice(5) : undefined;
    const tooLarge = wire.toBytes(result ?? "").length > MAX_RESULT;
    const failure = tooLarge ? { error: invalid("the handler succeeded, but its result is too large") } : outcome.failure;
    const reason = tooLarge || outcome.body.startsWith("+TERM") ? "term" : "nak";
    if (failure) this.#end(job, { state: "dead", reason, error: describe(failure.error) });
    else if (result !== undefined) this.#end(job, { state: "done", result: wire.toBase64(result) });
    return failure;
  }
}
