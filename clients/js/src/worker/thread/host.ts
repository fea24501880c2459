// The application's end of the connection thread.
//
// The first worker starts that thread, which then has the NATS connection. It answers pings, takes deliveries and renews
// leases while a handler blocks the event loop. Until then, requests use a direct link in the application's thread.
import type { Worker } from "node:worker_threads";
import { LEASE_LOST } from "../../codec/wire.js";
import { closed, HoldfastError } from "../../errors.js";
import { timers } from "../../runtime/globals.js";
import { platform } from "../../runtime/platform.js";
import { FIRST_MESSAGE_SIZE } from "../../transport/flow.js";
import { abortable, type Reply, type Request } from "../../transport/transport.js";
import { DirectLink } from "./direct.js";
import type { Ask, Call, ConsumerConfig, ConsumerEvent, FromThread, Notice, ThreadData } from "./protocol.js";
import { source } from "./source.js";

/** How long the workers of a test node keep the process alive after their last activity. A test may forget to close it. */
const TEST_IDLE_TIME = 5000;

export class Thread {
  messageSize = FIRST_MESSAGE_SIZE;
  maxPayload: number | undefined;
  readonly #calls = new Map<number, { resolve(value: unknown): void; reject(error: unknown): void; client?: object }>();
  readonly #listeners = new Map<number, (event: ConsumerEvent) => void>();
  #thread: Promise<Worker> | undefined;
  #direct: DirectLink | undefined;
  #lastId = 0;
  #closed = false;

  /** Only the thread of a test node has this timer, and becomes idle. */
  #idleTimer: NodeJS.Timeout | undefined;
  #idle = false;

  constructor(
    private readonly data: ThreadData,
    forTestNode: boolean,
  ) {
    if (forTestNode) this.#idleTimer = timers.setTimeout(() => this.#becomeIdle(), TEST_IDLE_TIME).unref();
  }

  request(request: Request, signal: AbortSignal | undefined, client: object): Promise<Reply> {
    return this.#call({ op: "request", request }, signal, client);
  }

  /** Ends the open requests of a client that has closed. */
  rejectRequests(client: object): void {
    for (const call of this.#calls.values()) if (call.client === client) call.reject(closed());
  }

  problem(workers: number[]): Promise<string | undefined> {
    return this.#call({ op: "problem", workers });
  }

  /** Runs a consumer until it has shut down. */
  async work(config: ConsumerConfig, listener: (event: ConsumerEvent) => void): Promise<void> {
    const { worker } = config;
    this.#listeners.set(worker, listener);
    this.#noteActivity();
    await this.#call({ op: "work", config }).finally(() => this.#listeners.delete(worker));
  }

  ask(ask: Ask): Promise<string> {
    return this.#call<string>(ask).catch(() => LEASE_LOST);
  }

  post(notice: Notice): void {
    this.#noteActivity();
    this.#use((thread) => thread.postMessage(notice));
  }

  async close(): Promise<void> {
    const closing = this.#thread && this.#call({ op: "close" });
    this.#closed = true;
    timers.clearTimeout(this.#idleTimer);
    this.#idleTimer = undefined;
    await Promise.all([closing, this.#direct?.close()]);
    await (await this.#thread)?.terminate();
  }

  /** The process stays alive exactly while a call is open. */
  async #call<T>(call: Call, signal?: AbortSignal, client?: object): Promise<T> {
    if (this.#closed) throw closed();
    const id = ++this.#lastId;
    const answer = new Promise((resolve, reject) => this.#calls.set(id, { resolve, reject, client }));
    try {
      this.#send(id, call);
      return (await abortable(answer, signal)) as T;
    } finally {
      this.#calls.delete(id);
      this.#direct?.end(id);
      this.#closeUnusedLink();
      this.#noteActivity();
      this.#releaseProcess();
    }
  }

  #send(id: number, call: Call): void {
    if (!this.#thread && (call.op === "request" || call.op === "problem")) {
      const direct = (this.#direct ??= new DirectLink(this.data));
      return void direct.begin(id, call).then(
        (value) => {
          ({ messageSize: this.messageSize, maxPayload: this.maxPayload } = direct.link);
          this.#receive({ op: "return", id, value });
        },
        ({ code, message }: HoldfastError) => this.#receive({ op: "throw", id, code, message }),
      );
    }
    this.#thread ??= Promise.try(() => this.#start());
    this.#closeUnusedLink();
    this.#use((thread) => {
      thread.ref();
      thread.postMessage({ op: "call", id, call });
    });
  }

  #closeUnusedLink(): void {
    if (!this.#thread || this.#direct?.openCalls.size !== 0) return;
    void this.#direct.close();
    this.#direct = undefined;
  }

  /** Lets the process end unless a call is open. Each worker has one, which does not count while the thread is idle. */
  #releaseProcess(): void {
    this.#use((thread) => this.#calls.size <= (this.#idle ? this.#listeners.size : 0) && !this.#closed && thread.unref());
  }

  #becomeIdle(): void {
    this.#idle = true;
    this.#releaseProcess();
  }

  #noteActivity(): void {
    if (!this.#idleTimer) return;
    if (this.#idle && this.#listeners.size > 0) this.#use((thread) => thread.ref());
    this.#idle = false;
    this.#idleTimer.refresh();
  }

  #use(action: (thread: Worker) => unknown): void {
    this.#thread?.then(action).catch((error: unknown) => this.#fail(error));
  }

  #start(): Worker {
    // A static require fails in an application that is bundled as an ES module.
    const { Worker } = process.getBuiltinModule("node:worker_threads");
    const create = () => new Worker(source, { eval: true, workerData: this.data, execArgv: [] });
    // The thread's messages, and so all handlers, would otherwise inherit the context of the client's first call.
    const thread = platform.inFreshContext?.(create) ?? create();
    let cause: unknown;
    thread.on("message", (messages: FromThread[]) => messages.forEach((message) => this.#receive(message)));
    thread.on("error", (error) => (cause = error));
    thread.on("exit", () => {
      this.#thread = undefined;
      this.#fail(this.#closed ? closed() : new HoldfastError("closed", "the connection thread has failed", { cause }));
    });
    return thread;
  }

  #receive(message: FromThread): void {
    if (message.op === "event") return this.#listeners.get(message.worker)?.(message.event);
    if (message.op === "sizes") return void Object.assign(this, message.sizes);
    const call = this.#calls.get(message.id);
    if (message.op === "return") call?.resolve(message.value);
    else call?.reject(message.code ? new HoldfastError(message.code, message.message) : new Error(message.message));
  }

  #fail(error: unknown): void {
    for (const call of this.#calls.values()) call.reject(error);
  }
}
