// Bounds the bytes of a pull. Leases run while their jobs download, and the answers to renewals wait behind them.
import type { Message } from "../../transport/link.js";

const MAX_BYTES = 2 << 20;
/** How long the size of the last jobs predicts that of the next. */
const MEMORY = 1000;

export class Downloads {
  #maxBytes: number | undefined = MAX_BYTES;
  #jobSize = 0;
  #delivered = -Infinity;

  /** Returns `max_bytes` for a pull. It costs a status message, so a backlog of small jobs goes without. */
  limit(batch: number): number | undefined {
    const small = performance.now() - this.#delivered < MEMORY && batch * this.#jobSize < MAX_BYTES / 4;
    return small || batch === 1 ? undefined : this.#maxBytes;
  }

  delivered(jobs: number, bytes: number): void {
    this.#jobSize = bytes / jobs;
    this.#delivered = performance.now();
  }

  /** Reports whether a pull has ended only because of its limit, and adapts the limit if it lets no job through. */
  explains(headers: Message["headers"]): boolean {
    const status = headers?.status ?? "";
    const untouched = Number(headers?.get("Nats-Pending-Bytes")) === this.#maxBytes;
    if (status.includes("MaxRequestMaxBytes")) this.#maxBytes = undefined;
    else if (status.includes("MaxBytes") && untouched) this.#maxBytes! *= 2;
    return /MaxBytes|Batch Completed/.test(status);
  }
}
