// The state behind a Holdfast object and its queues.
import { readCompat } from "../runtime/compat.js";
import { closed, hasCode, invalid } from "../errors.js";
import type { HoldfastOptions, Middleware } from "./holdfast.js";
import { Log } from "../runtime/log.js";
import { toMillis } from "../codec/options.js";
import { Producer } from "../transport/producer.js";
import { call, type CallOptions, type Declared, RETRY_TIME } from "../transport/requests.js";
import { Sequences } from "../transport/sequences.js";
import type { Definition } from "./task.js";
import { idleThread } from "../testing/idle.js";
import type { ConnectOptions, WorkerThread } from "../worker/thread/protocol.js";
import type { SharedThread } from "../worker/thread/shared.js";
import { SuppliedTransport, type Transport } from "../transport/transport.js";
import { Values } from "../codec/values.js";
import { Waits } from "../transport/waits.js";
import { checkToken, type Headers } from "../codec/wire.js";
import type { Worker } from "../worker/worker.js";

/** Only the entry point for Node sets these. */
export const platform: {
  thread?: (options: ConnectOptions) => SharedThread;
  /** Calls a function without the values of any AsyncLocalStorage. */
  inFreshContext?: <T>(work: () => T) => T;
  /** Calls a function with the current values, which it cannot change for its caller. */
  inCopyOfContext?: <T>(work: () => T) => T;
  /** Reports whether any AsyncLocalStorage has a value. */
  hasContext?: () => boolean;
  asyncHooks?: typeof import("node:async_hooks");
  /** Follows a step's function through its awaits. */
  stepScope?: { run<T>(scope: object, work: () => T): T; getStore(): object | undefined };
} = {};

export class Client {
  readonly queues = new Map<string, QueueState>();
  readonly workers = new Set<Worker>();
  readonly aroundEnqueue: NonNullable<Middleware["enqueue"]>[];
  readonly aroundRun: NonNullable<Middleware["run"]>[];
  readonly log: Log;
  /** How long a request may go without progress. */
  readonly patience: number;
  /** Why workers have ended without the application asking for it, by queue. */
  readonly stopped = new Map<string, string>();
  /** Replaces the server in tests. */
  fake: (Transport & { readonly strict: boolean }) | undefined;
  readonly #supplied: Transport | undefined;
  readonly #options: ConnectOptions;
  #thread: SharedThread | undefined;
  #closing: Promise<void> | undefined;
  #closed = false;

  constructor({ connection, middleware = [], logger = console, requestTimeout = RETRY_TIME, ...options }: HoldfastOptions) {
    readCompat();
    this.aroundEnqueue = middleware.flatMap((layer) => layer.enqueue?.bind(layer) ?? []);
    this.aroundRun = middleware.flatMap((layer) => layer.run?.bind(layer) ?? []);
    this.log = new Log(logger);
    this.patience = toMillis(requestTimeout, "requestTimeout", this.log.once);
    if (this.patience === 0) throw invalid("requestTimeout must be more than 0");
    if (typeof (options.tlsFirst ?? false) !== "boolean") throw invalid("tlsFirst must be true or false");
    this.#supplied = connection && new SuppliedTransport(connection, options.jsDomain);
    this.#options = options;
  }

  get transport(): Transport {
    return this.fake ?? this.#supplied ?? this.#ownThread();
  }

