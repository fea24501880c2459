// Holds the leases of a worker: renews them, enforces their timeouts, and reports their outcomes.
import { parseDuration } from "../../codec/options.js";
import { withoutOutput } from "../../codec/output.js";
import { causeOfLoss, tooLarge } from "../../codec/results.js";
import {
  CANCELLED,
  decodeHeaders,
  HOLD,
  LEASE_LOST,
  NO_HISTORY,
  parseAck,
  RETURN,
  taskOf,
  TOO_LARGE,
  UNSTARTED,
} from "../../codec/wire.js";
import type { Link } from "../../transport/link.js";
import {
  CAN_TRUNCATE,
  describeLostResult,
  joinSuccess,
  splitSuccess,
  TRUNCATED,
  type Unread,
} from "../../workflow/ending.js";
import type { Delivered, Lookahead } from "./ahead.js";
import { Exchange } from "./exchange.js";
import { type Hangs, OVERRUN } from "./hangs.js";
import { BLOCK_TIME, type LoopMonitor } from "./loop.js";
import type { ConsumerConfig, ConsumerEvent, Outcomes, StopCause } from "./protocol.js";
import { isBulk, type Pending, Replies } from "./replies.js";

const DEFAULT_TIMEOUT = 3_600_000;
/** Tells the server that another job has blocked this one, which therefore uses no attempt even after its timeout. */
const BLOCKED = "X-Holdfast-Blocked: true\r\n";
/** Marks a last attempt. The server repeats one whose lease expires without a renewal, so it must not start before that. */
const RENEW_FIRST = "X-Holdfast-Renew-First";
/** The causes after which a handler must stop. After an outage, its job may still be its own. */
const ENDINGS: Partial<Record<StopCause, string>> = {
  timeout: "timed out",
  cancelled: "was cancelled",
  lost: "lost its lease",
};
/** How long a job continues without renewals, whatever its ack_wait, while a server answers pings. */
const ELECTION_TIME = 15_000;
/** How much longer an abandoned handler keeps its lease, if others wait for it. */
const KEEP_TIME = 60_000;

interface Lease {
  readonly id: number;
  readonly subject: string;
  readonly ack: string;
  readonly headers: string;
  /** When it got its slot. */
  readonly arrived: number;
  /** When the last confirmed renewal was sent. */
  renewed: number;
  /** Computed at the first tick after the handler's start, which most jobs never see. */
  deadline: number | undefined;
  /** Why and since when its handler must stop. */
  ending: { text: string; since: number; error?: string } | undefined;
  /** How long other jobs have blocked its handler. */
  delayed: number;
  /** The header with the handler's progress, and whether that is newer than the last renewal. */
  progress: string;
  changed: boolean;
  renewing: boolean;
  /** A reply that may end the lease is in flight, so the answer to a renewal means nothing. */
  suspending: boolean;
  stopped: boolean;
  /** It needs no more replies. Its slot stays in use until the handler returns. */
  ended: boolean;
}

export interface LeaseListener {
  emit(event: ConsumerEvent): void;
  /** Slots were freed, or replies were answered. */
  changed(): void;
  /** Jobs have waited too long for the event loop. */
  overloaded(): void;
  /** The consumer's settings may have changed. */
  lost(): void;
  failed(error: unknown): void;
}

export class Leases {
  ackWait = 30_000;
  tenantToken = 0;
  readonly replies: Replies;
  readonly #running = new Map<number, Lease>();
  /** Finished jobs whose outcomes may be waiting for a slow link. */
  readonly #uploading = new Map<object, Lease>();
  /** The leases of abandoned handlers that are still held, each with its nak and the time of that. */
  readonly #kept = new Map<number, { lease: Lease; nak: string; until: number }>();
  readonly #exchange: Exchange;
  /** The number of jobs that have a slot, and wait for their first renewal. */
  #renewingFirst = 0;
  #stopped = false;
  #nextId = 0;
  #pinging = false;
  #warnedOfHistory = false;

  constructor(
    private readonly link: Link,
    private readonly config: ConsumerConfig,
    private readonly loop: LoopMonitor,
    private readonly hangs: Hangs,
    private readonly ahead: Lookahead,
    private readonly listener: LeaseListener,
  ) {
    this.#exchange = new Exchange(config.exchange);
    this.replies = new Replies(link, config.name ?? "", {
      answered: () => listener.changed(),
      timed: (roundTrip) => ahead.noteRoundTrip(roundTrip),
      failed: (error) => listener.failed(error),
    });
  }

  /** The number of slots in use. */
  get running(): number {
    return this.#running.size + this.#renewingFirst;
  }

