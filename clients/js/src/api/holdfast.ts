import type { NatsConnection } from "@nats-io/nats-core";
import { Client, QueueState } from "./client.js";
import { invalid, messageOf } from "../errors.js";
import type { EnqueuedJob } from "./handle.js";
import type { Job } from "./job.js";
import { checkOptions, type Duration } from "../codec/options.js";
import { Queue } from "./queue.js";
import { checkToken } from "../codec/wire.js";

/**
 * The options of a client. A missing one is read from the environment variable that its comment names.
 * Files are read at each connect.
 */
export interface HoldfastOptions {
  /** The URLs of one or more nodes. `NATS_URL`, or else `nats://127.0.0.1:4222`. */
  servers?: string | string[] | undefined;
  /** `NATS_USER` */
  user?: string | undefined;
  /** `NATS_PASSWORD` */
  password?: string | undefined;
  /** `NATS_TOKEN` */
  token?: string | undefined;
  /** The path of a credentials file. `NATS_CREDS` */
  credsFile?: string | undefined;
  /** The path of an NKey seed. `NATS_NKEY` */
  nkeyFile?: string | undefined;
  /** The path of the certificate authority for TLS. `NATS_CA` */
  caFile?: string | undefined;
  /** The path of the client's certificate. `NATS_CERT` */
  certFile?: string | undefined;
  /** The path of that certificate's key. `NATS_KEY` */
  keyFile?: string | undefined;
  /** Starts TLS before the server's greeting, for a server with `handshake_first`. `NATS_TLS_FIRST` */
  tlsFirst?: boolean | undefined;
  /** The JetStream domain of a Holdfast that is attached to other NATS servers. `NATS_JS_DOMAIN` */
  jsDomain?: string | undefined;
  /** How long an enqueue or another request is repeated without any progress. The default is 15 s. */
  requestTimeout?: Duration | undefined;
  /** The prefix of reply subjects, for a user who may not subscribe to `_INBOX.>`. `NATS_INBOX_PREFIX` */
  inboxPrefix?: string | undefined;
  /** The name of the connection, and by default of its workers. */
  name?: string | undefined;
  /**
   * A nats.js connection of your own, such as a WebSocket in an edge function. The client enqueues on it, and does not
   * close it. Workers cannot use it, and need `servers`.
   */
  connection?: NatsConnection | undefined;
  /** Wraps every enqueue and every run. The first is outermost. */
  middleware?: readonly Middleware[] | undefined;
  /** Receives warnings and the failures of jobs. The default is `console`. */
  logger?: { warn(message: string): void; error(message: string): void } | undefined;
}

/** Code around enqueues and runs. Each function calls `next` and returns its value. */
export interface Middleware {
  /** Wraps the enqueue of one job. It may change `job.headers` before it calls `next`. */
  enqueue?(
    job: { readonly queue: string; readonly task: string; readonly args: unknown; readonly headers: Record<string, string> },
    next: () => Promise<EnqueuedJob>,
  ): Promise<EnqueuedJob>;
  /** Wraps one run of a handler. `next` also throws when the job is suspended; `job.suspended` is then true. */
  run?(job: Job, next: () => Promise<unknown>): Promise<unknown>;
}

/**
 * A client of a Holdfast server or cluster. It connects at its first use and reconnects for ever. An idle client does
 * not keep the process alive. Clients with the same options share one connection.
 *
 * @example
 * const emails = new Holdfast().queue("EMAILS");
 * const send = emails.task("send", async (email: Email) => deliver(email));
 * await send.enqueue({ to: "ada@example.com" });
 * await emails.work();
 */
export class Holdfast {
  /** @internal */
  readonly client: Client;

  constructor(options: HoldfastOptions = {}) {
    checkOptions(options, [
      ...(["servers", "user", "password", "token", "credsFile", "nkeyFile", "caFile", "certFile", "keyFile"] as const),
      ...(["tlsFirst", "jsDomain", "requestTimeout", "inboxPrefix", "name", "connection", "middleware", "logger"] as const),
    ]);
    this.client = new Client(options);
  }

  /**
   * Returns a queue. The server creates it at its first use, and never changes an existing one.
   *
   * @param options.tenantToken For a queue that has tenants in its subjects, their position. 2 gives `orders.acme.ship`.
   */
  queue(name: string, options: { tenantToken?: number | undefined } = {}): Queue {
    checkOptions(options, ["tenantToken"]);
    const { tenantToken } = options;
    if (tenantToken !== undefined && !(Number.isInteger(tenantToken) && tenantToken >= 0)) {
      throw invalid(`tenantToken must be a position in the subject, not ${tenantToken}`);
    }
    const state =
      this.client.queues.get(name) ?? new QueueState(this.client, checkToken("the queue name", name), tenantToken);
    if (tenantToken !== undefined && (state.tenantToken ??= tenantToken) !== tenantToken) {
      throw invalid(`queue ${name} is already in use with the tenant token ${state.tenantToken || "none"}`);
    }
    this.client.queues.set(name, state);
    return new Queue(state);
  }

  /** Checks within a few seconds that a server answers, and that this client's workers can get jobs. It never throws. */
  async health(): Promise<{ ok: true } | { ok: false; problem: string }> {
    const problem = await this.client.problem().catch(messageOf);
    return problem === undefined ? { ok: true } : { ok: false, problem };
  }

  /** Stops this client's workers gracefully, waits for enqueues that are under way, and disconnects. */
  close(): Promise<void> {
    return this.client.close();
  }
}
