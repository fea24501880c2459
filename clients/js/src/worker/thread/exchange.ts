// Memory that the two halves of a worker share, so that they can exchange jobs while the event loop is blocked.
import type { Outcomes } from "./protocol.js";

const NEXT_LEASE = 0;
const END = 1;
const CAPACITY = 256 << 10;
/** An outcome begins with its lease and the size of its body. */
const HEAD = 12;
/** The size that stands for the commonest body, which is not copied. */
const PLAIN_ACK = -1;

export class Exchange {
  readonly #cells: Int32Array;
  readonly #bytes: Buffer;
  readonly #view: DataView;
  #read = 0;

  constructor(readonly memory = new SharedArrayBuffer(8 + CAPACITY)) {
    this.#cells = new Int32Array(memory, 0, 2);
    this.#bytes = Buffer.from(memory, 8);
    this.#view = new DataView(memory, 8);
  }

  /** Takes the next job for its handler. It fails if the job was revoked. */
  claim(lease: number): boolean {
    return Atomics.compareExchange(this.#cells, NEXT_LEASE, lease, lease + 1) === (lease | 0);
  }

  /** Returns how many of the leases before `next` are unclaimed. The counter has 32 bits, and wraps. */
  unclaimed(next: number): number {
    return (next - Atomics.load(this.#cells, NEXT_LEASE)) | 0;
  }

  /** Revokes the unclaimed leases before `next`, and returns their number. */
  revoke(next: number): number {
    return (next - Atomics.exchange(this.#cells, NEXT_LEASE, next)) | 0;
  }

  /** Adds an outcome, and reports whether there was space for it. */
  put(lease: number, body: string): boolean {
    for (;;) {
      const start = Atomics.load(this.#cells, END);
      if (start + HEAD + 3 * body.length > CAPACITY) return false;
      const size = body === "+ACK" ? PLAIN_ACK : this.#bytes.write(body, start + HEAD);
      this.#view.setFloat64(start, lease);
      this.#view.setInt32(start + 8, size);
      // This fails if `take` has emptied the buffer meanwhile.
      if (Atomics.compareExchange(this.#cells, END, start, start + HEAD + Math.max(size, 0)) === start) return true;
    }
  }

  /** Removes and returns the outcomes. */
  take(): Outcomes {
    const outcomes: Outcomes = { leases: [], headers: [], bodies: [] };
    const end = Atomics.load(this.#cells, END);
    while (this.#read < end) {
      const size = this.#view.getInt32(this.#read + 8);
      const start = this.#read + HEAD;
      outcomes.leases.push(this.#view.getFloat64(this.#read));
      outcomes.headers.push("");
      outcomes.bodies.push(size === PLAIN_ACK ? "+ACK" : this.#bytes.toString("utf8", start, start + size));
      this.#read = start + Math.max(size, 0);
    }
    if (Atomics.compareExchange(this.#cells, END, end, 0) === end) this.#read = 0;
    return outcomes;
  }
}
