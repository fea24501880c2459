// The state behind a Holdfast object: its connection, queues, workers and middleware.
import { toMillis } from "../codec/options.js";
import type { FieldOptions } from "../codec/redaction.js";
import { closed, invalid } from "../errors.js";
import { Log } from "../runtime/log.js";
import { type Layer, through } from "../runtime/middleware.js";
import { createMask } from "../runtime/secrets.js";
import type { ConnectOptions } from "../transport/options.js";
import { RETRY_TIME } from "../transport/requests.js";
import { SuppliedTransport, type Transport } from "../transport/transport.js";
import type { QueueState, StoppableWorker, WorkerClient } from "../worker/queue.js";
import type { Run } from "../worker/run.js";
import type { WorkerThread } from "../worker/thread/protocol.js";
import type { SharedThread } from "../worker/thread/shared.js";
import type { AroundEnqueue } from "./enqueuer.js";
import { JournalCache } from "../workflow/cache.js";
import { Job } from "./job.js";
import type { HoldfastOptions } from "./options.js";

/** Only the entry point for Node can open a connection thread. */
export const threads: { open?: (options: ConnectOptions, forTestNode?: boolean) => SharedThread } = {};

function toPaths(paths: unknown, option: string): string[] {
  if (Array.isArray(paths) && paths.every((path): path is string => typeof path === "string" && path !== ""))
    return [...paths];
  throw invalid(`${option} must be a list of names, such as ["detail", "response.data.message"]`);
}

export class Client implements WorkerClient {
  readonly queues = new Map<string, QueueState>();
  readonly workers = new Set<StoppableWorker>();
  readonly journals = new JournalCache();
  readonly aroundEnqueue: AroundEnqueue;
  readonly log: Log;
  readonly patience: number;
  readonly fieldOptions: FieldOptions;
  readonly stopped = new Map<string, string>();
  /** Replaces the server in tests. */
  fake: (Transport & { workerThread(): WorkerThread }) | undefined;
  readonly #aroundRun: Layer<Job, unknown>[];
  readonly #supplied: Transport | undefined;
  readonly #options: ConnectOptions;
  #thread: SharedThread | undefined;
  /** The connection to a test node, which replaces all others. */
  #testThread: SharedThread | undefined;
  #closing: Promise<void> | undefined;
  #closed = false;

  constructor({
    connection,
    middleware = [],
    logger = console,
    requestTimeout = RETRY_TIME,
    keepErrorFields = [],
    omitErrorFields = [],
    secretPatterns = [],
    ...options
  }: HoldfastOptions) {
    this.aroundEnqueue = middleware.flatMap((layer) => layer.enqueue?.bind(layer) ?? []);
    this.#aroundRun = middleware.flatMap((layer) => layer.run?.bind(layer) ?? []);
    this.log = new Log(logger);
    this.patience = toMillis(requestTimeout, "requestTimeout", this.log.once);
    if (this.patience === 0) throw invalid("requestTimeout must be more than 0");
    if (typeof (options.tlsFirst ?? false) !== "boolean") throw invalid("tlsFirst must be true or false");
    this.fieldOptions = {
      keep: toPaths(keepErrorFields, "keepErrorFields"),
      omit: toPaths(omitErrorFields, "omitErrorFields"),
      mask: createMask(secretPatterns),
    };
    this.#supplied = connection && new SuppliedTransport(connection, options.jsDomain);
    this.#options = options;
  }

  get transport(): Transport {
    return this.fake ?? this.#testThread ?? this.#supplied ?? this.#ownThread();
  }

  workerThread(): WorkerThread {
    if (this.fake) return this.fake.workerThread();
    if (this.#testThread) return this.#testThread;
    if (this.#closing) throw closed();
    if (this.#supplied && !this.#options.servers) {
      throw invalid("a worker needs a connection of its own; give the option servers beside connection");
    }
    return this.#ownThread();
  }

  createJob(run: Run): Job {
    return new Job(run);
  }

  wrapRun(job: Job, run: () => unknown): unknown {
    return this.#aroundRun.length === 0 ? run() : through(this.#aroundRun, job, run);
  }

  #ownThread(): SharedThread {
    if (this.#closed) throw closed();
    if (!threads.open) throw invalid("outside Node, a client needs the option connection, and cannot run workers");
    return (this.#thread ??= threads.open(this.#options));
  }

  /** Sends all requests and jobs to a test node. It returns the function that stops the workers and disconnects. */
  useTestNode(url: string): () => Promise<void> {
    if (!threads.open) throw invalid("a test node needs the library's entry point for Node, not that for edge runtimes");
    const thread = threads.open({ servers: url, name: this.#options.name }, true);
    this.#testThread = thread;
    this.fake = undefined;
    this.stopped.clear();
    for (const queue of this.queues.values()) queue.forgetServer();
    return async () => {
      await Promise.all([...this.workers].map((worker) => worker.abort()));
      await thread.close();
    };
  }

  async problem(): Promise<string | undefined> {
    if (this.#closing && !this.#testThread) return closed().message;
    if (this.stopped.size > 0) return [...this.stopped.values()].join("; ");
    const { transport } = this;
    if (this.#testThread) return transport.problem();
    return (await transport.problem()) ?? (transport === this.#thread ? undefined : this.#thread?.problem());
  }

  close(): Promise<void> {
    // Under a test client or a test node, each test may start and close the same application.
    const stopping = Promise.all([...this.workers].map((worker) => worker.stop()));
    if (this.#testThread) return stopping.then(() => this.#flush());
    return (this.#closing ??= (async () => {
      await stopping;
      await this.#flush();
      this.#closed = true;
      await Promise.all([this.#supplied?.close(), this.#thread?.close()]);
    })());
  }

  /** Waits for the enqueues that are under way. */
  async #flush(): Promise<void> {
    await Promise.all([...this.queues.values()].map((queue) => queue.producer.idle()));
  }
}
