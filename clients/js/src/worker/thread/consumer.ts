// The half of a worker that talks to the server: it declares the queue, pulls for free slots, and shuts down.
import { decodeFields, toText } from "../../codec/wire.js";
import { hasCode, HoldfastError, invalid, messageOf } from "../../errors.js";
import type { Inbox, Link, Message } from "../../transport/link.js";
import { call, type Declared } from "../../transport/requests.js";
import { abortable, pause } from "../../transport/transport.js";
import { Lookahead } from "./ahead.js";
import { declare } from "./declare.js";
import { Downloads } from "./downloads.js";
import { Freezes } from "./freezes.js";
import { type Emergency, Hangs } from "./hangs.js";
import { Leases } from "./leases.js";
import { BLOCK_TIME, LoopMonitor } from "./loop.js";
import type { ConsumerConfig, ConsumerEvent } from "./protocol.js";

const TICK = 100;
/** How long the connection may be down, or a shutdown may take, before that is logged. */
const QUIET_TIME = 1000;
/** The status at a pull's expiry shows that the queue has a leader. While that is in doubt, pulls are shorter. */
const PULL_EXPIRY = 10_000;
const SHORT_EXPIRY = 1000;
/** How long pulls may keep failing, as during an election, before the worker is not ready. */
const ELECTION_TIME = 5000;
/** How long after its expiry a pull without a status counts as lost. */
const PULL_MARGIN = 2000;
/** Pulling stops while this many replies, beyond one per slot, are unanswered. */
const MAX_UNANSWERED = 2000;
/** After the grace period: how long handlers get to stop, and then how long the last replies are repeated. */
const STOP_TIME = 2000;
const LAST_TRIES = 5000;
/** Tells the server which jobs of different queues a crash ends together. All threads of a process have this number. */
const PROCESS = Math.round(performance.timeOrigin * 1000) + process.pid;
const NO_LEADER = "waiting for the server: the queue has no leader, or it does not answer";

export class Consumer {
  readonly leases: Leases;
  readonly #loop: LoopMonitor;
  readonly #downloads = new Downloads();
  readonly #ahead = new Lookahead((fields) => this.leases.giveBack(fields));
  readonly #freezes = new Freezes();
  readonly #hangs: Hangs;
  /** Why the worker's workflows seem to wait for ever. They may only be slow, so it stays live. */
  #stall: string | undefined;
  /** Why the queue cannot be declared, and why pulls fail. */
  #declareProblem: string | undefined;
  #pullProblem: string | undefined;
  #pullsFailingSince: number | undefined;
  /** The problems that were logged since the worker was last ready. */
  readonly #logged = new Set<string>();
  /** After the event loop was blocked, the number of jobs that may wait for it. It doubles while the loop keeps up. */
  #throttle: { jobs: number; since: number } | undefined;
  /** The open pulls by the last token of their inbox, oldest first. */
  readonly #pulls = new Map<number, { left: number; sent: number; lostAt: number; ahead: boolean }>();
  readonly #stopping = new AbortController();
  #offlineFor = 0;
  #lastToken = 0;
  #declared: Declared | undefined;
  #declaring = false;
  #inbox: Inbox | undefined;
  #graceEnd = Infinity;
  #failure: { error: unknown } | undefined;
  #wake: (() => void) | undefined;

  constructor(
    private readonly link: Link,
    private readonly config: ConsumerConfig,
    emergency: Emergency,
    private readonly emit: (event: ConsumerEvent) => void,
  ) {
    this.#loop = new LoopMonitor(config.loop, config.worker, () => emit({ op: "pulse" }));
    this.#hangs = new Hangs(this.#loop, config, emergency);
    this.leases = new Leases(link, config, this.#loop, this.#hangs, this.#ahead, {
      emit,
      overloaded: () => (this.#throttle = { jobs: 1, since: performance.now() }),
      changed: () => this.#update(),
      lost: () => void this.#declare(0),
      failed: (error) => this.#fail(error, 0),
    });
  }

  get queue(): string {
    return this.config.queue;
  }

