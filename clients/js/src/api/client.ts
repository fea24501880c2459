// The state behind a Holdfast object: its connection, queues, workers and middleware.
import { toMillis } from "../codec/options.js";
import { closed, invalid } from "../errors.js";
import { readCompat } from "../runtime/compat.js";
import { Log } from "../runtime/log.js";
import { type Layer, through } from "../runtime/middleware.js";
import type { ConnectOptions } from "../transport/options.js";
import { RETRY_TIME } from "../transport/requests.js";
import { SuppliedTransport, type Transport } from "../transport/transport.js";
import type { QueueState, WorkerClient } from "../worker/queue.js";
import type { Run } from "../worker/run.js";
import type { WorkerThread } from "../worker/thread/protocol.js";
import type { SharedThread } from "../worker/thread/shared.js";
import type { AroundEnqueue } from "./enqueuer.js";
import { Job } from "./job.js";
import type { HoldfastOptions } from "./options.js";

/** Only the entry point for Node can open a connection thread. */
export const threads: { open?: (options: ConnectOptions) => SharedThread } = {};

export class Client implements WorkerClient {
  readonly queues = new Map<string, QueueState>();
  readonly workers = new Set<{ stop(): Promise<void> }>();
  readonly aroundEnqueue: AroundEnqueue;
  readonly log: Log;
  readonly patience: number;
  readonly stopped = new Map<string, string>();
  /** Replaces the server in tests. */
  fake: (Transport & { readonly strict: boolean; workerThread(): WorkerThread }) | undefined;
  readonly #aroundRun: Layer<Job, unknown>[];
  readonly #supplied: Transport | undefined;
  readonly #options: ConnectOptions;
  #thread: SharedThread | undefined;
  #closing: Promise<void> | undefined;
  #closed = false;

  constructor({ connection, middleware = [], logger = console, requestTimeout = RETRY_TIME, ...options }: HoldfastOptions) {
    readCompat();
    this.aroundEnqueue = middleware.flatMap((layer) => layer.enqueue?.bind(layer) ?? []);
    this.#aroundRun = middleware.flatMap((layer) => layer.run?.bind(layer) ?? []);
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

  workerThread(): WorkerThread {
    if (this.fake) return this.fake.workerThread();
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
