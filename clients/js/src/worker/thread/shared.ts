// Clients with the same settings share a thread and its connection, so a client per request or hot reload costs little.
import { closed } from "../../errors.js";
import { processWide } from "../../runtime/globals.js";
import type { ConnectOptions } from "../../transport/options.js";
import type { Reply, Request, Transport } from "../../transport/transport.js";
import { Thread } from "./host.js";
import type { Ask, ConsumerConfig, ConsumerEvent, Notice, WorkerThread } from "./protocol.js";
import { source } from "./source.js";

/** The threads of one version of this package, by their settings. */
class Pool {
  readonly #threads = new Map<string, { thread: Thread; clients: number }>();
  readonly #unclosed = new FinalizationRegistry((key: string) => void this.#release(key).catch(() => {}));

  /** Returns a thread, which ends when all its clients have released it or were garbage collected. */
  acquire(client: object, options: ConnectOptions, forTestNode: boolean): [Thread, release: () => Promise<void>] {
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => name.startsWith("NATS_")));
    // The variables are meant for another server. An empty one counts as unset.
    if (forTestNode) for (const name in env) env[name] = "";
    const key = JSON.stringify([options, env, forTestNode]);
    const family = process.send ? process.ppid : process.pid;
    const entry = this.#threads.get(key) ?? { thread: new Thread({ options, env, family }, forTestNode), clients: 0 };
    this.#threads.set(key, entry);
    entry.clients++;
    this.#unclosed.register(client, key, client);
    return [entry.thread, async () => (this.#unclosed.unregister(client) ? this.#release(key) : undefined)];
  }

  async #release(key: string): Promise<void> {
    const entry = this.#threads.get(key)!;
    if (--entry.clients > 0) return;
    this.#threads.delete(key);
    await entry.thread.close();
  }
}

const pools = processWide("threads", new Map<string, Pool>());

/** One client's use of a thread. */
export class SharedThread implements Transport, WorkerThread {
  readonly #thread: Thread;
  readonly #release: () => Promise<void>;
  readonly #workers = new Set<number>();
  #closed = false;

  constructor(options: ConnectOptions, forTestNode = false) {
    if (!pools.has(source)) pools.set(source, new Pool());
    [this.#thread, this.#release] = pools.get(source)!.acquire(this, options, forTestNode);
  }

  get messageSize(): number {
    return this.#thread.messageSize;
  }

  get maxPayload(): number | undefined {
    return this.#thread.maxPayload;
  }

  request(request: Request, signal?: AbortSignal): Promise<Reply> {
    return this.#closed ? Promise.reject(closed()) : this.#thread.request(request, signal, this);
  }

  problem(): Promise<string | undefined> {
    return this.#thread.problem([...this.#workers]);
  }

  work(config: ConsumerConfig, listener: (event: ConsumerEvent) => void): Promise<void> {
    this.#workers.add(config.worker);
    return this.#thread.work(config, listener).finally(() => this.#workers.delete(config.worker));
  }

  ask(ask: Ask): Promise<string> {
    return this.#thread.ask(ask);
  }

  post(notice: Notice): void {
    this.#thread.post(notice);
  }

  close(): Promise<void> {
    this.#closed = true;
    this.#thread.rejectRequests(this);
    return this.#release();
  }
}