  /** Why the worker needs a restart, if it does. */
  get fault(): string | undefined {
    const hung = this.#loop.is("hung") ? "the event loop is blocked by an abandoned handler of another queue" : undefined;
    const cause = this.#failure
      ? `the worker has stopped: ${messageOf(this.#failure.error)}`
      : (this.#hangs.problem ?? hung);
    return cause && `queue ${this.queue}: ${cause}`;
  }

  /** Why the worker cannot take jobs, if it cannot. */
  get problem(): string | undefined {
    let cause = this.#declareProblem ?? this.#pullProblem ?? (this.#declared ? this.#stall : "the worker is starting");
    if (!this.link.connected) cause = this.link.offline;
    if (this.#stopping.signal.aborted) cause = "the worker is shutting down";
    return this.fault ?? (cause && `queue ${this.queue}: ${cause}`);
  }

  /** Works until `stop`, or an error that waiting cannot cure. */
  async run(): Promise<void> {
    const { leases } = this;
    const timer = setInterval(() => this.#tick(), TICK);
    void this.#declare(0);
    await this.#until(() => this.#stopping.signal.aborted);
    await this.#inbox?.close();
    const drained = () => (leases.held === 0 && !leases.replies.congested) || performance.now() >= this.#graceEnd;
    await this.#until(drained, QUIET_TIME);
    if (!drained()) this.emit({ op: "draining" });
    await this.#until(drained);
    leases.stopAll();
    await this.#until(() => leases.running === 0, STOP_TIME);
    leases.returnAll();
    await this.#until(() => leases.replies.open === 0 || leases.replies.closed, LAST_TRIES);
    leases.replies.closed = true;
    clearInterval(timer);
    const { open } = leases.replies;
    if (open > 0) this.emit({ op: "problem", message: `${open} replies were not confirmed, so their jobs may run again` });
    if (this.#failure) throw this.#failure.error;
  }

  stop(grace = this.config.grace): void {
    this.#graceEnd = Math.min(this.#graceEnd, performance.now() + grace);
    this.#stopping.abort();
    this.#ahead.returnAll();
    this.emit({ op: "stopping" });
    this.#update();
  }

  resize(concurrency: number): void {
    this.config.concurrency = concurrency;
    this.#update();
  }

  /** Makes the next pulls announce these versions. */
  setVersions(versions: ConsumerConfig["versions"]): void {
    this.config.versions = versions;
  }

  #fail(error: unknown, grace?: number): void {
    this.#failure ??= { error };
    this.stop(grace);
  }

  async #until(condition: () => boolean, timeout = Infinity): Promise<void> {
    const end = performance.now() + timeout;
    if (condition()) return;
    await new Promise<void>((resolve) => (this.#wake = () => (condition() || performance.now() >= end) && resolve()));
  }

  #tick(): void {
    this.leases.tick();
    for (const [token, pull] of this.#pulls) {
      if (performance.now() < pull.lostAt) continue;
      pull.lostAt = Infinity;
      // Its jobs or its status may be behind a slow download.
      void this.link.flush().then(() => this.#pulls.delete(token) && this.#unanswered(0));
    }
    if (this.#throttle && performance.now() - this.#throttle.since >= BLOCK_TIME) {
      const jobs = 2 * this.#throttle.jobs;
      this.#throttle = jobs > this.config.concurrency ? undefined : { jobs, since: performance.now() };
    }
    if (this.#hangs.hopeless) {
      this.#fail(
        new HoldfastError("timeout", `${this.#hangs.problem}; restart the process, and let handlers obey job.abortSignal`),
      );
    }
    this.#logChanges();
    this.#update();
  }

  setStall(problem: string | undefined): void {
    this.#stall = problem;
  }

  /** Logs each cause of an outage once, and its end. */
  #logChanges(): void {
    // A reconnect that succeeds at once is not worth a line.
    const offline = this.link.connected ? undefined : this.link.offline;
    this.#offlineFor = offline ? this.#offlineFor + TICK : 0;
    const server = offline
      ? this.#offlineFor >= QUIET_TIME && `waiting for the server: ${offline}`
      : (this.#declareProblem ?? this.#pullProblem);
    const message = this.#hangs.problem ?? (server || this.#stall);
    if (message && !this.#logged.has(message)) {
      this.#logged.add(message);
      this.emit({ op: "problem", message });
    } else if (this.#logged.size > 0 && !this.problem) {
      this.#logged.clear();
      this.emit({ op: "problem", message: "the worker is ready again" });
    }
  }

  /** Creates the queue and consumer if they are missing, and reads their settings. Pulling waits for it. */
  async #declare(delay: number): Promise<void> {
    const { signal } = this.#stopping;
    if (this.#declaring) return;
    this.#declaring = true;
    for (; !signal.aborted; delay = 500) {
      try {
        if (delay > 0) await pause(delay);
        signal.throwIfAborted();
        const deadline = performance.now() + 3000;
        const send = (request: object) => call<Declared>(this.link, "DECLARE", this.queue, request, { deadline, signal });
        this.#adopt(await abortable(declare(this.config, send), signal));
        break;
      } catch (error) {
        if (signal.aborted) break;
        // At the start, a rejection is a mistake of the program. Later it is the server's state, which may change again.
        const rejected = hasCode(error, "rejected") || hasCode(error, "no_queue") || hasCode(error, "too_old");
        if (this.#declared && rejected) {
          this.#declareProblem = `the queue cannot be declared (${messageOf(error)}); the worker keeps trying`;
          await pause(1500);
        } else if (!(error instanceof HoldfastError) || error.code !== "unconfirmed") this.#fail(error);
        else if (this.link.connected) this.#declareProblem = `${NO_LEADER} (${messageOf(error.cause)})`;
      }
    }
    this.#declaring = false;
    this.#update();
  }

  #adopt(declared: Declared): void {
    const { queue, tenantToken } = this.config;
    const actual = declared.tenant_token ?? 0;
    if (tenantToken && tenantToken !== actual) {
      throw invalid(`queue ${queue} has the tenant token ${actual || "none"}; correct or remove tenantToken`);
    }
    this.#declared = declared;
    this.emit({
      op: "declared",
      maxAttempts: declared.max_attempts,
      hasHistory: declared.history,
      maxPayload: this.link.maxPayload,
      queueCreated: declared.queue_created,
      newConsumer: declared.created,
    });
    this.leases.ackWait = declared.ack_wait / 1e6;
    this.leases.tenantToken = actual;
    this.#declareProblem = undefined;
    this.#inbox ??= this.link.inbox({
      message: (message) => this.#receive(message),
      denied: (error) => this.#fail(error),
      connectionChanged: () => {
        this.#pulls.clear();
        void this.#declare(0);
      },
    });
  }

