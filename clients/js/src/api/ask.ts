import type { WireAsk } from "../codec/info.js";
import type { Schema } from "../codec/json.js";
import { toBase64 } from "../codec/wire.js";
import { invalid } from "../errors.js";
import type { Duration } from "../runtime/duration.js";
import type { RemoteQueue } from "../transport/queue.js";
import { AskClosed } from "../transport/requests.js";
import type { LinkSigner } from "./links.js";

const DAY = 86_400_000;
/** How long a link works if its ask has no deadline. */
const LINK_TIME = 366 * DAY;
/** How long a link outlasts that time or the deadline, so that a late click is told that the ask is closed. */
const LINK_GRACE = 30 * DAY;

/** The options of `Job.ask`. */
export interface AskOptions<Answer = boolean> {
  /** After this time the ask closes, and the call returns `undefined`. By default it has no deadline. */
  timeout?: Duration | undefined;
  /** Runs as the step `<name>:notify` once the ask is open, for example to mail its links. */
  notify?: ((ask: Ask) => unknown) | undefined;
  /** A Standard Schema for an answer other than `true` or `false`. After an answer that does not fit, `notify` runs again. */
  schema?: Schema<unknown, Answer> | undefined;
}

/**
 * What has become of an answer. It counts if it is `stored`. After `duplicate`, an earlier answer counts. After `closed`, the
 * job no longer waits for one, or there is no such ask.
 */
export type AnswerOutcome = "stored" | "duplicate" | "closed";

/** @internal */
export async function answerAsk(queue: RemoteQueue, id: string, value: unknown, tenant?: string): Promise<AnswerOutcome> {
  if (typeof id !== "string" || id === "") throw invalid("an answer needs the ID of an ask, such as ask.id");
  const request = { ask: id, value: toBase64(encodeAnswer(value, queue)), tenant };
  try {
    const { duplicate } = await queue.call<{ duplicate?: boolean }>("SIGNAL", request);
    return duplicate ? "duplicate" : "stored";
  } catch (error) {
    if (error instanceof AskClosed) return "closed";
    throw error;
  }
}

function encodeAnswer(value: unknown, queue: RemoteQueue): string {
  if (value === undefined) throw invalid("an answer needs a value, such as true or false");
  return queue.signalValues.encodeInput(value, "the answer");
}

/** An open question of a workflow, which takes one answer. Get one from `Queue.asks`, or in the `notify` of `Job.ask`. */
export class Ask<Question = unknown> {
  /** It cannot be guessed, and is all that `Queue.answer` needs. */
  readonly id: string;
  readonly name: string;
  readonly question: Question;
  readonly asked: Date;
  readonly deadline: Date | undefined;
  /** These four describe its job. */
  readonly queue: string;
  readonly task: string;
  readonly seq: number;
  readonly tenant: string | undefined;
  readonly #queue: RemoteQueue;

  /** @internal */
  constructor(queue: RemoteQueue, ask: WireAsk, job: { task: string; seq: number; tenant?: string | undefined }) {
    this.id = ask.id;
    this.name = ask.name;
    this.question = (ask.question ?? null) as Question;
    this.asked = new Date(ask.asked);
    this.deadline = ask.deadline === undefined ? undefined : new Date(ask.deadline);
    this.queue = queue.name;
    this.task = job.task;
    this.seq = job.seq;
    this.tenant = job.tenant;
    this.#queue = queue;
  }

  /** Answers with up to 4 MiB of JSON. Only the first answer counts. One of the wrong kind, such as a string for a boolean, is `rejected`. */
  answer(value: unknown): Promise<AnswerOutcome> {
    return answerAsk(this.#queue, this.id, value);
  }

  /**
   * Returns a signed link whose POST answers with this value. It outlasts the ask, so that a late click is told that.
   *
   * @param query Further parameters of the link, such as `redirect`.
   */
  async link(signer: LinkSigner, value: unknown, query: Readonly<Record<string, string>> = {}): Promise<string> {
    if (Symbol.iterator in Object(query)) throw invalid("a link's query must be a plain object");
    const open = this.deadline ? Math.max(this.deadline.getTime() - Date.now(), 0) : LINK_TIME;
    const parameters = { ...query, value: encodeAnswer(value, this.#queue) };
    return signer.sign("POST", [this.queue, "asks", this.id], open + LINK_GRACE, parameters);
  }
}
