// Sends the requests and jobs of one queue, and remembers what their replies say about it.
import type { WireInfo } from "../codec/info.js";
import { Values } from "../codec/values.js";
import { checkToken, type Headers } from "../codec/wire.js";
import { hasCode, invalid } from "../errors.js";
import type { Log } from "../runtime/log.js";
import { Downloads } from "./downloads.js";
import { extraTime } from "./flow.js";
import { Producer } from "./producer.js";
import { call, type CallOptions, type Declared } from "./requests.js";
import { Setup } from "./setup.js";
import { abortable, type Transport } from "./transport.js";
import { type Ending, Waits } from "./waits.js";

/** What a queue needs from its client. */
export interface Connection {
  readonly transport: Transport;
  readonly log: Log;
  /** How long a request may go without progress. */
  readonly patience: number;
  /** It is set while a test client replaces the server. */
  readonly fake: object | undefined;
}

const downloads = new WeakMap<Connection, Downloads>();

export class RemoteQueue<Client extends Connection = Connection> {
  readonly producer = new Producer(this);
  readonly setup = new Setup();
  readonly signalValues = new Values(this, "a signal or message");
  readonly waits = new Waits((body, options) => this.call("INFO", body, options));
  /** The record of a finished job has been seen. */
  hasHistory = false;
  /** The server's spelling of the name, if that differs. */
  #stream: string | undefined;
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

  /** A test client rejects the values that would otherwise get a warning. */
  get strict(): boolean {
    return this.client.fake !== undefined;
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
    const reply = await call<Body>(this.transport, verb, this.#stream ?? this.name, body, {
      patience: this.patience,
      ...options,
    });
    this.setup.record(verb, body);
    return reply;
  }

  /** Returns a job with its result, which it fetches if the server has reported only its size. */
  async withResult<Job extends Ending>(job: Job, signal?: AbortSignal): Promise<Job> {
    const { result_size: length, seq } = job;
    if (!length) return job;
    const fetch = () => {
      signal?.throwIfAborted();
      return this.call<WireInfo>("INFO", { seq }, { origin: job, withResult: true, wait: extraTime({ length }), signal });
    };
    const ofClient = downloads.get(this.client) ?? new Downloads();
    downloads.set(this.client, ofClient);
    const { result, result_truncated } = await abortable(ofClient.run(length, fetch), signal);
    return { ...job, result, result_truncated, result_size: undefined };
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

  /** Forgets that the queue exists, because a test has replaced the server. */
  forgetServer(): void {
    this.#description = undefined;
    this.#stream = undefined;
    this.hasHistory = false;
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