  /** The number of jobs that the worker can start. */
  get #room(): number {
    return this.#takesJobs ? Math.max(this.config.concurrency - this.leases.running, 0) : 0;
  }

  get #takesJobs(): boolean {
    return !this.#stopping.signal.aborted && !this.#hangs.problem;
  }

  /** The number of jobs to lease beyond the slots. */
  get #extra(): number {
    const allowed = this.#takesJobs && !this.#throttle;
    return allowed ? this.#ahead.extraSlots(this.config.concurrency) : 0;
  }

  /** The number of slots to ask jobs for. Jobs that would only wait for the event loop are left to other workers. */
  get #wanted(): number {
    if (!this.#throttle) return this.#room;
    if (this.#loop.blocked || (this.#loop.inHandler && this.leases.running > 0)) return 0;
    return Math.min(this.#room, this.#throttle.jobs - this.leases.unstarted);
  }

  /** Continues the shutdown, gives free slots to waiting jobs, and asks for more. */
  #update(): void {
    this.#wake?.();
    this.#watchForFreeze();
    for (let jobs; (jobs = this.#ahead.take(this.#room));) this.leases.admit(jobs);
    if (!this.leases.replies.congested) this.#pull();
  }

  #watchForFreeze(): void {
    if (this.#freezes.observe(this.leases.ackWait)) this.#ahead.returnAll();
  }

  /** Sends the pulls that are due. */
  #pull(): void {
    const { queue, concurrency, name } = this.config;
    const declared = this.#declared;
    if (!declared || this.#declaring || !this.link.connected || this.leases.replies.open > concurrency + MAX_UNANSWERED)
      return;
    const extra = this.#extra;
    const ahead = extra > 0;
    const wanted = this.#wanted + extra - this.#ahead.waiting;
    const expiry = this.#pullsFailingSince === undefined ? PULL_EXPIRY : SHORT_EXPIRY;
    let asked = 0;
    for (const pull of this.#pulls.values()) {
      if (ahead && !pull.ahead) return; // The jobs of an ordinary pull must find free slots.
      asked += pull.left;
    }
    // Waiting until a pull is at least as large as the open ones keeps their number small.
    while (wanted - asked >= Math.max(asked, 1)) {
      const batch = Math.min(wanted - asked, declared.max_batch || Infinity);
      const expires = Math.min(expiry * 1e6, declared.max_expires || Infinity);
      const limit = this.#downloads.limit(batch);
      const body = JSON.stringify({
        batch,
        expires,
        max_bytes: limit,
        holdfast_coalesce: true,
        holdfast_ahead: ahead || undefined,
        holdfast_worker: name,
        holdfast_process: PROCESS,
        holdfast_max_attempts: declared.max_attempts,
        holdfast_renews_first: true,
        holdfast_workflows: true,
        holdfast_versions: this.config.versions,
      });
      const sent = performance.now();
      this.#pulls.set(++this.#lastToken, { left: batch, sent, lostAt: sent + expires / 1e6 + PULL_MARGIN, ahead });
      this.#inbox!.request(`$JS.API.CONSUMER.MSG.NEXT.${queue}.${declared.consumer}`, this.#lastToken, body);
      asked += batch;
    }
  }

  #receive({ subject, reply, headers, data }: Message): void {
    const token = Number(subject.slice(subject.lastIndexOf(".") + 1));
    if (reply) {
      // An ordinary delivery has the job's subject, so its pull is not known.
      const lines = [...(headers ?? [])].map(([name, values]) => `${name}: ${values[0]}\r\n`);
      this.#deliver([subject, reply, lines.join(""), toText(data)], [], data.length + lines.join("").length);
    } else if (headers?.has("Holdfast-Jobs")) {
      this.#deliver(decodeFields(data), [token], data.length);
    } else if (this.#pulls.delete(token) && !this.#downloads.explains(headers)) {
      this.#afterStatus(headers?.status ?? "");
    }
    this.#update();
  }

  /** Counts jobs against the given pulls, and then against the oldest ones. */
  #deliver(fields: string[], tokens: number[], bytes: number): void {
    this.#pullsFailingSince = this.#pullProblem = undefined;
    let count = fields.length / 4;
    this.#downloads.delivered(count, bytes);
    let ahead = false;
    const sent = (tokens[0] ? this.#pulls.get(tokens[0]) : this.#pulls.values().next().value)?.sent ?? -Infinity;
    for (const token of [...tokens, ...this.#pulls.keys()]) {
      const pull = this.#pulls.get(token);
      if (!pull || count === 0) continue;
      ahead = pull.ahead;
      const taken = Math.min(pull.left, count);
      count -= taken;
      if ((pull.left -= taken) === 0) this.#pulls.delete(token);
    }
    this.#watchForFreeze();
    const at = performance.now();
    // A pull that leases ahead never waits, so its leases began right after it was sent.
    const delivered = { fields, at, startBy: ahead ? sent + this.leases.ackWait / 2 : at + this.#freezes.limit };
    this.#ahead.noteDelivery(delivered, bytes);
    if (sent < this.#freezes.thawed || at >= delivered.startBy) {
      // Other workers may have finished these jobs, and the next jobs of their keys.
      this.#ahead.pause();
      return this.leases.giveBack(fields);
    }
    if (ahead && this.#takesJobs) return this.#ahead.add(delivered);
    this.leases.giveBack(fields.splice(4 * this.#room));
    this.leases.admit(delivered);
  }

  #afterStatus(status: string): void {
    if (status.startsWith("404")) this.#ahead.pause(); // The server has no more jobs that may wait.
    if (/^40[48]/.test(status)) {
      this.#pullsFailingSince = this.#pullProblem = undefined;
    } else if (/^503|Consumer Deleted|Server Shutdown/.test(status)) {
      this.#unanswered(250);
    } else if (!status.includes("Leadership Change")) {
      this.#pullsFailingSince ??= performance.now();
      this.#pullProblem = `the server rejected a pull with "${status}"`;
      void this.#declare(2000);
    }
  }

  /** Handles a pull that no consumer has served. */
  #unanswered(delay: number): void {
    this.#pullsFailingSince ??= performance.now();
    if (performance.now() - this.#pullsFailingSince >= ELECTION_TIME) this.#pullProblem = `${NO_LEADER} (pulls fail)`;
    void this.#declare(delay);
  }
}
