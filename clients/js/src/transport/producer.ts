// Stores jobs. Those that wait for the same subject share a coalesced message.
import {
  encodeFields,
  fieldBound,
  HEADER_ROOM,
  type Headers,
  MAX_COALESCED,
  MAX_ENTRIES,
  NO_TENANT,
} from "../codec/wire.js";
import { HoldfastError, messageOf, unsent } from "../errors.js";
import { performance, randomUUID } from "../runtime/globals.js";
import { type ApiError, type Declared, isTransient, parseReply, Retry, toError } from "./requests.js";
import type { Sizes, Transport } from "./transport.js";

const MAX_IN_FLIGHT = 4;
/** The error of a node whose `max_payload` is below that of the NATS server in front of it. */
const EXCEEDS_MAXIMUM = 10054;
const NO_STREAM = 10059;

export interface Receipt {
  seq: number;
  duplicate: boolean;
  queue_id?: string;
}

interface Entry {
  headers: string;
  payload: string;
  keyed: boolean;
  /** Its subject was built without knowing whether the queue expects a tenant in it. */
  guessed: boolean;
  since: number;
  resolve(receipt: Receipt): void;
  reject(error: unknown): void;
}

/** The unconfirmed jobs of one subject. */
interface Lane {
  subject: string;
  waiting: Entry[];
  inFlight: number;
  /** The approximate size of the messages in flight. */
  bytes: number;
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
  queue_id?: string;
}

/** What a producer needs from its queue. */
export interface Destination {
  readonly name: string;
  readonly transport: Transport;
  /** How long an enqueue may go without progress. */
  readonly patience: number;
  declare(deadline: number): Promise<Declared>;
  /** Receives the name of the stream that has stored a message. */
  storedIn(stream: string): void;
}

export class Producer {
  readonly #lanes = new Map<string, Lane>();
  readonly #idle: (() => void)[] = [];
  #maxPayload = MAX_COALESCED;
  /** Why the last try has failed. */
  #lastCause = "earlier jobs were not confirmed";
  #hasStored = false;
  /** The queue has accepted a subject without a tenant. */
  #takesBareSubjects = false;

  constructor(private readonly queue: Destination) {}

  store(subject: string, headers: string, payload: string, guessed = false): Promise<Receipt> {
    const lane = this.#lanes.get(subject) ?? this.#open(subject);
    if (!lane.flushing) {
      lane.flushing = true;
      // Fake timers replace queueMicrotask.
      void Promise.resolve().then(() => {
        lane.flushing = false;
        if (lane.inFlight === 0) lane.progress = performance.now();
        this.#flush(lane);
      });
    }
    const keyed = headers.includes("Holdfast-Key:") || headers.includes("Holdfast-Unique:");
    return new Promise((resolve, reject) => {
      lane.waiting.push({ headers, payload, keyed, guessed, since: performance.now(), resolve, reject });
    });
  }

  /** Resolves when every job is stored or has failed. */
  async idle(): Promise<void> {
    if (this.#lanes.size > 0) await new Promise<void>((resolve) => this.#idle.push(resolve));
  }

  #open(subject: string): Lane {
    const lane = { subject, waiting: [], inFlight: 0, bytes: 0, keyed: false, flushing: false, progress: 0 };
    this.#lanes.set(subject, lane);
    return lane;
  }