  /** The number of leases that a shutdown waits for. */
  get held(): number {
    return this.running + this.#kept.size;
  }

  /** The number of jobs whose handlers have yet to start. */
  get unstarted(): number {
    return this.#exchange.unclaimed(this.#nextId);
  }

  /** Returns delivered jobs that get no slot to the queue. */
  giveBack(fields: string[]): void {
    for (let i = 1; i < fields.length; i += 4) this.replyWithoutLease(fields[i]!, RETURN, UNSTARTED);
  }

  /** Gives slots to delivered jobs, and passes them to the handlers. */
  start({ fields, at, startBy }: Delivered): void {
    if (fields.length === 0) return;
    this.listener.emit({ op: "jobs", firstLease: this.#nextId, fields, tenantToken: this.tenantToken, startBy });
    const now = performance.now();
    for (let i = 0; i < fields.length; i += 4) {
      const id = this.#nextId++;
      this.#running.set(id, {
        id,
        subject: fields[i]!,
        ack: fields[i + 1]!,
        headers: fields[i + 2]!,
        arrived: now,
        renewed: at,
        deadline: undefined,
        ending: undefined,
        delayed: 0,
        progress: "",
        changed: false,
        renewing: false,
        suspending: false,
        stopped: false,
        ended: false,
      });
    }
  }

  /** Like `start`, but a last attempt waits in its slot for its first renewal. */
  admit(delivered: Delivered): void {
    if (!delivered.fields.some((field, i) => i % 4 === 2 && field.includes(RENEW_FIRST))) return this.start(delivered);
    const fields: string[] = [];
    for (let i = 0; i < delivered.fields.length; i += 4) {
      const job = delivered.fields.slice(i, i + 4);
      if (job[2]!.includes(RENEW_FIRST)) this.#renewFirst({ ...delivered, fields: job });
      else fields.push(...job);
    }
    this.start({ ...delivered, fields });
  }

  #renewFirst(job: Delivered): void {
    const answered = (answer: string, reply: Pending) => {
      this.#renewingFirst--;
      if (answer === "" && !this.#stopped) this.start({ ...job, at: reply.sent! });
      else this.giveBack(job.fields);
    };
    this.#renewingFirst++;
    this.replies.add({ lease: { ack: job.fields[1]!, progress: "" }, headers: "", body: "+WPI", answered });
  }

  replyWithoutLease(ack: string, body: string, headers = ""): void {
    this.replies.add({ lease: { ack, progress: "" }, headers, body, answered() {} });
  }

  progress(id: number, header: string): void {
    const lease = this.#running.get(id);
    if (lease) Object.assign(lease, { progress: header, changed: true });
  }

  /** Gives the job this error, if its handler ignores its timeout. */
  explainTimeout(id: number, error: string): void {
    const ending = this.#running.get(id)?.ending;
    if (ending) ending.error = error;
  }

  /** Sends a reply of a running handler, and returns the answer. */
  ask(id: number, headers: string, body: string, suspends: boolean): Promise<string> | string {
    const lease = this.#running.get(id);
    if (!lease || lease.ended) return LEASE_LOST;
    lease.suspending ||= suspends;
    return new Promise((resolve) => {
      const answered = (answer: string, reply: Pending) => {
        if (suspends) lease.suspending = false;
        // An earlier try has suspended the job, which ended the lease.
        if (suspends && reply.repeated && answer === LEASE_LOST) answer = "";
        if (suspends && answer === "") lease.ended = true;
        resolve(answer);
      };
      this.replies.add({ lease, headers, body, answered });
      if (headers.startsWith(HOLD)) this.ahead.returnAll(); // The waiting jobs would reach the same upstream.
    });
  }

