// Stores jobs. Those that wait for the same subject share a coalesced message.
import { HoldfastError } from "./errors.js";
import { type ApiError, type Declared, isTransient, parseReply, Retry, RETRY_TIME, toError } from "./requests.js";
import type { Transport } from "./transport.js";
import { encodeFields, fieldBound, HEADER_ROOM, MAX_ENTRIES } from "./wire.js";

const MAX_IN_FLIGHT = 4;

export interface Receipt {
  seq: number;
  duplicate: boolean;
}

interface Entry {
  headers: string;
  payload: string;
  keyed: boolean;
  since: number;
  resolve(receipt: Receipt): void;
  reject(error: unknown): void;
}

/** The unconfirmed jobs of one subject. */
interface Lane {
  subject: string;
  waiting: Entry[];
  inFlight: number;
  /** Only one message with keys is in flight, so that a retry cannot reorder their jobs. */
  keyed: boolean;
  flushing: boolean;
  /** When the lane last made progress. Jobs behind a long backlog of the caller's own do not time out. */
  progress: number;
}

interface Answer {
  seqs?: number[];
  duplicates?: number[];
  errors?: (ApiError & { index: number })[];
  stream?: string;
}

/** What a producer needs from its queue. */
export interface Destination {
  readonly name: string;
  readonly transport: Transport;
  declare(deadline: number): Promise<Declared>;
}

export class Producer {
  readonly #lanes = new Map<string, Lane>();
  readonly #idle: (() => void)[] = [];
  #maxPayload = 1 << 20;
  #hasStored = false;

  constructor(private readonly queue: Destination) {}

  store(subject: string, headers: string, payload: string): Promise<Receipt> {
    const lane = this.#lanes.get(subject) ?? this.#open(subject);
    if (!lane.flushing) {
      lane.flushing = true;
      queueMicrotask(() => {
        lane.flushing = false;
        if (lane.inFlight === 0) lane.progress = performance.now();
        this.#flush(lane);
      });
    }
    const keyed = headers.includes("Holdfast-Key:") || headers.includes("Holdfast-Unique:");
    return new Promise((resolve, reject) => {
      lane.waiting.push({ headers, payload, keyed, since: performance.now(), resolve, reject });
    });
  }

  /** Resolves when every job is stored or has failed. */
  async idle(): Promise<void> {
    if (this.#lanes.size > 0) await new Promise<void>((resolve) => this.#idle.push(resolve));
  }

  #open(subject: string): Lane {
    const lane = { subject, waiting: [], inFlight: 0, keyed: false, flushing: false, progress: 0 };
    this.#lanes.set(subject, lane);
    return lane;
  }

