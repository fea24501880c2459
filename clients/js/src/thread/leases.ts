// Holds the leases of a worker: renews them, enforces their timeouts, and reports their outcomes.
import { toMillis } from "../options.js";
import { CANCELLED, decodeHeaders, LEASE_LOST, NO_HISTORY, parseAck, RETURN, taskOf, TOO_LARGE } from "../wire.js";
import type { Link } from "./link.js";
import type { ConsumerConfig, ConsumerEvent, Outcomes, StopCause } from "./protocol.js";
import { type Pending, Replies } from "./replies.js";

const DEFAULT_TIMEOUT = 3_600_000;
/** How long a handler may continue after its timeout before the job is failed without it. */
const OVERRUN = 15_000;
/** How long a job continues without renewals, whatever its ack_wait, while a server answers pings. */
const ELECTION_TIME = 15_000;

interface Lease {
  readonly id: number;
  readonly subject: string;
  readonly ack: string;
  readonly headers: string;
  readonly arrived: number;
  /** When the last confirmed renewal was sent. */
  renewed: number;
  /** Computed at the first tick, which most jobs never see. */
  deadline: number | undefined;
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
  /** The consumer's settings may have changed. */
  lost(): void;
  failed(error: unknown): void;
}

export class Leases {
  ackWait = 30_000;
  tenantToken = 0;
  readonly replies: Replies;
  readonly #running = new Map<number, Lease>();
  #nextId = 0;
  #pinging = false;
  #warnedOfHistory = false;

  constructor(
    private readonly link: Link,
    private readonly config: ConsumerConfig,
    private readonly listener: LeaseListener,
  ) {
    this.replies = new Replies(link, { answered: () => listener.changed(), failed: (error) => listener.failed(error) });
  }

  /** The number of slots in use. */
  get running(): number {
    return this.#running.size;
  }

  /** Passes up to `room` delivered jobs to the handlers, and returns the others to the queue. */
  start(fields: string[], room: number): void {
    const excess = fields.splice(4 * room);
    for (let i = 1; i < excess.length; i += 4) {
      this.replies.add({ lease: { ack: excess[i]!, progress: "" }, headers: "", body: RETURN, answered() {} });
    }
    if (fields.length === 0) return;
    this.listener.emit({ op: "jobs", firstLease: this.#nextId, fields, tenantToken: this.tenantToken });
    const now = performance.now();
    for (let i = 0; i < fields.length; i += 4) {
      const id = this.#nextId++;
      this.#running.set(id, {
        id,
        subject: fields[i]!,
        ack: fields[i + 1]!,
        headers: fields[i + 2]!,
        arrived: now,
        renewed: now,
        deadline: undefined,
        progress: "",
        changed: false,
        renewing: false,
        suspending: false,
        stopped: false,
        ended: false,
      });
    }
  }

  progress(id: number, header: string): void {
    const lease = this.#running.get(id);
    if (lease) Object.assign(lease, { progress: header, changed: true });
  }

  /** Sends a reply of a running handler, and returns the answer. */
  ask(id: number, headers: string, body: string): Promise<string> | string {
    const lease = this.#running.get(id);
    if (!lease || lease.ended) return LEASE_LOST;
    const suspends = body !== "+WPI" && !/^\+SIGNAL \S+ 0s$/.test(body);
    lease.suspending = suspends;
    return new Promise((resolve) => {
      const answered = (answer: string, reply: Pending) => {
        lease.suspending = false;
        // An earlier try has suspended the job, which ended the lease.
        if (suspends && reply.repeated && answer === LEASE_LOST) answer = "";
        if (suspends && answer === "") lease.ended = true;
        resolve(answer);
      };
      this.replies.add({ lease, headers, body, answered });
    });
  }

  /** Frees the slots of handlers that have returned, and sends their outcomes. */
  finish({ leases, headers, bodies }: Outcomes): void {
    leases.forEach((id, i) => {
      const lease = this.#running.get(id);
      this.#running.delete(id);
      if (lease) this.#end(lease, headers[i]!, bodies[i]!);
    });
    // The outcomes go out before the next pull, so that the server can commit both at once.
    queueMicrotask(() => this.listener.changed());
  }