  /** Returns the thread for a new worker. */
  workerThread(): WorkerThread {
    if (this.fake) return idleThread();
    if (this.#closing) throw closed();
    if (this.#supplied && !this.#options.servers) {
      throw invalid("a worker needs a connection of its own; give the option servers beside connection");
    }
    return this.#ownThread();
  }

  #ownThread(): SharedThread {
    if (this.#closed) throw closed();
    if (!platform.thread) throw invalid("outside Node, a client needs the option connection, and cannot run workers");
    return (this.#thread ??= platform.thread(this.#options));
  }

  async problem(): Promise<string | undefined> {
    if (this.#closing) return closed().message;
    if (this.stopped.size > 0) return [...this.stopped.values()].join("; ");
    const { transport } = this;
    return (await transport.problem()) ?? (transport === this.#thread ? undefined : this.#thread?.problem());
  }

  close(): Promise<void> {
    // Under the test client, each test may start and close the same application.
    const stopping = Promise.all([...this.workers].map((worker) => worker.stop()));
    return (this.#closing ??= (async () => {
      await stopping;
      await Promise.all([...this.queues.values()].map((queue) => queue.producer.idle()));
      this.#closed = true;
      await Promise.all([this.#supplied?.close(), this.#thread?.close()]);
    })());
  }
}

export class QueueState {
  /** The tasks that have a handler. */
  readonly tasks = new Map<string, Definition>();
  /** They are called when a task gets a handler. */
  readonly handlerListeners = new Set<() => void>();
  /** The names of the schedules that this process has declared. */
  readonly schedules = new Set<string>();
  readonly producer = new Producer(this);
  readonly sequences = new Sequences();
  readonly signalValues = new Values(this, "a signal or message");
  readonly waits = new Waits((body, options) => this.call("INFO", body, options));
  /** The record of a finished job has been seen. */
  hasHistory = false;
  /** The server's spelling of the name, if that differs. */
  #stream: string | undefined;
  readonly #justDefined = new Set<string>();
  #declared: Promise<Declared> | undefined;
  #description: Promise<Declared | undefined> | undefined;

  constructor(
    readonly client: Client,
    readonly name: string,
    /** The position of the tenant in subjects, 0 if it is a header, or undefined while that is not known. */
    public tenantToken: number | undefined,
  ) {}

  get transport(): Transport {
    return this.client.transport;
  }

  get log(): Log {
    return this.client.log;
  }

  get patience(): number {
    return this.client.patience;
  }

  /** Replaces any earlier handler, as a hot reload needs. Two in one turn of the event loop are probably a mistake. */
  setHandler(task: Definition): void {
    if (this.#justDefined.has(task.name)) {
      this.log.once(`task ${task.name} of queue ${this.name} got two handlers, and the last one runs; rename one task`);
    }
    if (this.#justDefined.add(task.name).size === 1) void Promise.resolve().then(() => this.#justDefined.clear());
    this.tasks.set(task.name, task);
    for (const listener of this.handlerListeners) listener();
  }

  /** Subjects are in lower case, so the jobs of `emails` reach an existing `EMAILS`. Their handles must follow them. */
  storedIn(stream: string): void {
    if (stream === (this.#stream ?? this.name) || stream.toLowerCase() !== this.name.toLowerCase()) return;
    this.#stream = stream;
    this.log.once(
      `queue "${this.name}" differs only in case from the queue "${stream}", which gets its jobs: use that name`,
    );
  }

  async call<Body>(verb: string, body: object, options?: CallOptions): Promise<Body> {
    return call(this.transport, verb, this.#stream ?? this.name, body, { patience: this.patience, ...options });
  }

  /** Creates the queue if it is missing. Concurrent callers share one request. */
  declare(deadline: number): Promise<Declared> {
    return (this.#declared ??= this.#declare(deadline).finally(() => (this.#declared = undefined)));
  }

  async #declare(deadline?: number): Promise<Declared> {
    const declared = await this.call<Declared>("DECLARE", { tenant_token: this.tenantToken || undefined }, { deadline });
    this.learn(declared.tenant_token ?? 0);
    return declared;
  }

  /** Records the layout that the server reports. */
  learn(tenantToken: number): void {
    if (this.tenantToken && this.tenantToken !== tenantToken) {
      throw invalid(`queue ${this.name} has the tenant token ${tenantToken || "none"}; correct or remove tenantToken`);
    }
    this.tenantToken = tenantToken;
  }

  /** Returns the queue's settings as of the first call, or nothing if this user may not ask for them. */
  describe(): Promise<Declared | undefined> {
    return (this.#description ??= this.#declare().catch((error: unknown) => {
      if (hasCode(error, "permission")) return undefined;
      this.#description = undefined;
      throw error;
    }));
  }

  /** Reports whether `subject` needs `describe` first. */
  needsLayout(headers: Headers): boolean {
    return this.tenantToken === undefined && "Holdfast-Tenant" in headers;
  }

  /** Returns a job's subject. If that holds the tenant, it removes the tenant from `headers`. */
  subject(task: string, headers: Headers): string {
    const subject = `${this.name.toLowerCase()}.${task}`;
    if (!this.tenantToken) return subject;
    const tenant = headers["Holdfast-Tenant"];
    if (tenant === undefined) throw invalid(`queue ${this.name} has tenants in its subjects, so each job needs a tenant`);
    delete headers["Holdfast-Tenant"];
    const tokens = subject.split(".");
    if (this.tenantToken > tokens.length + 1)
      throw invalid(`${subject} is too short for the tenant token ${this.tenantToken}`);
    tokens.splice(this.tenantToken - 1, 0, checkToken("the tenant", tenant));
    return tokens.join(".");
  }
}

/** Calls `last` inside the layers of middleware, of which the first is outermost. */
export function through<Subject, Value>(
  layers: readonly ((subject: Subject, next: () => Promise<Value>) => Promise<Value>)[],
  subject: Subject,
  last: () => Value | Promise<Value>,
): Promise<Value> {
  const enter = async (depth: number): Promise<Value> => {
    const layer = layers[depth];
    return layer ? layer(subject, () => enter(depth + 1)) : last();
  };
  return enter(0);
}