  #flush(lane: Lane): void {
    const { messageSize = Infinity, maxPayload = Infinity } = this.#sizes();
    while (lane.inFlight < MAX_IN_FLIGHT && lane.bytes < MAX_IN_FLIGHT * messageSize) {
      const { entries, bytes } = this.#take(lane, messageSize, Math.min(maxPayload, this.#maxPayload));
      if (entries.length === 0) break;
      const keyed = entries.some((entry) => entry.keyed);
      lane.inFlight++;
      lane.bytes += bytes;
      lane.keyed ||= keyed;
      void this.#send(lane, entries).then(() => {
        lane.inFlight--;
        lane.bytes -= bytes;
        if (keyed) lane.keyed = false;
        this.#flush(lane);
      });
    }
    if (lane.inFlight > 0 || lane.flushing) return;
    this.#lanes.delete(lane.subject);
    if (this.#lanes.size === 0) for (const resolve of this.#idle.splice(0)) resolve();
  }

  #sizes(): Sizes {
    try {
      return this.queue.transport;
    } catch {
      return {}; // The request fails with the same error.
    }
  }

  /** Takes the jobs of the next message. They fail together, so their deadlines must be close. */
  #take({ waiting, keyed, progress }: Lane, messageSize: number, maxPayload: number): { entries: Entry[]; bytes: number } {
    const latest = Math.max(waiting[0]?.since ?? 0, progress) + Math.min(this.queue.patience / 10, 1000);
    let count = 0;
    let bytes = 0;
    let size = HEADER_ROOM;
    for (const entry of waiting) {
      size += fieldBound(entry.headers) + fieldBound(entry.payload);
      if (count === MAX_ENTRIES || (keyed && entry.keyed) || entry.since > latest) break;
      const length = 8 + entry.headers.length + entry.payload.length;
      if (count > 0 && (size > maxPayload || bytes + length > messageSize)) break;
      bytes += length;
      count++;
    }
    return { entries: waiting.splice(0, count), bytes };
  }

  async #send(lane: Lane, entries: Entry[]): Promise<void> {
    const { patience } = this.queue;
    const retry = new Retry(patience, Math.max(entries.at(-1)!.since, lane.progress) + patience);
    try {
      while (entries.length > 0) {
        const answer = await this.#publish(lane.subject, entries, retry);
        if (!answer) {
          // Other messages may have come back too, and all of them go before the jobs that have only waited.
          lane.waiting = [...entries, ...lane.waiting].sort((a, b) => a.since - b.since);
          return;
        }
        const errors = new Map(answer.errors?.map((error) => [error.index, error]));
        const duplicates = new Set(answer.duplicates);
        const origin = answer.queue_id ? { queue_id: answer.queue_id } : {};
        entries = entries.filter((entry, index) => {
          const error = errors.get(index);
          if (error && isTransient(error)) return true;
          if (error) entry.reject(toError(error, this.queue.name));
          else entry.resolve({ seq: answer.seqs![index]!, duplicate: duplicates.has(index), ...origin });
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
    retry.allowFor(data);
    const headers: Headers = { "Holdfast-Jobs": String(entries.length), "Nats-Msg-Id": randomUUID() };
    if (!this.#takesBareSubjects && entries.every((entry) => entry.guessed)) headers[NO_TENANT] = "true";
    let declared: { denied?: HoldfastError } | undefined;
    let mayBeStored = false;
    for (let left = performance.now() < retry.deadline; left; left = await retry.again()) {
      const request = { subject, data, headers, bulk: true, timeout: retry.timeout, limit: retry.limit };
      const reply = await this.queue.transport.request(request).catch((error: unknown) => {
        // A user who may publish, but not subscribe to the reply, has stored the jobs.
        throw mayBeStored || messageOf(error).includes("subscribe") ? error : unsent(error, this.queue.name);
      });
      retry.record(reply);
      if (reply.failure === "too_large") {
        this.#maxPayload = Math.min(this.#maxPayload, reply.limit);
        // The parts of a message have new IDs, and could be stored beside it.
        if (mayBeStored) throw this.#unconfirmed(reply.detail);
        if (entries.length > 1) return undefined;
        throw new HoldfastError("rejected", `the job is too large: ${reply.detail}`);
      }
      if (reply.failure) {
        this.#lastCause = reply.detail;
        mayBeStored ||= reply.failure === "no_reply" || reply.failure === "ignored";
        // While someone subscribes to the subject, a missing queue shows as silence.
        if (reply.failure === "no_responders" || reply.failure === "ignored")
          declared ??= await this.#declare(subject, retry);
        continue;
      }
      const answer = parseReply<Answer>(reply.data, subject);
      if (answer.error?.err_code === NO_STREAM) {
        // The queue has just been deleted. A moment later, its subjects have no responders.
        this.#lastCause = answer.error.description;
        this.#hasStored = false;
        if (!declared?.denied) declared = await this.#declare(subject, retry);
        continue;
      }
      mayBeStored = true;
      if (answer.seqs) {
        this.#hasStored = true;
        this.#takesBareSubjects ||= NO_TENANT in headers && !answer.errors?.length;
        if (answer.stream) this.queue.storedIn(answer.stream);
        return answer;
      }
      if (answer.error?.err_code === EXCEEDS_MAXIMUM && entries.length > 1) {
        this.#maxPayload = Math.min(this.#maxPayload, data.length);
        return undefined;
      }
      if (!answer.error) {
        const remedy = `choose another queue name, or free the subject and run "holdfast queue add ${this.queue.name}"`;
        throw new HoldfastError("no_queue", `${subject} belongs to ${answer.stream}, which is not a job queue; ${remedy}`);
      }
      if (!isTransient(answer.error)) throw toError(answer.error, this.queue.name);
      this.#lastCause = answer.error.description;
    }
    // To a user who may only publish, an election looks like a missing queue until the time is up.
    const missing = this.#hasStored ? undefined : declared?.denied;
    if (mayBeStored) throw this.#unconfirmed(missing ? `${this.#lastCause}; perhaps ${missing.message}` : this.#lastCause);
    throw missing ?? unsent(new HoldfastError("unconfirmed", this.#lastCause), this.queue.name);
  }

  /** Creates the queue after nothing has answered on its subject. It returns nothing if that was not answered either. */
  async #declare(subject: string, retry: Retry): Promise<{ denied?: HoldfastError } | undefined> {
    const { name } = this.queue;
    let declared: Declared;
    try {
      declared = await this.queue.declare(performance.now() + retry.timeout);
    } catch (error) {
      if (!(error instanceof HoldfastError)) throw error;
      if (error.code === "unconfirmed") return;
      if (error.code === "rejected" && this.#hasStored) return {};
      if (error.code !== "permission") throw error;
      // A queue without a leader has no responders either, and only the denied request could tell the difference.
      const remedy = `check /readyz on the nodes, and if the queue is missing, run "holdfast queue add ${name}"`;
      const message = `no queue answers on ${subject}: ${name} is missing or unavailable; ${remedy}, or let the library create it`;
      return { denied: new HoldfastError("no_queue", `${message} (${error.message})`) };
    }
    const { subjects = [], tenant_token: tenantToken = 0 } = declared;
    if (subjects.some((filter) => matches(filter, subject))) return {};
    if (subject.split(".").length <= tenantToken)
      throw new HoldfastError("no_queue", `queue ${name} does not take the subject ${subject}; give the job a tenant`);
    const command = `holdfast queue edit ${name} --subjects '${[...subjects, `${name.toLowerCase()}.>`].join(",")}'`;
    throw new HoldfastError("no_queue", `queue ${name} does not take the subject ${subject}; run "${command}"`);
  }

  #unconfirmed(detail: string): HoldfastError {
    return new HoldfastError(
      "unconfirmed",
      `queue ${this.queue.name}: no answer for ${this.queue.patience / 1000} s (${detail}); the job may be stored`,
    );
  }
}

function matches(filter: string, subject: string): boolean {
  const wanted = filter.split(".");
  const tokens = subject.split(".");
  const fits = wanted.at(-1) === ">" ? tokens.length >= wanted.length : tokens.length === wanted.length;
  return fits && wanted.every((token, i) => token === "*" || token === ">" || token === tokens[i]);
}