  stopAll(): void {
    for (const lease of this.#running.values()) this.#stop(lease, "shutdown");
  }

  /** Returns the jobs whose handlers have not stopped to the queue. */
  returnAll(): void {
    for (const lease of this.#running.values()) this.#end(lease, "", RETURN);
  }

  /** Does everything that depends on time, for all leases. */
  tick(): void {
    const now = performance.now();
    const interval = Math.min(this.ackWait / 3, 5000);
    for (const lease of this.#running.values()) {
      if (lease.ended) continue;
      lease.deadline ??= lease.arrived + this.#timeout(lease);
      if (now >= lease.deadline) this.#stop(lease, "timeout");
      if (now >= lease.deadline + OVERRUN) {
        this.#problem(lease, "has not stopped 15 s after its timeout; the attempt has failed, and its slot stays in use");
        this.#end(lease, "", "-NAK HoldfastError: the job exceeded its timeout, and its handler did not stop");
      } else if (!lease.renewing && (lease.changed || now - lease.renewed >= interval * 0.9)) {
        this.#renew(lease);
      }
      if (!this.#overdue(lease)) continue;
      if (now - lease.renewed >= ELECTION_TIME) this.#stop(lease, "unrenewed");
      else void this.#ping();
    }
  }

  #timeout({ headers, subject }: Lease): number {
    const timeout =
      decodeHeaders(headers)["Holdfast-Timeout"] ?? this.config.timeouts.get(taskOf(subject, this.tenantToken));
    try {
      return timeout === undefined ? DEFAULT_TIMEOUT : toMillis(timeout, "timeout");
    } catch {
      return Infinity; // The server has accepted this form, and enforces it.
    }
  }

  #renew(lease: Lease): void {
    lease.renewing = true;
    lease.changed = false;
    const answered = (answer: string, reply: Pending) => {
      lease.renewing = false;
      lease.renewed = reply.sent!;
      if (lease.suspending || lease.ended || lease.stopped) return;
      if (answer === CANCELLED) this.#stop(lease, "cancelled");
      if (answer !== LEASE_LOST) return;
      // The server's timeout starts a little earlier than this one, and is the better cause.
      this.#stop(lease, lease.deadline! - performance.now() < 500 ? "timeout" : "lost");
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
  }

  #end(lease: Lease, headers: string, body: string): void {
    if (!lease.ended && body !== "") this.replies.add({ lease, headers, body, answered: this.#confirmed });
    lease.ended = true;
  }

  /** Replaces an outcome that the server has not accepted. */
  readonly #confirmed = (answer: string, { lease, headers, body, repeated }: Pending): void => {
    if (answer === "" || answer === CANCELLED) return;
    const instead = (other: string) => this.replies.add({ lease, headers: "", body: other, answered: this.#confirmed });
    const { queue } = this.config;
    if (answer === LEASE_LOST) {
      if (!repeated && body.startsWith("+ACK")) this.#problem(lease, "finished after its lease was lost, and may run again");
    } else if (answer === NO_HISTORY && body.startsWith("+ACK ")) {
      const remedy = `run "holdfast queue edit ${queue} --history" to keep results`;
      if (!this.#warnedOfHistory) this.#problem(lease, `is done, but the queue has no history for its result; ${remedy}`);
      this.#warnedOfHistory = true;
      instead("+ACK");
    } else if (answer === TOO_LARGE && body.startsWith("+ACK ")) {
      const text = `the handler succeeded, but its result of ${Buffer.byteLength(body) - 5} bytes is too large`;
      this.#problem(lease, `is dead: ${text}`);
      instead(`+TERM PermanentError: ${text}`);
    } else {
      this.#problem(lease, `got "${answer}" for its outcome ${body.split(" ", 1)[0]}`);
      if (headers !== "" || body.length > 256) instead(body.slice(0, 256));
    }
  };

  #problem(lease: { ack: string }, text: string): void {
    this.listener.emit({ op: "problem", message: `job ${parseAck(lease.ack).seq} ${text}` });
  }
}