  /** Finishes the jobs whose outcomes are in the shared memory. */
  collect(): void {
    this.finish(this.#exchange.take());
  }

  /** Frees the slots of handlers that have returned, and sends their outcomes. */
  finish({ leases, headers, bodies }: Outcomes): void {
    const now = performance.now();
    leases.forEach((id, i) => {
      const lease = this.#running.get(id);
      this.#running.delete(id);
      if (!lease) return this.#finishLate(id, headers[i]!, bodies[i]!);
      this.ahead.noteRun(now - lease.arrived);
      this.#end(lease, headers[i]!, bodies[i]!);
    });
    // The outcomes go out before the next pull, so that the server can commit both at once.
    queueMicrotask(() => this.listener.changed());
  }

  stopAll(): void {
    this.#stopped = true;
    this.#returnUnstarted();
    for (const lease of this.#running.values()) this.#stop(lease, "shutdown");
  }

  /** Returns the jobs whose handlers have not stopped to the queue. */
  returnAll(): void {
    this.collect();
    for (const lease of this.#running.values()) this.#end(lease, "", RETURN);
    for (const id of this.#kept.keys()) this.#release(id);
  }

  /** Does everything that depends on time, for all leases. */
  tick(): void {
    const { loop } = this;
    const now = performance.now();
    const elapsed = loop.sample();
    this.collect();
    const oldest = this.#running.get(this.#nextId - this.unstarted);
    const late = oldest !== undefined && now - oldest.arrived >= BLOCK_TIME;
    if (late) this.#returnUnstarted();
    if (late || loop.blocked) this.listener.overloaded();
    this.hangs.check(this.#running);
    const [hung, identified] = [loop.is("hung"), loop.is("identified")];
    const firstUnstarted = this.#nextId - this.unstarted;
    for (const lease of this.#uploading.values()) this.#renewIfDue(lease, now);
    for (const lease of this.#running.values()) {
      if (lease.id < firstUnstarted) lease.deadline ??= now + this.#timeout(lease);
      if (identified && lease.id !== loop.holder) lease.delayed += elapsed;
      if (hung && lease.id < firstUnstarted && lease.id !== loop.holder) {
        this.#stop(lease, "lost");
        this.#end(lease, BLOCKED, RETURN);
      }
      if (now >= (lease.deadline ?? Infinity)) this.#stop(lease, "timeout");
      if (lease.ending && now >= lease.ending.since + OVERRUN + lease.delayed) this.#abandon(lease, lease.ending.text);
      if (lease.ended) continue;
      this.#renewIfDue(lease, now);
      if (!this.#overdue(lease)) continue;
      if (now - lease.renewed >= ELECTION_TIME) this.#stop(lease, "unrenewed");
      else void this.#ping();
    }
    for (const [id, { lease, until }] of this.#kept) {
      if (now >= until) this.#release(id);
      else this.#renewIfDue(lease, now);
    }
  }

  #returnUnstarted(): void {
    for (let id = this.#nextId - this.#exchange.revoke(this.#nextId); id < this.#nextId; id++) {
      this.#end(this.#running.get(id)!, BLOCKED + UNSTARTED, RETURN);
      this.#running.delete(id);
    }
  }

  /** Fails a job without its handler, and frees its slot. */
  #abandon(lease: Lease, ending: string): void {
    const task = `of task ${taskOf(lease.subject, this.tenantToken)}`;
    const event = `${ending}, and its handler did not stop within ${OVERRUN / 1000} s`;
    const job = `job ${parseAck(lease.ack).seq} ${task}`;
    this.#running.delete(lease.id);
    const ack = ending === ENDINGS.timeout ? undefined : lease.ack;
    this.hangs.abandoned.set(lease.id, {
      job,
      subject: lease.subject,
      ack,
      since: performance.now(),
      deadline: lease.deadline ?? Infinity,
    });
    this.#problem(lease, `${task} ${event}; the handler is abandoned, and its slot is free`);
    const nak = `-NAK HoldfastError: ${lease.ending?.error ?? `the job ${event}`}`;
    if (this.#isAwaited(lease, ending)) this.#kept.set(lease.id, { lease, nak, until: performance.now() + KEEP_TIME });
    else this.#end(lease, "", nak);
  }

  /** Reports whether the key's next job, the failure task, an erase or a restore may wait for the end of the lease. */
  #isAwaited(lease: Lease, ending: string): boolean {
    if (lease.ended || ending === ENDINGS.lost) return false;
    return ending === ENDINGS.cancelled || "Holdfast-Key" in decodeHeaders(lease.headers);
  }

  #release(id: number): void {
    const kept = this.#kept.get(id);
    this.#kept.delete(id);
    if (kept) this.#end(kept.lease, "", kept.nak);
  }

  /** Handles the return of an abandoned handler. */
  #finishLate(id: number, headers: string, body: string): void {
    const { ack, subject } = this.hangs.abandoned.get(id) ?? {};
    this.hangs.abandoned.delete(id);
    if (!ack || !splitSuccess(body)) return this.#release(id);
    this.#kept.delete(id); // The ack takes the place of the nak.
    this.replies.add({ lease: { ack, subject, progress: "" }, headers, body, answered: this.#confirmed });
  }

  #timeout({ headers, subject }: Lease): number {
    const timeout =
      decodeHeaders(headers)["Holdfast-Timeout"] ?? this.config.timeouts.get(taskOf(subject, this.tenantToken));
    if (typeof timeout !== "string") return timeout ?? DEFAULT_TIMEOUT;
    return parseDuration(timeout) || Infinity; // The server has accepted any other form, and enforces it.
  }

  #renewIfDue(lease: Lease, now: number): void {
    const interval = Math.min(this.ackWait / 3, 5000);
    if (lease.renewing || (!lease.changed && now - lease.renewed < interval * 0.9)) return;
    lease.renewing = true;
    lease.changed = false;
    const answered = (answer: string, reply: Pending) => {
      lease.renewing = false;
      lease.renewed = reply.sent!;
      if (lease.suspending || lease.ended || lease.ending) return;
      if (answer === CANCELLED) this.#stop(lease, "cancelled");
      if (answer !== LEASE_LOST) return;
      // The server's timeout starts a little earlier than this one, and is the better cause.
      this.#stop(lease, (lease.deadline ?? Infinity) - performance.now() < 2 * BLOCK_TIME ? "timeout" : "lost");
      this.listener.lost();
    };
    this.replies.add({ lease, headers: "", body: "+WPI", answered });
  }

  /** Reports whether the handler must stop now to be done before its lease can end. */
  #overdue(lease: Lease): boolean {
    const limit = this.ackWait - Math.min(this.ackWait / 3, 10_000);
    return !lease.stopped && !lease.ended && performance.now() - lease.renewed >= limit;
  }

  /** Stops the overdue jobs if this worker is cut off. If a server answers, it is probably electing a leader. */
  async #ping(): Promise<void> {
    if (this.#pinging) return;
    this.#pinging = true;
    const answered = await this.link.ping(Math.max(this.ackWait / 4, 1000));
    this.#pinging = false;
    if (!answered) for (const lease of this.#running.values()) if (this.#overdue(lease)) this.#stop(lease, "unrenewed");
  }

  #stop(lease: Lease, cause: StopCause): void {
    if (!lease.stopped) this.listener.emit({ op: "stop", lease: lease.id, cause });
    lease.stopped = true;
    const text = ENDINGS[cause];
    if (text) lease.ending ??= { text, since: performance.now() };
  }

  #end(lease: Lease, headers: string, body: string): void {
    if (!lease.ended && body !== "") {
      const reply = { lease, headers, body, answered: this.#confirmed };
      this.replies.add(reply);
      if (isBulk(reply)) this.#uploading.set(lease, lease);
      lease.changed = false;
    }
    lease.ended = true;
  }

  /** Replaces an outcome that the server has not accepted. */
  readonly #confirmed = (answer: string, { lease, headers, body, repeated }: Pending): void => {
    if (this.#uploading.size > 0) this.#uploading.delete(lease);
    if (answer === "" || answer === CANCELLED) return;
    const instead = (other: string, headers = "") =>
      this.replies.add({ lease, headers, body: other, answered: this.#confirmed });
    const { queue } = this.config;
    const [bare = "", result] = splitSuccess(body) ?? [];
    if (answer.startsWith("+UNREAD ")) {
      const unread = JSON.parse(answer.slice("+UNREAD ".length)) as Unread;
      this.listener.emit({ op: "unread", subject: lease.subject ?? "", ack: lease.ack, unread });
    } else if (answer === LEASE_LOST) {
      if (!repeated && bare) this.#problem(lease, "finished after its lease was lost, and may run again");
    } else if (answer === NO_HISTORY && result) {
      const remedy = `run "holdfast queue edit ${queue} --history" to keep results`;
      if (!this.#warnedOfHistory) this.#problem(lease, `is done, but the queue has no history for its result; ${remedy}`);
      this.#warnedOfHistory = true;
      instead(bare);
    } else if (answer === TOO_LARGE && headers !== withoutOutput(headers)) {
      instead(body, withoutOutput(headers)); // A large outcome has no lines, but even their empty header takes space.
    } else if (answer.startsWith(TOO_LARGE) && result && causeOfLoss(result) === undefined) {
      this.#problem(lease, describeLostResult(tooLarge(result)));
      instead(joinSuccess(bare, tooLarge(result)), headers.replace(CAN_TRUNCATE, "") + TRUNCATED);
    } else {
      this.#problem(lease, `got "${answer}" for its outcome ${body.split(" ", 1)[0]}`);
      if (bare.startsWith("+DONE")) return; // A part of it would be invalid, or finish the job with a part of its result.
      if (headers !== "" || body.length > 256) instead(body.slice(0, 256));
    }
  };

  #problem(lease: { ack: string }, text: string): void {
    this.listener.emit({ op: "problem", message: `job ${parseAck(lease.ack).seq} ${text}` });
  }
}
