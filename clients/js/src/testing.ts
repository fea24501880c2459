import type { Client } from "./api/client.js";
import { EnqueuedJob } from "./api/handle.js";
import type { Holdfast } from "./api/holdfast.js";
import type { Task } from "./api/task.js";
import { fromJson, type Json } from "./codec/json.js";
import { checkOptions, toMillis } from "./codec/options.js";
import { invalid } from "./errors.js";
import type { Duration } from "./runtime/duration.js";
import { DevProcess } from "./testing/dev-process.js";
import { FakeServer } from "./testing/server.js";

/**
 * Replaces the server of a client with an empty one in memory. Create one in each test; the latest one gets the jobs.
 * It behaves like a server with default settings: failed attempts are retried after their backoff, and schedules fire in
 * `advance`. It also rejects a value that JSON changes, which would only get a warning with a server.
 * A worker that the application starts stays idle.
 *
 * @example
 * const jobs = new TestClient(holdfast);
 * await signUp("ada");
 * assert.deepEqual(jobs.enqueued(welcome)[0]?.args, { name: "ada" });
 * await jobs.drain();
 */
export class TestClient {
  readonly #client: Client;
  readonly #server: FakeServer;

  /**
   * @param options.strict Has no effect and cannot be false, because every test client is strict.
   */
  constructor(holdfast: Holdfast, options: { strict?: true | undefined } = {}) {
    checkOptions(options, ["strict"]);
    if ((options.strict ?? true) !== true)
      throw invalid("a test client always behaves like the server; remove strict: false");
    this.#client = holdfast.client;
    this.#server = new FakeServer(this.#client);
    this.#client.fake = this.#server;
  }

  /** Lists the jobs of a task that have not ended, oldest first. Each is a handle with its arguments and headers. */
  enqueued<Args, Result, Parsed>(
    task: Task<Args, Result, Parsed>,
  ): (EnqueuedJob<Args, Result> & { args: Json<Args>; headers: Record<string, string> })[] {
    const { queue, what } = task.definition;
    return this.#server.jobs
      .filter((job) => job.queue === queue && job.task === task.name && !job.end)
      .map(({ seq, payload, headers }) => {
        const args = fromJson(payload, what) as Json<Args>;
        return Object.assign(new EnqueuedJob<Args, Result>(queue, { seq, duplicate: false }), {
          args,
          headers: { ...headers },
        });
      });
  }

  /**
   * Runs jobs, and those that they enqueue, one at a time until none can run. They pass through JSON, schemas,
   * middleware and steps as on a worker. Delays, backoffs and sleeps are skipped, and a `waitFor` without a signal
   * times out.
   * Jobs of a task without a handler stay enqueued, and schedules do not fire. Waiting for a result also runs jobs.
   * A workflow's job that the code cannot read is put off until the next call.
   *
   * @throws The error of the first job that dies. A durable call in a plain task is an error too.
   */
  drain(): Promise<void> {
    this.#server.retryPutOff();
    return this.#server.drain();
  }

  /**
   * Lets this much virtual time pass, and runs the jobs that become due, like `drain`. Later deadlines stay open, so a
   * test can check a waiting workflow and then signal it. `advance(0)` runs only what is ready.
   */
  async advance(duration: Duration): Promise<void> {
    this.#server.retryPutOff();
    await this.#server.advance(this.#server.now + toMillis(duration, "the time to advance"));
  }

  /** Gives the client its real server back. */
  restore(): void {
    if (this.#client.fake === this.#server) this.#client.fake = undefined;
  }
}

/** The clients whose test node is starting or running. */
const clientsWithNode = new WeakSet<Client>();

/**
 * A real, empty node on free ports. Time is real, and jobs need a worker. The node and its data never outlive this process.
 *
 * The server is the one in `HOLDFAST_BINARY`, or else that of the package `@holdfast-mq/server`, or else `holdfast` on `PATH`.
 *
 * @example
 * await using node = await TestNode.start(holdfast);
 * mail.worker();
 * const job = await send.enqueue({ to: "ada@example.com" });
 * assert.equal(await job.result(), "sent");
 */
export class TestNode {
  /** The node's address, for other clients and processes. */
  readonly url: string;
  /** The address of its web console. */
  readonly console: string;
  readonly #stop: () => Promise<void>;
  #closing: Promise<void> | undefined;

  private constructor(addresses: { url: string; console: string }, stop: () => Promise<void>) {
    this.url = addresses.url;
    this.console = addresses.console;
    this.#stop = stop;
  }

  /**
   * Starts a node, and connects a client to it. That client ignores its own address and credentials from then on, so
   * that a late job never reaches another server. After `close`, it can be given the next test's node.
   */
  static async start(holdfast?: Holdfast): Promise<TestNode> {
    const client = holdfast === undefined ? undefined : checkClient(holdfast);
    const dev = new DevProcess();
    let disconnect: (() => Promise<void>) | undefined;
    const stop = async () => {
      try {
        await disconnect?.();
      } finally {
        if (client) clientsWithNode.delete(client);
        await dev.stop();
      }
    };
    if (client) clientsWithNode.add(client);
    try {
      const addresses = await dev.ready();
      disconnect = client?.useTestNode(addresses.url);
      return new TestNode(addresses, stop);
    } catch (error) {
      await stop();
      throw error;
    }
  }

  /** Stops the client's workers without a grace period, ends the node, and removes its data. */
  close(): Promise<void> {
    return (this.#closing ??= this.#stop());
  }

  /** Closes the node at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** Returns the state of a client that is free for a test node. */
function checkClient(holdfast: Holdfast): Client {
  const client = (holdfast as Partial<Holdfast> | null)?.client;
  if (!client?.useTestNode) throw invalid("TestNode.start takes a Holdfast client, or no argument");
  if (clientsWithNode.has(client)) {
    throw invalid("the client already has a test node; close that first, or give each concurrent test its own client");
  }
  if (client.workers.size > 0 && !client.fake) {
    throw invalid("the client has a worker on another server; start its workers after TestNode.start");
  }
  return client;
}