  #flush(lane: Lane): void {
    while (lane.inFlight < MAX_IN_FLIGHT) {
      const entries = this.#take(lane);
      if (entries.length === 0) break;
      const keyed = entries.some((entry) => entry.keyed);
      lane.inFlight++;
      lane.keyed ||= keyed;
      void this.#send(lane, entries).then(() => {
        lane.inFlight--;
        if (keyed) lane.keyed = false;
        this.#flush(lane);
      });
    }
    if (lane.inFlight > 0 || lane.flushing) return;
    this.#lanes.delete(lane.subject);
    if (this.#lanes.size === 0) for (const resolve of this.#idle.splice(0)) resolve();
  }

  /** Takes the jobs of the next message. They fail together, so their deadlines must be close. */
  #take({ waiting, keyed, progress }: Lane): Entry[] {
    const latest = Math.max(waiting[0]?.since ?? 0, progress) + 1000;
    let count = 0;
    let size = HEADER_ROOM;
    for (const entry of waiting) {
      size += fieldBound(entry.headers) + fieldBound(entry.payload);
      if (count === MAX_ENTRIES || (keyed && entry.keyed) || entry.since > latest) break;
      if (count > 0 && size > this.#maxPayload) break;
      count++;
    }
    return waiting.splice(0, count);
  }

  async #send(lane: Lane, entries: Entry[]): Promise<void> {
    const retry = new Retry(Math.max(entries.at(-1)!.since, lane.progress) + RETRY_TIME);
    try {
      while (entries.length > 0) {
        const answer = await this.#publish(lane.subject, entries, retry);
        if (!answer) return void lane.waiting.unshift(...entries);
        const errors = new Map(answer.errors?.map((error) => [error.index, error]));
        const duplicates = new Set(answer.duplicates);
        entries = entries.filter((entry, index) => {
          const error = errors.get(index);
          if (error && isTransient(error)) return true;
          if (error) entry.reject(toError(error, this.queue.name));
          else entry.resolve({ seq: answer.seqs![index]!, duplicate: duplicates.has(index) });
          return false;
        });
        if (entries.length === 0) lane.progress = performance.now();
        else if (!(await retry.again())) throw this.#unconfirmed(answer.errors!.find(isTransient)!.description);
      }
    } catch (error) {
      for (const entry of entries) entry.reject(error);
    }
  }

  /** Sends one message until it is answered. It returns nothing if the jobs must be split into smaller messages. */
  async #publish(subject: string, entries: Entry[], retry: Retry): Promise<Answer | undefined> {
    const fields: string[] = [];
    for (const entry of entries) fields.push(entry.headers, entry.payload);
    const data = encodeFields(fields);
    const headers = { "Holdfast-Jobs": String(entries.length), "Nats-Msg-Id": crypto.randomUUID() };
    let detail = "earlier jobs were not confirmed";
    let declared: { denied: HoldfastError | undefined } | undefined;
    let mayBeStored = false;
    for (let left = performance.now() < retry.deadline; left; left = await retry.again()) {
      const reply = await this.queue.transport.request({ subject, data, headers, timeout: retry.timeout });
      if (reply.failure === "too_large") {
        this.#maxPayload = reply.limit;
        if (entries.length > 1) return undefined;
        throw new HoldfastError("rejected", `the job is too large: ${reply.detail}`);
      }
      if (reply.failure) {
        detail = reply.detail;
        if (reply.failure === "no_responders") declared ??= { denied: await this.#declare(subject, retry) };
        else mayBeStored = true;
        continue;
      }
      mayBeStored = true;
      const answer = parseReply<Answer>(reply.data, subject);
      if (answer.seqs) {
        this.#hasStored = true;
        return answer;
      }
      if (!answer.error) {
        const remedy = `choose another queue name, or free the subject and run "holdfast queue add ${this.queue.name}"`;
        throw new HoldfastError("no_queue", `${subject} belongs to ${answer.stream}, which is not a job queue; ${remedy}`);
      }
      if (!isTransient(answer.error)) throw toError(answer.error, this.queue.name);
      detail = answer.error.description;
    }
    // To a user who may only publish, an election looks like a missing queue until the time is up.
    throw declared?.denied && !mayBeStored && !this.#hasStored ? declared.denied : this.#unconfirmed(detail);
  }

  /** Creates the queue after nothing has answered on its subject. It returns an error if this user may not. */
  async #declare(subject: string, retry: Retry): Promise<HoldfastError | undefined> {
    const { name } = this.queue;
    let declared: Declared;
    try {
      declared = await this.queue.declare(retry.deadline);
    } catch (error) {
      if (!(error instanceof HoldfastError)) throw error;
      if (error.code === "unconfirmed" || (error.code === "rejected" && this.#hasStored)) return;
      if (error.code !== "permission") throw error;
      const message = `no queue takes ${subject}; run "holdfast queue add ${name}", or let the library create it`;
      return new HoldfastError("no_queue", `${message} (${error.message})`);
    }
    const { subjects = [], tenant_token: tenantToken = 0 } = declared;
    if (subjects.some((filter) => matches(filter, subject))) return;
    if (subject.split(".").length <= tenantToken)
      throw new HoldfastError("no_queue", `queue ${name} does not take the subject ${subject}; give the job a tenant`);
    const command = `holdfast queue edit ${name} --subjects '${[...subjects, `${name.toLowerCase()}.>`].join(",")}'`;
    throw new HoldfastError("no_queue", `queue ${name} does not take the subject ${subject}; run "${command}"`);
  }

  #unconfirmed(detail: string): HoldfastError {
    return new HoldfastError(
      "unconfirmed",
      `queue ${this.queue.name}: no answer for 15 s (${detail}); the job may be stored`,
    );
  }
}

function matches(filter: string, subject: string): boolean {
  const wanted = filter.split(".");
  const tokens = subject.split(".");
  const fits = wanted.at(-1) === ">" ? tokens.length >= wanted.length : tokens.length === wanted.length;
  return fits && wanted.every((token, i) => token === "*" || token === ">" || token === tokens[i]);
}
