// Sends the replies of a worker in coalesced messages, and repeats each until it is answered.
import { pause, type Transport } from "../transport.js";
import { decodeFields, encodeFields, fieldBound, HEADER_ROOM, MAX_ENTRIES, parseAck, TOO_LARGE, toText } from "../wire.js";

const MAX_IN_FLIGHT = 8;
const TIMEOUT = 2000;
const AGAIN = "-ERR again";

export interface Pending {
  readonly lease: { readonly ack: string; readonly progress: string };
  readonly headers: string;
  readonly body: string;
  /** An earlier try may have taken effect. */
  repeated?: boolean;
  /** When the last try was sent. */
  sent?: number;
  answered(answer: string, reply: Pending): void;
}

export class Replies {
  /** The number of replies without an answer. */
  open = 0;
  #waiting: Pending[] = [];
  #inFlight = 0;
  #flushing = false;
  #maxPayload = 1 << 20;
  /** Nothing more is sent. */
  closed = false;

  constructor(
    private readonly transport: Transport,
    private readonly listener: { answered(): void; failed(error: unknown): void },
  ) {}

  add(reply: Pending): void {
    this.open++;
    this.#waiting.push(reply);
    if (this.#flushing) return;
    this.#flushing = true;
    queueMicrotask(() => {
      this.#flushing = false;
      this.#flush();
    });
  }

  #flush(): void {
    while (!this.closed && this.#waiting.length > 0 && this.#inFlight < MAX_IN_FLIGHT) {
      this.#inFlight++;
      this.#send().then(
        () => {
          this.#inFlight--;
          this.#flush();
          this.listener.answered();
        },
        (error: unknown) => {
          this.closed = true;
          this.listener.failed(error);
        },
      );
    }
  }

  async #send(): Promise<void> {
    const { prefix } = parseAck(this.#waiting[0]!.lease.ack);
    const fields: string[] = [];
    let size = HEADER_ROOM;
    for (const { lease, headers, body } of this.#waiting) {
      const all = headers + lease.progress;
      size += fieldBound(lease.ack) + fieldBound(all) + fieldBound(body);
      if (fields.length === 3 * MAX_ENTRIES || (fields.length > 0 && size > this.#maxPayload)) break;
      if (!lease.ack.startsWith(prefix)) break;
      fields.push(lease.ack, all, body);
    }
    const replies = this.#waiting.splice(0, fields.length / 3);
    const sent = performance.now();
    const headers = { "Holdfast-Jobs": String(replies.length) };
    const reply = await this.transport.request({
      subject: `${prefix}.many`,
      data: encodeFields(fields),
      headers,
      timeout: TIMEOUT,
    });

    let answers: string[] = [];
    if (reply.failure === "too_large") {
      this.#maxPayload = reply.limit;
      if (replies.length > 1) return void this.#waiting.unshift(...replies);
      answers = [TOO_LARGE];
    } else if (!reply.failure) {
      answers = reply.coalesced ? decodeFields(reply.data) : replies.map(() => toText(reply.data) || AGAIN);
    }
    const again = replies.filter((pending, i) => {
      const answer = answers[i] ?? AGAIN;
      if (answer === AGAIN) return (pending.repeated = true);
      this.open--;
      pending.sent = sent;
      pending.answered(answer, pending);
      return false;
    });
    if (again.length === 0) return;
    await pause(100 + Math.random() * 200);
    this.#waiting = again.concat(this.#waiting);
  }
}
