// Sends the replies of a worker in coalesced messages, and repeats each until it is answered.
import {
  decodeFields,
  encodeFields,
  fieldBound,
  HEADER_ROOM,
  MAX_COALESCED,
  MAX_ENTRIES,
  parseAck,
  TOO_LARGE,
  toText,
} from "../../codec/wire.js";
import { pause, type Transport } from "../../transport/transport.js";

const MAX_IN_FLIGHT = 8;
const TIMEOUT = 2000;
/** The longest wait for a page. A busy server may need that for a large one, and quick repeats keep it busy. */
const MAX_READ_TIME = 16_000;
/** Only so many pages are requested at once while they may be large, because renewals wait behind them. */
const LARGE_PAGES = 2;
const LARGE_PAGE_BYTES = 512 << 10;
/** A longer reply, such as a step's value, waits its turn on a slow link. Shorter ones, such as renewals, overtake it. */
const SHORT = 128;
const AGAIN = "-ERR again";

export interface Pending {
  readonly lease: { readonly ack: string; readonly progress: string; readonly subject?: string };
  readonly headers: string;
  readonly body: string;
  /** An earlier try may have taken effect. */
  repeated?: boolean;
  /** When the last try was sent. */
  sent?: number;
  /** How long its next try waits, if that is longer than usual. */
  timeout?: number;
  answered(answer: string, reply: Pending): void;
}

interface Lane {
  readonly bulk: boolean;
  waiting: Pending[];
  inFlight: number;
  maxInFlight: number;
}

const lengthOf = (reply: { headers: string; body: string }) => reply.headers.length + reply.body.length;

export const isBulk = (reply: { headers: string; body: string }) => lengthOf(reply) > SHORT;

export class Replies {
  /** The number of replies without an answer. */
  open = 0;
  readonly #short: Lane = { bulk: false, waiting: [], inFlight: 0, maxInFlight: MAX_IN_FLIGHT };
  readonly #long: Lane = { bulk: true, waiting: [], inFlight: 0, maxInFlight: MAX_IN_FLIGHT };
  /** The answers of a message share its size, so each request for a page of a journal or batch travels alone. */
  readonly #reads: Lane = { bulk: false, waiting: [], inFlight: 0, maxInFlight: LARGE_PAGES };
  #bytes = 0;
  #flushing = false;
  #maxPayload = MAX_COALESCED;
  /** Nothing more is sent. */
  closed = false;

  constructor(
    private readonly transport: Transport,
    private readonly worker: string,
    private readonly listener: { answered(): void; timed(roundTrip: number): void; failed(error: unknown): void },
  ) {}

  /** Whether the link needs seconds for the replies that are open. */
  get congested(): boolean {
    return !this.closed && this.#bytes > MAX_IN_FLIGHT * (this.transport.messageSize ?? Infinity);
  }

  add(reply: Pending): void {
    this.open++;
    this.#bytes += lengthOf(reply);
    (isBulk(reply) ? this.#long : /^\+(READ|RESULTS) /.test(reply.body) ? this.#reads : this.#short).waiting.push(reply);
    if (this.#flushing) return;
    this.#flushing = true;
    queueMicrotask(() => {
      this.#flushing = false;
      this.#flush(this.#short);
      this.#flush(this.#long);
      this.#flush(this.#reads);
    });
  }

  #flush(lane: Lane): void {
    while (!this.closed && lane.waiting.length > 0 && lane.inFlight < lane.maxInFlight) {
      lane.inFlight++;
      this.#send(lane).then(
        () => {
          lane.inFlight--;
          this.#flush(lane);
          this.listener.answered();
        },
        (error: unknown) => {
          this.closed = true;
          this.listener.failed(error);
        },
      );
    }
  }

  async #send(lane: Lane): Promise<void> {
    const { prefix } = parseAck(lane.waiting[0]!.lease.ack);
    const fields: string[] = [];
    const maxPayload = Math.min(this.#maxPayload, this.transport.maxPayload ?? Infinity);
    let room = this.transport.messageSize ?? Infinity;
    let size = HEADER_ROOM + fieldBound(this.worker);
    for (const { lease, headers, body } of lane.waiting) {
      const all = headers + lease.progress;
      size += fieldBound(lease.ack) + fieldBound(all) + fieldBound(body);
      room -= all.length + body.length;
      if (fields.length === 3 * MAX_ENTRIES || (fields.length > 0 && (size > maxPayload || room < 0))) break;
      if (!lease.ack.startsWith(prefix)) break;
      fields.push(lease.ack, all, body);
      if (lane === this.#reads) break;
    }
    const replies = lane.waiting.splice(0, fields.length / 3);
    const sent = performance.now();
    const { timeout = TIMEOUT } = replies[0]!;
    const reply = await this.transport.request({
      subject: `${prefix}.many`,
      data: encodeFields(fields),
      headers: { "Holdfast-Jobs": String(replies.length), "Holdfast-Worker": this.worker },
      timeout,
      bulk: lane.bulk,
    });
    if (lane === this.#reads) {
      const isSmall = !reply.failure && reply.data.length < LARGE_PAGE_BYTES;
      lane.maxInFlight = isSmall ? Math.min(lane.maxInFlight + 1, MAX_IN_FLIGHT) : LARGE_PAGES;
      if (reply.failure === "ignored") replies[0]!.timeout = Math.min(2 * timeout, MAX_READ_TIME);
    }

    let answers: string[] = [];
    if (reply.failure === "too_large") {
      this.#maxPayload = Math.min(this.#maxPayload, reply.limit);
      if (replies.length > 1) return void lane.waiting.unshift(...replies);
      answers = [TOO_LARGE];
    } else if (!reply.failure) {
      this.listener.timed(performance.now() - sent);
      answers = reply.coalesced ? decodeFields(reply.data) : replies.map(() => toText(reply.data) || AGAIN);
    }
    const again = replies.filter((pending, i) => {
      const answer = answers[i] ?? AGAIN;
      if (answer === AGAIN) return (pending.repeated = true);
      this.open--;
      this.#bytes -= lengthOf(pending);
      pending.sent = sent;
      pending.answered(answer, pending);
      return false;
    });
    if (again.length === 0) return;
    await pause(100 + Math.random() * 200);
    lane.waiting = again.concat(lane.waiting);
  }
}
