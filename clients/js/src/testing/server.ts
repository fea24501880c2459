// The server of the test client. It speaks the wire protocol, so that tests run the same code as a worker.
import type { WireInfo } from "../codec/info.js";
import { stringify } from "../codec/json.js";
import { LABELS, labelsOf } from "../codec/labels.js";
import { toMillis } from "../codec/options.js";
import { OUTPUT } from "../codec/output.js";
import { type ResultPage, tooLarge } from "../codec/results.js";
import { longestHeldWait, MAX_HELD_TIME } from "../codec/retries.js";
import * as wire from "../codec/wire.js";
import { describe, hasCode, invalid, messageOf } from "../errors.js";
import { platform } from "../runtime/platform.js";
import type { Receipt } from "../transport/producer.js";
import type { Reply, Request, Transport } from "../transport/transport.js";
import type { QueueState } from "../worker/queue.js";
import { type Delivery, findHandler, hasJournal, type Leases, type Outcome, Run } from "../worker/run.js";
import {
  describeJob,
  describeLostResult,
  describePutOff,
  describeUnread,
  putOff,
  splitSuccess,
  type Unread,
} from "../workflow/ending.js";
import { type Clock, systemClock } from "../workflow/host.js";
import type { Effects, Wait } from "../workflow/journal.js";
import { idleThread } from "./idle.js";
import { FakeJournal, finishes } from "./journal.js";
import { FakeManagement } from "./manage.js";
import { FakeOutput, type OutputRequest } from "./output.js";
import { descendants } from "./redrive.js";
import { BatchRules, type Carried, checkJob, cutMessage, inheritLabels } from "./rules.js";
import { FakeSchedules, type ScheduleRequest } from "./schedules.js";

/** Ends a test whose job snoozes for ever. */
const MAX_RUNS = 10_000;
/** The server's limits, so that a test finds a value that is too large. */
const MAX_RESULT = 4 << 20;
const MAX_WAITS = 64;
/** The headers that a failure job does not take from the failed job. */
const NOT_INHERITED = /^(Nats|X-Holdfast|Holdfast)-(?!Tenant$|Labels$|Priority$|Scheduled-At$)/;
/** The headers that the dead letter of unread messages does not take from the job that is done. */
const NOT_IN_UNREAD_LETTER =
  /^(Nats|X-Holdfast|Holdfast)-(?!(Tenant|Labels|Key|Priority|Max-Attempts|Backoff|Timeout|Scheduled-At|Failure)$)/;

export interface FakeJob {
  seq: number;
  queue: QueueState;
  subject: string;
  task: string;
  headers: wire.Headers;
  payload: string;
  published: string;
  /** On the virtual clock. */
  due: number;
  /** When a chain of debounced jobs runs at the latest. */
  latest: number;
  runs: number;
  /** The attempts, backoff and timeout that its task had when it started. */
  declared?: wire.Headers | undefined;
  /** The failed attempts since its last progress. */
  failures: number;
  /** The times of its runs that have failed without using an attempt. */
  held?: number[] | undefined;
  /** The batches that it waits for. */
  after: string[];
  /** The open waits of a suspended workflow. */
  waits?: Wait[];
  journal: FakeJournal;
  output: FakeOutput;
  /** The job whose failure it handles. */
  failed?: FakeJob;
  /** The jobs with the key of that job, among which this one is first until it ends. */
  heldKey?: FakeJob[] | undefined;
  version?: number;
  /** Why the code could not read it in its last run. */
  putOff?: string;
  children: FakeJob[];
  parent?: FakeJob | undefined;
  /** The other parents that have published a duplicate of it. */
  sharers?: FakeJob[];
  /** Its end cancels its descendants, by its own option. */
  cancelsChildren?: boolean;
  /** It has the option `onReplace: "finish"`. */
  alwaysFinishes?: boolean;
  /** It has lost its unique name. Unless it `finishes`, its current run is its last. */
  replaced?: boolean;
  /** An ancestor with that option has ended. */
  cascaded?: boolean;
  /** The dead ancestor whose redrive resumes this cancelled job, and the job whose redrive has brought it back. */
  keptFor?: FakeJob | undefined;
  /** A redrive has restarted its parent, which starts new children. */
  outdated?: true;
  /** It only keeps the unread messages of a job that is done. */
  passedOn?: true;
  redrivenWith?: number | undefined;
  /** The batches on whose failures it has acted. */
  acted?: (string | undefined)[];
  erased?: boolean;
  /** It has no record and no failure job, and its ID is free. */
  purged?: boolean;
  errors: string[];
  /** The fields of its last error. */
  errorFields?: Record<string, unknown>;
  expires: number;
  endedAt?: number;
  run?: Run;
  end?: { state: "done" | "dead" | "cancelled"; result?: string; reason?: string; error?: string; keepsWork?: boolean };
}

/** The options of `+RESTART` and `+DONE`. */
interface NextRound {
  signals?: string[];
  version?: number;
  on_unread?: "restart";
}

type Body = Partial<
  Record<"id" | "tenant" | "batch" | "name" | "topic" | "message_id" | "ask" | "value" | "wait" | "wait_name", string>
> & {
  seq?: number;
} & OutputRequest;

type Admission = Partial<Receipt> & { problem?: string; reason?: string };

