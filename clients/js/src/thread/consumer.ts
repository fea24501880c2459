// The half of a worker that talks to the server: it declares the queue, pulls for free slots, and shuts down.
import { HoldfastError, invalid, messageOf } from "../errors.js";
import { call, type Declared } from "../requests.js";
import { abortable, pause } from "../transport.js";
import { decodeFields, toText } from "../wire.js";
import { Leases } from "./leases.js";
import type { Inbox, Link, Message } from "./link.js";
import type { ConsumerConfig, ConsumerEvent } from "./protocol.js";

const TICK = 100;
const PULL_EXPIRY = 30_000;
/** How long after its expiry a pull without a status counts as lost. */
const PULL_MARGIN = 2000;
/** Pulling stops while this many replies, beyond one per slot, are unanswered. */
const MAX_UNANSWERED = 2000;
/** After the grace period: how long handlers get to stop, and then how long the last replies are repeated. */
const STOP_TIME = 2000;
const LAST_TRIES = 5000;

export class Consumer {
  readonly leases: Leases;
  /** Why the worker cannot get jobs, if it cannot. */
  problem: string | undefined;
  /** The open pulls by the last token of their inbox, oldest first. */
  readonly #pulls = new Map<number, { left: number; lostAt: number }>();
  readonly #stopping = new AbortController();
  #lastToken = 0;
  #declared: Declared | undefined;
  #declaring = false;
  #inbox: Inbox | undefined;
  #graceEnd = Infinity;
  #failure: { error: unknown } | undefined;
  #warned = -Infinity;
  /** The log says that the worker is waiting for the server. */
  #outageLogged = false;
  #wake: (() => void) | undefined;

  constructor(
    private readonly link: Link,
    private readonly config: ConsumerConfig,
    private readonly emit: (event: ConsumerEvent) => void,
  ) {
    this.problem = `the worker of queue ${config.queue} is starting`;
    this.leases = new Leases(link, config, {
      emit,
      changed: () => this.#update(),
      lost: () => void this.#declare(0),
      failed: (error) => this.#fail(error, 0),
    });
  }

  /** Works until `stop`, or an error that waiting cannot cure. */
  async run(): Promise<void> {
    const { leases } = this;
    const timer = setInterval(() => this.#tick(), TICK);
    void this.#declare(0);
    await this.#until(() => this.#stopping.signal.aborted);
    await this.#inbox?.close();
    await this.#until(() => leases.running === 0 || performance.now() >= this.#graceEnd);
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
    this.problem = `the worker of queue ${this.config.queue} is shutting down`;
    this.#stopping.abort();
    this.#update();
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
      this.#pulls.delete(token);
      void this.#declare(0);
    }
    this.#update();
  }

  /** Creates the queue and consumer if they are missing, and reads their settings. Pulling waits for it. */
  async #declare(delay: number): Promise<void> {
    const { queue, tenantToken, service, timeouts } = this.config;
    const request = { tenant_token: tenantToken || undefined, service, tasks: service && [...timeouts.keys()] };
    const { signal } = this.#stopping;
    if (this.#declaring) return;
    this.#declaring = true;
    for (; !signal.aborted; delay = 500) {
      try {
        if (delay > 0) await pause(delay);
        signal.throwIfAborted();
        const deadline = performance.now() + 3000;
        this.#adopt(await abortable(call<Declared>(this.link, "DECLARE", queue, request, { deadline, signal }), signal));
        break;
      } catch (error) {
        if (signal.aborted) break;
        if (!(error instanceof HoldfastError) || error.code !== "unconfirmed") this.#fail(error);
        else if (this.#warn(`waiting for the server: ${messageOf(error.cause)}`)) this.#outageLogged = true;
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
    this.leases.ackWait = declared.ack_wait / 1e6;
    this.leases.tenantToken = actual;
    this.problem = undefined;
    if (this.#outageLogged) this.emit({ op: "problem", message: "the server is available, and the worker continues" });
    this.#outageLogged = false;
    this.#inbox ??= this.link.inbox({
      message: (message) => this.#receive(message),
      denied: (error) => this.#fail(error),
      connectionChanged: () => {
        this.#pulls.clear();
        void this.#declare(0);
      },
    });
  }

  /** Records a problem, and reports whether it was also logged. */
  #warn(message: string): boolean {
    this.problem = `queue ${this.config.queue}: ${message}`;
    if (performance.now() - this.#warned < 30_000) return false;
    this.#warned = performance.now();
    this.emit({ op: "problem", message });
    return true;
  }

  /** The number of jobs that the worker can start. */
  get #room(): number {
    return this.#stopping.signal.aborted ? 0 : this.config.concurrency - this.leases.running;
  }

  /** Sends the pulls that are due, and continues the shutdown. */
  #update(): void {
    this.#wake?.();
    const { queue, concurrency, name } = this.config;
    const declared = this.#declared;
    if (!declared || this.#declaring || !this.link.connected || this.leases.replies.open > concurrency + MAX_UNANSWERED)
      return;
    let asked = 0;
    for (const pull of this.#pulls.values()) asked += pull.left;
    // Waiting until a pull is at least as large as the open ones keeps their number small.
    while (this.#room - asked >= Math.max(asked, 1)) {
      const batch = Math.min(this.#room - asked, declared.max_batch || Infinity);
      const expires = Math.min(PULL_EXPIRY * 1e6, declared.max_expires || Infinity);
      const body = JSON.stringify({ batch, expires, holdfast_coalesce: true, holdfast_worker: name });
      this.#pulls.set(++this.#lastToken, { left: batch, lostAt: performance.now() + expires / 1e6 + PULL_MARGIN });
      this.#inbox!.request(`$JS.API.CONSUMER.MSG.NEXT.${queue}.${declared.consumer}`, this.#lastToken, body);
      asked += batch;
    }
  }

  #receive({ subject, reply, headers, data }: Message): void {
    const token = Number(subject.slice(subject.lastIndexOf(".") + 1));
    if (reply) {
      // An ordinary delivery has the job's subject, so its pull is not known.
      const lines = [...(headers ?? [])].map(([name, values]) => `${name}: ${values[0]}\r\n`);
      this.#deliver([subject, reply, lines.join(""), toText(data)], []);
    } else if (headers?.has("Holdfast-Jobs")) {
      this.#deliver(decodeFields(data), [token]);
    } else if (this.#pulls.delete(token)) {
      this.#afterStatus(headers?.status ?? "");
    }
    this.#update();
  }

  /** Counts jobs against the given pulls, and then against the oldest ones. */
  #deliver(fields: string[], tokens: number[]): void {
    let count = fields.length / 4;
    for (const token of [...tokens, ...this.#pulls.keys()]) {
      const pull = this.#pulls.get(token);
      if (!pull) continue;
      const taken = Math.min(pull.left, count);
      count -= taken;
      if ((pull.left -= taken) === 0) this.#pulls.delete(token);
    }
    this.leases.start(fields, this.#room);
  }

  #afterStatus(status: string): void {
    if (/^408|Leadership Change/.test(status)) return;
    const expected = /^503|Consumer Deleted|Server Shutdown/.test(status);
    if (!expected) this.#warn(`the server rejected a pull with "${status}"`);
    void this.#declare(expected ? 250 : 2000);
  }
}