const list = (names: string | undefined) => names?.split(",") ?? [];
/** Returns the ID of a job, or else its default ID. */
const idOf = ({ seq, headers }: FakeJob) => headers["Holdfast-Id"] ?? `job-${seq}-test`;
const priority = (job: FakeJob) => Number(job.headers["Holdfast-Priority"] ?? 4);
const ackOf = (job: FakeJob) =>
  `$JS.ACK.${job.queue.name}.workers.${job.failures + 1}.${job.seq}.${job.runs}.${Date.parse(job.published)}000000.0`;
/** Returns the descendants that end with a job. A child that another parent awaits continues, and may pass to that parent. */
function releaseDescendants(job: FakeJob, forGood: boolean, family = descendants(job)): FakeJob[] {
  return [...job.children].flatMap((child) => {
    const heir = child.sharers?.find((other) => !other.end && !family.includes(other));
    if (child.end ?? !heir) return [child, ...releaseDescendants(child, forGood, family)];
    if (forGood) heir.children.push(...job.children.splice(job.children.indexOf(child), 1));
    return [];
  });
}
const isNewerThanCode = ({ queue, task, version = 0 }: FakeJob) =>
  version > (queue.tasks.get(task)?.workflowOptions.version ?? 0);
const awaitsChildren = ({ failed }: FakeJob) =>
  (failed?.cancelsChildren ?? failed?.cascaded) && descendants(failed).some(({ run }) => run);
const nameOf = ({ seq, task, queue }: FakeJob) => describeJob(seq, task, queue.name);
/** Whether a job has lost its unique name, and may only finish its round. */
const isSuperseded = ({ journal, alwaysFinishes, headers }: FakeJob) =>
  journal.hasBegun && !alwaysFinishes && !("Holdfast-Unique" in headers);
const isTimer = ({ signals, topics, ask, batch }: Wait) => !(signals ?? topics ?? ask ?? batch);

const areEndless = (waits: Wait[]) => waits.every(({ until, batch }) => until === Infinity && !batch);
const refusal = (code: number, description: string, reason?: string) => ({ error: { err_code: code, description, reason } });

/** Counts the waits of a reply that are more than a timer. */
function countWaits(body: string): number {
  const { waits = [] } = JSON.parse(/(?:^|\n)\+AWAIT (.*)/s.exec(body)?.[1] ?? "{}") as { waits?: Wait[] };
  return waits.filter((wait) => !isTimer(wait)).length;
}

/** Returns the limits of a job's task, which the job keeps once it has started. */
function declaredLimits({ queue, task, declared }: FakeJob): wire.Headers {
  const options = declared ?? queue.tasks.get(task)?.declaredOptions() ?? {};
  return Object.fromEntries(Object.entries(options).filter(([name]) => name !== "Holdfast-Priority"));
}

const headersWithLimits = (job: FakeJob): wire.Headers => ({ ...declaredLimits(job), ...job.headers });

function policy(job: FakeJob) {
  const headers = headersWithLimits(job);
  const [base = 1000, max = 21_600_000] = list(headers["Holdfast-Backoff"]).map((span) => toMillis(span, "backoff"));
  return { attempts: Number(headers["Holdfast-Max-Attempts"] ?? 30), base, max: Math.max(base, max) };
}

export class FakeServer implements Transport, Leases {
  readonly jobs: FakeJob[] = [];
  /** The jobs by ID, unique name, key and batch. */
  readonly #index = new Map<string, FakeJob[]>();
  readonly #open = new Set<FakeJob>();
  readonly #active = new Set<Promise<unknown>>();
  readonly #batches = new BatchRules();
  readonly schedules = new FakeSchedules((...firing) => {
    const { seq, duplicate = false } = this.#store(this.#create(...firing));
    return seq === undefined ? undefined : { job: this.jobs[seq - 1]!, duplicate };
  });
  readonly maxAttempts = 30;
  /** The jobs that were put off since the test last asked to run jobs. */
  readonly #putOff = new Set<FakeJob>();
  readonly #management = new FakeManagement({
    jobs: this.jobs,
    schedules: this.schedules,
    info: (job) => this.#info(job),
    cancel: (job) => this.#cancelOne(job),
    cancelTree: (job) => this.#cancel(job),
    dependencies: (job) =>
      list(job.headers["Holdfast-After"]).flatMap((batch) => this.#sharing(job, "Holdfast-Batch", batch)),
    revive: (job) => {
      const isWorkflow = job.journal.lines.length > 0;
      if (isWorkflow) job.journal.append(['{"kind":"redrive"}'], this.now);
      if (isWorkflow || !job.keptFor) Object.assign(job, { due: this.now, waits: undefined });
      job.declared = undefined;
      this.#open.add(
        Object.assign(job, { end: undefined, endedAt: undefined, failures: 0, held: undefined, cascaded: false }),
      );
    },
  });
  readonly epoch = Date.now();
  /** The virtual clock, which counts from the epoch. */
  now = 0;

  constructor(private readonly client: { readonly queues: ReadonlyMap<string, QueueState> }) {}

  async request({ subject, data, headers }: Request): Promise<Reply> {
    const [, , , verb = "", name = ""] = subject.split(".");
    const answer = headers?.["Holdfast-Jobs"]
      ? this.#enqueue(subject, wire.decodeFields(data))
      : await this.#answer(verb, this.client.queues.get(name)!, JSON.parse(wire.toText(data)) as Body);
    return {
      data: wire.toBytes("lines" in answer || "jobs" in answer ? stringify(answer) : JSON.stringify(answer)),
      coalesced: false,
    };
  }

  problem = () => Promise.resolve(undefined);
  close = () => Promise.resolve();
  workerThread = idleThread;

  /** Lets the jobs that were put off run again, because the test may have replaced their code. */
  retryPutOff(): void {
    this.#putOff.clear();
  }

  /** Runs the jobs that are due until this time. */
  async drain(until = Infinity): Promise<void> {
    await Promise.all([...this.client.queues.values()].map((queue) => queue.producer.idle()));
    for (let job; (job = this.#next(until)) ?? this.#active.size > 0;) {
      const failure = job ? await this.#run(job, until) : void (await Promise.race(this.#active));
      if (failure) throw failure.error;
    }
    if (until < Infinity) this.now = Math.max(this.now, until);
  }

  /** Like `drain`, but schedules fire too. */
  async advance(until: number): Promise<void> {
    for (let more = true; more;) {
      await this.drain(this.now);
      const firing = this.schedules.nextFiring - this.epoch;
      await this.drain(Math.min(firing, until));
      more = firing <= until;
      if (more) this.schedules.fire(this.epoch + this.now);
    }
  }

  /** Returns when a job is due, which for a suspended workflow is the time of its first event. */
  dueAt(job: FakeJob): number {
    return job.waits ? this.#events(job, job.waits)[0]!.time : job.due;
  }

  deliver(job: FakeJob): Delivery {
    const { seq, payload, journal } = job;
    const headers = headersWithLimits(job);
    Object.assign(job, {
      declared: declaredLimits(job),
      runs: job.runs + 1,
      due: this.now,
      after: [],
      waits: undefined,
      putOff: undefined,
    });
    job.output.beginRun(job.failures + 1);
    const count = journal.lines.length > 0 ? `Holdfast-Journal: ${journal.lines.length}\r\n` : "";
    const version = job.version ? `Holdfast-Journal-Version: ${job.version}\r\n` : "";
    const alias = "Holdfast-Id" in headers ? "" : `X-Holdfast-Alias: ${idOf(job)}\r\n`;
    return { lease: seq, ack: ackOf(job), headers: wire.encodeHeaders(headers) + alias + count + version, payload };
  }

  replyLate(ack: string, body: string): void {
    const job = this.jobs[wire.parseAck(ack).seq - 1]!;
    if (Number(ack.split(".").at(-3)) !== job.runs) return;
    job.journal.append([`{"kind":"busy","ms":${body.slice("+WAKE ".length)}}`], this.now);
    job.waits = undefined;
  }

  /** Failed tries are in the job's errors, and stay out of a test's output. */
  reportFailure(): void {}

  progress(lease: number, header: string): void {
    Object.assign(this.jobs[lease - 1]!.headers, wire.decodeHeaders(header));
  }

  ask(lease: number, headers: string, body: string): Promise<string> {
    const job = this.jobs[lease - 1]!;
    const { [OUTPUT]: output, [wire.HOLD]: hold, ...others } = wire.decodeHeaders(headers);
    if (hold && !(hold.startsWith("limit") && this.#management.limits.covers(job)))
      this.#management.holds.add(job, hold, this.now);
    const answer = this.#reply(job, others, body);
    if (!answer.startsWith("-ERR")) job.output.apply(output, job.end?.state === "cancelled");
    return Promise.resolve(answer);
  }

  #reply(job: FakeJob, headers: wire.Headers, body: string): string {
    if (countWaits(body) > MAX_WAITS) return `${wire.TOO_LARGE}: a job has at most ${MAX_WAITS} open waits; use waitForAny`;
    if (body.startsWith("+JOURNAL")) return this.#append(job, body);
    if (job.end) return wire.CANCELLED;
    Object.assign(job.headers, headers);
    const [verb, first = "", second = ""] = body.split(" ");
    if (verb === "+AWAIT") return this.#await(job, body.slice("+AWAIT ".length));
    if (verb === "+READ") return `+LINES\n${(second ? job.failed! : job).journal.lines.slice(Number(first)).join("")}`;
    if (verb === "+POLICY") return `+POLICY ${JSON.stringify(policy(job))}`;
    if (verb === "+RESULTS")
      return `+RESULTS ${JSON.stringify(this.#results(this.#sharing(job, "Holdfast-Batch", second)))}`;
    if (verb === "+RESTART" && isSuperseded(job)) this.#end(job, { state: "cancelled", reason: "replaced" });
    else if (verb === "+RESTART") {
      const [options = "", payload = ""] = body.slice("+RESTART ".length).split("\n");
      this.#restart(job, JSON.parse(options) as NextRound, payload);
    }
    if (verb === "+SNOOZE") job.due = this.#after(first);
    if (verb === "+SNOOZE" && job.due > this.now) job.held = undefined;
    if (verb === "+WAIT") job.after = [first];
    return "";
  }

  #append(job: FakeJob, body: string): string {
    const [first = "", ...lines] = body.split("\n");
    const options = JSON.parse(first.slice("+JOURNAL ".length)) as Effects & {
      at: number;
      count: number;
      progress?: boolean;
      version?: number;
      children?: "cancel";
      on_replace?: "finish";
    };
    if (options.at !== job.journal.lines.length) return `-ERR bad journal: the next index is not ${options.at}`;
    const error = job.journal.append(lines.splice(0, options.count), this.now, options);
    if (!error && options.at === 0) job.version = options.version;
    if (!error && options.children) job.cancelsChildren = true;
    if (!error && options.on_replace) job.alwaysFinishes = true;
    if (!error && options.acted) job.acted = [...(job.acted ?? []), ...options.acted.map(({ batch }) => batch)];
    if (options.errors) job.errorFields = undefined;
    job.errors.push(...(options.errors ?? []));
    if (options.progress) Object.assign(job, { failures: 0, held: undefined });
    return error ?? (lines[0] || job.end ? this.#reply(job, {}, lines.join("\n")) : `+SAVED ${this.now}`);
  }

  #await(job: FakeJob, json: string): string {
    const { now } = this;
    const { suspend, waits } = JSON.parse(json) as { suspend: boolean; waits: Wait[] };
    for (const wait of waits) wait.until ??= now + (wait.timeout ?? Infinity);
    const events = this.#events(job, waits).filter(({ time }) => time <= now);
    if (events.length > 0 || !suspend) return `+EVENTS ${JSON.stringify({ now, saved: now, events })}`;
    if (areEndless(waits) && isSuperseded(job)) this.#end(job, { state: "cancelled", reason: "replaced" });
    else job.waits = waits;
    job.journal.asks.suspendOn(waits);
    return "";
  }

  #events(job: FakeJob, waits: Wait[]) {
    const members = (batch: string) => this.#sharing(job, "Holdfast-Batch", batch);
    return job.journal.events(waits, (batch) =>
      members(batch).reduce((last, { endedAt = Infinity }) => Math.max(last, endedAt), 0),
    );
  }

  #results(members: FakeJob[]): ResultPage {
    const results = members.flatMap(({ seq, end, errorFields }, position) =>
      end ? [{ position, seq, ...end, error_fields: errorFields }] : [],
    );
    return { pending: members.length - results.length, results };
  }

  #restart(job: FakeJob, { signals = [], version = 0 }: NextRound, payload: string): void {
    job.journal.restart(signals, this.now);
    job.output.restarted = true;
    Object.assign(job, { payload, failures: 0, held: undefined, version: Math.max(job.version ?? 0, version) });
  }

  #runNow(job: FakeJob, name: string | undefined): object {
    if (job.run) return refusal(10003, `job ${job.seq} is running: only a waiting job can be moved`);
    const open = (this.dueAt(job) > this.now ? (job.waits ?? []) : []).toSorted((a, b) => a.until! - b.until! || 0);
    const isEndless = open[0]?.until === Infinity;
    const first = open.find((wait) => (name ? wait.name === name : isEndless || isTimer(wait)));
    if (name && !first)
      return refusal(10003, `the wait "${name}" of job ${job.seq} is over, or has not begun, so nothing has changed`);
    if (open[0] && !first) {
      const problem = `job ${job.seq} waits at "${open[0].name}", which would time out, so nothing has changed`;
      return refusal(10003, `${problem}: send what it waits for, or name that wait to end it`);
    }
    if (first && first.until === Infinity) job.waits = undefined;
    else if (first) {
      first.until = this.now;
      job.journal.asks.suspendOn(job.waits!);
      job.journal.append([JSON.stringify({ kind: "wake", name: first.name, until: this.now })], this.now);
    }
    return this.#info(Object.assign(job, { due: this.now, after: [] }));
  }

  #after(delay = "0s"): number {
    return delay === "forever" || delay === "never" ? Infinity : this.now + toMillis(delay, "delay");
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
    const receipts: Admission[] = [];
    for (let i = 0; i < fields.length; i += 2) {
      const headers = wire.decodeHeaders(fields[i]!);
      const parent = this.#parent(headers);
      const message = cutMessage(headers);
      const problem = parent?.end
        ? "the parent has ended: lease lost"
        : (checkJob(headers, fields[i + 1]!) ?? inheritLabels(headers, parent?.headers));
      if (typeof message === "string") receipts.push({ problem: message });
      else if (problem) receipts.push({ problem });
      else {
        const job = this.#create(queue, subject, headers, fields[i + 1]!);
        receipts.push(message ? this.#storeMessage(job, message) : this.#store(job));
      }
    }
    return {
      seqs: receipts.map(({ seq }) => seq),
      duplicates: receipts.flatMap(({ duplicate }, i) => (duplicate ? [i] : [])),
      errors: receipts.flatMap(({ problem, reason }, index) =>
        problem ? { index, ...refusal(reason === "tenant_full" ? 10077 : 10003, problem, reason).error } : [],
      ),
    };
  }

  #create(queue: QueueState, subject: string, headers: wire.Headers, payload: string): FakeJob {
    if (queue.tenantToken) headers["Holdfast-Tenant"] = subject.split(".")[queue.tenantToken - 1]!;
    const at = headers["Holdfast-Deliver-At"];
    const due = at ? this.now + Math.max(Date.parse(at) - Date.now(), 0) : this.#after(headers["Holdfast-Delay"]);
    const task = wire.taskOf(subject, queue.tenantToken ?? 0);
    const parent = this.#parent(headers);
    const inherited = parent?.journal.lines[0] && parent.headers["Holdfast-Priority"];
    const rank = queue.tasks.get(task)?.defaults["Holdfast-Priority"] ?? inherited;
    if (rank) headers["Holdfast-Priority"] ??= rank;
    const expires = this.#after(headers["Nats-TTL"] ?? "forever");
    const job = { seq: this.jobs.length + 1, queue, subject, task, headers, payload, due, expires, runs: 0, errors: [] };
    return {
      ...job,
      failures: 0,
      children: [],
      latest: this.#after(headers["Holdfast-Max-Delay"] ?? "forever"),
      published: new Date().toISOString(),
      after: list(headers["Holdfast-After"]),
      journal: new FakeJournal(),
      output: new FakeOutput(),
    };
  }

  #parent({ "Holdfast-Parent": ack }: wire.Headers): FakeJob | undefined {
    return ack ? this.jobs[wire.parseAck(ack).seq - 1] : undefined;
  }

  #store(job: FakeJob): Admission {
    const { headers } = job;
    const place = headers["Holdfast-Position"] && `${headers["Holdfast-Batch"]} ${headers["Holdfast-Position"]}`;
    let named = this.#sharing(job, "Holdfast-Id").at(-1);
    if (named?.purged) named = undefined;
    if (named?.erased ?? (headers["Holdfast-Reuse-Id"] && named?.end && named.end.state !== "done")) named = undefined;
    if (named && named.task !== job.task) {
      const problem = `the ID belongs to job ${named.seq} of another task, "${named.task}": give each task its own IDs`;
      return { problem, reason: "id_taken" };
    }
    const parent = this.#parent(headers);
    if (parent?.heldKey === this.#sharing(job, "Holdfast-Key")) {
      return { problem: `the child has the key of its parent, job ${parent.seq}: give it another key, or none` };
    }
    const unique = this.#sharing(job, "Holdfast-Unique").findLast(
      (other) => !other.end && other.task === job.task && "Holdfast-Unique" in other.headers,
    );
    const [placed] = this.#sharing(job, "place", place);
    const earlier = placed ?? named ?? (headers["Holdfast-Replace"] ? undefined : unique);
    const takesPlace = unique && !finishes(unique) && !unique.run;
    const passes = earlier ?? job.failed ?? headers["Holdfast-Parent"] ?? takesPlace;
    const full = !passes && !this.#batches.isContinuedBy(job.queue.name, headers) && this.#management.tenants.check(job);
    if (full) return { problem: full, reason: "tenant_full" };
    const problem = this.#batches.admit(job.queue.name, headers);
    if (problem) return earlier ? { seq: earlier.seq, duplicate: true } : { problem };
    if (!placed) {
      for (const batch of list(headers["Holdfast-Batch"])) this.#sharing(job, "Holdfast-Batch", batch).push(earlier ?? job);
      this.#sharing(job, "place", place).push(earlier ?? job);
    }
    if (earlier && parent) (earlier.sharers ??= []).push(parent);
    if (earlier) return { seq: earlier.seq, duplicate: true };
    if (unique?.runs === 0 && job.latest < Infinity) job.latest = Math.min(job.latest, unique.latest);
    job.due = Math.min(job.due, job.latest);
    if (unique) this.#replace(unique);
    for (const header of ["Holdfast-Id", "Holdfast-Unique", "Holdfast-Key"]) this.#sharing(job, header).push(job);
    job.parent = parent;
    job.parent?.children.push(job);
    this.jobs.push(job);
    this.#open.add(job);
    this.#management.tenants.add(job);
    return { seq: job.seq, duplicate: false };
  }

  /** Gives a message to the job that has the unique name of a new one, or else to that. */
  #storeMessage(job: FakeJob, message: Carried): Admission {
    const earlier = this.#sharing(job, `message ${job.task} ${job.headers["Holdfast-Unique"]}`, message.id);
    if (earlier[0]) return { seq: earlier[0].seq, duplicate: true };
    const stored = this.#store(job);
    if (stored.seq === undefined) return stored;
    const digest = this.jobs[stored.seq - 1]!;
    if (Object.entries(labelsOf(digest.headers)).some(([name, value]) => labelsOf(job.headers)[name] !== value))
      return { problem: `job ${digest.seq} has other labels: give all messages of a digest the same labels` };
    const problem =
      digest.expires < Infinity
        ? `job ${digest.seq}, which has the unique name, would expire by its Nats-TTL, and drop its messages`
        : digest.journal.send(message, this.now).refused;
    if (problem) return { problem };
    digest.journal.isDigest = digest.alwaysFinishes = true;
    earlier.push(digest);
    return { seq: digest.seq, duplicate: false };
  }

  #replace(job: FakeJob): void {
    if (!finishes(job) && !job.run) return this.#end(job, { state: "cancelled", reason: "replaced" });
    job.replaced = true;
    delete job.headers["Holdfast-Unique"];
    // It runs once more, and is cancelled when it waits again.
    if (job.waits && areEndless(job.waits) && isSuperseded(job)) job.waits = undefined;
  }

  async #answer(verb: string, queue: QueueState, body: Body): Promise<object> {
    if (verb === "DECLARE") return { tenant_token: queue.tenantToken };
    const managed = this.#manage(verb, queue, body);
    if (managed) return managed;
    if (verb === "RESULTS") return this.#results(this.#find(queue, body.tenant, "Holdfast-Batch", body.batch));
    if (body.ask !== undefined) return this.#answerAsk(queue, body);
    const named = this.#management.holder(queue, body) ?? this.#find(queue, body.tenant, "Holdfast-Id", body.id).at(-1);
    const hasDefaultId = (other: FakeJob) =>
      idOf(other) === body.id && (other.headers["Holdfast-Tenant"] ?? "") === (body.tenant ?? "");
    const job = body.seq ? this.jobs[body.seq - 1] : (named ?? this.jobs.find(hasDefaultId));
    if (job?.queue !== queue || job.erased) return refusal(10037, "job not found");
    if (verb === "ERASE") return this.#management.erase(job);
    if (job.end && verb === "SIGNAL" && job.journal.hasHadMessage(body.message_id)) return { duplicate: true };
    if (job.end && (verb === "RUN" || verb === "SIGNAL")) return refusal(10003, "the job has ended");
    if (verb === "CANCEL" && job.purged && job.queue.tasks.get(job.task)?.onFailure) {
      return refusal(10003, `job ${job.seq} is purged, so a cancel cannot start its failure task`);
    }
    if (verb === "CANCEL") this.#cancel(job);
    if (verb === "RUN") return this.#runNow(job, body.wait_name);
    if (verb === "SIGNAL") {
      const { duplicate, refused } = job.journal.send(body, this.now);
      return refused ? refusal(10003, refused) : { duplicate };
    }
    if (body.wait) this.retryPutOff();
    const follows = body.output_after !== undefined;
    const hasLines = () => follows && job.output.page(body).lines.length > 0;
    while (body.wait && !job.end && !hasLines()) {
      const next = this.#next();
      if (next) await this.#run(next);
      else if (this.#active.size > 0) await Promise.race(this.#active);
      else throw invalid(`job ${job.seq} cannot end in this test: ${this.#obstacle(job)}`);
    }
    return follows ? { seq: job.seq, ...job.output.page(body), end: job.end } : this.#info(job);
  }

  #answerAsk(queue: QueueState, { ask = "", tenant, value = "" }: Body): object {
    const seq = /^(\d+)-[a-z\d]{16,64}$/i.exec(ask)?.[1];
    if (!seq) return refusal(10003, `invalid "ask" "${ask.slice(0, 100)}": use the ID of an ask`);
    const job = this.jobs[Number(seq) - 1];
    const isKnown = job?.queue === queue && !job.erased && (!tenant || tenant === job.headers["Holdfast-Tenant"]);
    const outcome = isKnown ? job.journal.answer(ask, value, this.now, job.end !== undefined) : "closed";
    if (typeof outcome === "object") return refusal(10003, outcome.problem);
    return outcome === "closed" ? refusal(10003, "the ask is closed", outcome) : { duplicate: outcome === "duplicate" };
  }

  #obstacle(job: FakeJob): string {
    const unreadable = [job, ...descendants(job)].find((other) => this.#putOff.has(other));
    return unreadable
      ? describePutOff(nameOf(unreadable), unreadable.putOff!)
      : "it lacks a handler, or waits for a signal, an answer or another job";
  }

  #manage(verb: string, queue: QueueState, body: Body): object | undefined {
    try {
      if (verb === "SCHEDULE") return this.schedules.apply(queue, body as ScheduleRequest, this.epoch + this.now);
      return this.#management.answer(verb, queue, body);
    } catch (error) {
      return refusal(10003, messageOf(error));
    }
  }

  #state(job: FakeJob): Pick<WireInfo, "state" | "held_by" | "held_until" | "due" | "put_off"> {
    if (job.end ?? job.run) return { state: job.end?.state ?? "running" };
    if (!this.#hasKey(job)) return { state: "blocked", held_by: "key" };
    if (job.putOff !== undefined) {
      return { state: "delayed", held_by: isNewerThanCode(job) ? "version" : "unreadable", put_off: job.putOff };
    }
    if (job.failed && isNewerThanCode(job.failed)) return { state: "delayed", held_by: "version" };
    if (awaitsChildren(job)) return { state: "waiting", held_by: "children" };
    const [due, waits = []] = [this.dueAt(job), job.waits];
    if (this.#members(job).some((member) => !member.end) || (due > this.now && waits.some(({ batch }) => batch))) {
      return { state: "waiting", held_by: "batch" };
    }
    if (due <= this.now && this.#management.tenants.isPaused(job)) return { state: "ready", held_by: "tenant_paused" };
    const heldUntil = this.#management.holds.until(job);
    if (due <= this.now && heldUntil > this.now) {
      return { state: "ready", held_by: "hold", held_until: new Date(this.epoch + heldUntil).toISOString() };
    }
    if (due <= this.now) return { state: "ready" };
    const held_by = waits.some(({ signals, topics, ask }) => signals ?? topics ?? ask) ? "signal" : "time";
    return { state: "delayed", held_by, due: due < Infinity ? new Date(this.epoch + due).toISOString() : undefined };
  }

  #info(job: FakeJob): WireInfo {
    const { seq, subject, headers, published, end, journal } = job;
    return {
      seq,
      subject,
      published,
      ...this.#state(job),
      id: headers["Holdfast-Id"],
      scheduled_at: headers["X-Holdfast-Scheduled-At"],
      key: headers["Holdfast-Key"],
      tenant: headers["Holdfast-Tenant"],
      labels: LABELS in headers ? labelsOf(headers) : undefined,
      progress: headers["Holdfast-Progress"],
      priority: priority(job),
      attempts: job.failures + (job.run || end?.state === "done" ? 1 : 0),
      max_attempts: policy(job).attempts,
      data: wire.toBase64(job.payload),
      size: wire.toBytes(job.payload).length,
      result: end?.result,
      reason: end?.reason,
      dead_seq: end?.state === "dead" ? seq : undefined,
      redriven_with: job.redrivenWith,
      errors: job.errors.slice(-10).map((text, i, all) => ({
        time: published,
        reason: text === end?.error ? end.reason! : "nak",
        text,
        fields: i === all.length - 1 ? job.errorFields : undefined,
      })),
      unread: journal.unread(),
      asks: end ? undefined : journal.asks.list(this.now, this.epoch),
      journal: journal.lines.length > 0 ? { lines: journal.lines.join("") } : undefined,
    };
  }

  #cancelOne(job: FakeJob, reason?: string): void {
    this.#end(job, { state: "cancelled", reason });
    job.run?.stop("cancelled");
  }

  /** Cancels a job and its descendants, so that no redrive resumes them. */
  #cancel(job: FakeJob, reason?: string): void {
    if (!job.end) this.#cancelOne(job, reason);
    for (const other of [job, ...releaseDescendants(job, true)]) {
      if (!other.end) this.#cancelOne(other);
      Object.assign(other, { keptFor: undefined, cascaded: true });
    }
  }

  #end(job: FakeJob, end: NonNullable<FakeJob["end"]>): void {
    if (!this.#open.delete(job)) return;
    job.end = end;
    job.heldKey?.splice(job.heldKey.indexOf(job), 1);
    job.heldKey = undefined;
    if (end.state !== "cancelled") job.output.endRun(end.state === "done");
    job.endedAt = this.now;
    if (end.error) job.errors.push(end.error);
    const isDropped = end.reason === "replaced" && !job.journal.hasBegun;
    const hasFailed = end.state !== "done" && !isDropped && !end.keepsWork;
    if (hasFailed && !job.failed && !job.erased && !job.purged) this.#enqueueFailureTask(job);
    if (!job.cancelsChildren) return;
    const unfinished = releaseDescendants(job, end.state !== "dead").filter((descendant) => !descendant.end);
    for (const descendant of unfinished) {
      descendant.cascaded = true;
      if (end.state === "dead") descendant.keptFor = job;
    }
    for (const descendant of unfinished) if (!descendant.end) this.#cancelOne(descendant);
  }

  #enqueueFailureTask(failed: FakeJob): void {
    const { queue, task, seq, end, errors } = failed;
    const id = idOf(failed);
    const onFailure = queue.tasks.get(task)?.onFailure?.asFailureTask();
    if (!onFailure) return;
    const kept = Object.entries(failed.headers).filter(([name]) => !NOT_INHERITED.test(name));
    const headers = { ...Object.fromEntries(kept), ...onFailure.headers };
    headers["Holdfast-Failure"] = wire.toBase64(JSON.stringify({ task, seq, id, error: errors.at(-1), ...end }));
    const job = this.#create(queue, queue.subject(onFailure.task, { ...headers }), headers, failed.payload);
    job.failed = failed;
    this.#store(job);
    if (failed.runs > 0) job.heldKey = this.#sharing(failed, "Holdfast-Key");
    job.heldKey?.unshift(job);
  }

  /** Returns the sequence of the dead job that gets the unread messages of a job that is done, if there is one. */
  #storeUnreadLetter(done: FakeJob): number | undefined {
    const journal = done.journal.passOnMessages();
    if (!journal.unread()) return undefined;
    const headers = Object.entries(done.headers).filter(([name]) => !NOT_IN_UNREAD_LETTER.test(name));
    const job = this.#create(done.queue, done.subject, Object.fromEntries(headers), done.payload);
    const error = `unread messages: job ${done.seq} is done. This letter only keeps them, and cannot be redriven`;
    const end = { state: "dead", reason: "term", error };
    job.passedOn = true;
    this.jobs.push(Object.assign(job, { journal, errors: [error], end, endedAt: this.now }));
    return job.seq;
  }

  #members(job: FakeJob): FakeJob[] {
    return job.after.length === 1
      ? this.#sharing(job, "Holdfast-Batch", job.after[0])
      : job.after.flatMap((batch) => this.#sharing(job, "Holdfast-Batch", batch));
  }

  #hasKey(job: FakeJob): boolean {
    return (this.#sharing(job, "Holdfast-Key").find((other) => other.run ?? !other.end) ?? job) === job;
  }

  /** Returns when a job can run, as far as that is known. */
  #startAt(job: FakeJob): number {
    if (job.failed?.run || !job.queue.tasks.has(job.task) || this.#management.paused.has(job.queue)) return Infinity;
    if (this.#management.tenants.isPaused(job)) return Infinity;
    if (this.#putOff.has(job) || awaitsChildren(job) || (job.failed && isNewerThanCode(job.failed))) return Infinity;
    if (!this.#hasKey(job) || this.#members(job).some((member) => !member.end)) return Infinity;
    return Math.max(this.dueAt(job), this.#management.holds.until(job));
  }

  /** Returns the job that expires next, or that a single worker would run next. */
  #next(until = Infinity): FakeJob | undefined {
    this.schedules.fireLate();
    let best: FakeJob | undefined;
    let earliest = Infinity;
    // The holder of a key runs at the highest priority that waits behind it.
    const ofKeys = new Map<FakeJob[], number>();
    const rank = (job: FakeJob) => {
      if (!job.headers["Holdfast-Key"]) return priority(job);
      const line = this.#sharing(job, "Holdfast-Key");
      const highest = ofKeys.get(line) ?? Math.max(...line.filter(({ end }) => !end).map(priority));
      ofKeys.set(line, highest);
      return highest;
    };
    for (const job of this.#open) {
      const outranked = !best || rank(best) >= rank(job);
      if (job.run || (outranked && earliest === this.now)) continue;
      const time = Math.max(Math.min(this.#startAt(job), job.expires), this.now);
      if (time < earliest || (time === earliest && !outranked)) [best, earliest] = [job, time];
    }
    return earliest <= Math.max(until, this.now) ? best : undefined;
  }

  /** Returns a run's clock. While a step takes real time, so does the virtual clock, and a deadline can beat the step. */
  #clock(until: number): Clock {
    const after: Clock["after"] = (millis, callback, besideStep) => {
      const end = Math.min(this.now + Math.ceil(millis), until);
      return systemClock.after(millis, () => {
        if (besideStep) this.now = Math.max(this.now, end);
        callback();
      });
    };
    return { ...systemClock, after };
  }

  async #run(job: FakeJob, until = Infinity): Promise<{ error: unknown } | undefined> {
    this.now = Math.max(Math.min(this.#startAt(job), job.expires), this.now);
    if (this.now >= job.expires) return void this.#cancel(job, "expired");
    if (
      job.runs === 0 &&
      !job.headers["Holdfast-On-Failure"] &&
      this.#members(job).some(({ end }) => end?.state !== "done")
    ) {
      return void this.#end(job, { state: "dead", reason: "dependency" });
    }
    if (job.runs === MAX_RUNS)
      throw invalid(`job ${job.seq} of task ${job.task} was suspended ${MAX_RUNS} times in this test`);
    const delivery = this.deliver(job);
    const mismatch = hasJournal(delivery) && findHandler(job.queue, job.task, delivery);
    if (typeof mismatch === "string") return this.finish(job, putOff(mismatch));
    const run = (job.run = new Run(job.queue.tasks.get(job.task)!, delivery, this, this.#clock(until)));
    const running = platform.inFreshContext?.(() => run.execute()) ?? run.execute();
    this.#active.add(running);
    const timeout = headersWithLimits(job)["Holdfast-Timeout"];
    const cancelTimer =
      timeout && systemClock.after(Math.min(toMillis(timeout, ""), 2 ** 31 - 1), () => run.stop("timeout"));
    const outcome = await running;
    if (cancelTimer) cancelTimer();
    this.#active.delete(running);
    job.run = undefined;
    return this.finish(job, outcome, hasCode(run.stopped, "timeout"));
  }

  /** Applies the outcome of a run, and returns its failure if that has killed the job. */
  finish(job: FakeJob, outcome: Outcome, timedOut = false): Outcome["failure"] {
    const { failure, unreadable } = outcome;
    const headers = wire.decodeHeaders(outcome.headers);
    job.output.apply(headers[OUTPUT], job.end?.state === "cancelled");
    const success = splitSuccess(outcome.body);
    if (success) return this.#succeed(job, ...success);
    if (job.replaced && !finishes(job)) return void this.#end(job, { state: "cancelled", reason: "replaced" });
    if (unreadable !== undefined) {
      job.putOff = unreadable;
      this.#putOff.add(job);
      if (outcome.needsWorkflow) throw invalid(`job ${job.seq}: ${unreadable}`);
      job.queue.log.once(describePutOff(nameOf(job), unreadable));
    }
    if (!failure) return undefined;
    if (!job.end) job.output.endRun(false);
    job.errorFields = JSON.parse(wire.fromBase64(headers["X-Holdfast-Error-Fields"]) || "{}") as Record<string, unknown>;
    const reason = outcome.body.startsWith("+TERM") ? "term" : timedOut ? "timeout" : "nak";
    const { attempts, base, max } = policy(job);
    const held = reason === "nak" && "X-Holdfast-Held" in headers ? (job.held ??= []) : undefined;
    held?.push(this.now);
    const staysHeld = held && (held.length < attempts || this.now - held[0]! < MAX_HELD_TIME);
    if (!staysHeld) job.failures++;
    const error = describe(failure.error, job.queue.client.fieldOptions.mask);
    if (held ? staysHeld : job.failures < attempts && reason !== "term") {
      const doublings = Math.min(job.failures + (held?.length ?? 0) - 1, 60);
      const delay = headers["Holdfast-Retry-After"];
      const wait = delay
        ? longestHeldWait(toMillis(delay, "delay"), held?.length ?? 1)
        : Math.min(base * 2 ** doublings, max);
      job.due = this.now + wait;
      job.errors.push(error);
      return undefined;
    }
    this.#end(job, { state: "dead", reason, error, keepsWork: "X-Holdfast-No-Failure-Job" in headers });
    return failure;
  }

  #succeed(job: FakeJob, reply: string, result: string): Outcome["failure"] {
    const die = (cause: string) => {
      const error = invalid(cause);
      job.errorFields = undefined;
      this.#end(job, { state: "dead", reason: "term", error: describe(error), keepsWork: true });
      return { error };
    };
    const options = reply === "+ACK" ? undefined : (JSON.parse(reply.slice("+DONE ".length)) as NextRound);
    if (wire.byteLength(result) > MAX_RESULT) {
      result = tooLarge(result);
      job.queue.log.write("warn", `${nameOf(job)} ${describeLostResult(result)}`);
    }
    const topics = (options ?? job.journal.isDigest) && !job.end ? job.journal.unread() : undefined;
    if (topics && !options) return die("unread messages: the job was enqueued with messages, but is not a workflow");
    const restarts = options && (options.on_unread ?? job.journal.isDigest) && !isSuperseded(job);
    const isLastRun = job.replaced && !finishes(job);
    if (topics && !restarts && !isLastRun && job.journal.withdrawTimeout(this.now)) return undefined;
    if (topics && restarts && !job.journal.ignoresMessages) {
      this.#restart(job, options, job.payload);
      job.journal.ignoresMessages = true;
      return undefined;
    }
    const outcome: Unread["outcome"] = topics && restarts ? "dead" : "done";
    const deadJob = topics && !restarts ? this.#storeUnreadLetter(job) : undefined;
    const line = topics && describeUnread(nameOf(job), { outcome, topics, dead_job: deadJob });
    if (line) job.queue.log.write(...line);
    if (outcome === "dead") return die("unread messages: the job restarted for them, and received none");
    return void this.#end(job, { state: "done", result: wire.toBase64(result) });
  }
}
