// Bounds the large results that a client fetches at once.

/**
 * Has the server report only the size of a larger result. Otherwise the results of many jobs could arrive at once, and the
 * server would drop the connection as too slow.
 */
export const INLINE_RESULTS = { "X-Holdfast-Max-Result": "65536" };
const MAX_BYTES = 8 << 20;

export class Downloads {
  #bytes = 0;
  /** Each lets its caller start, oldest first. */
  readonly #waiting: (() => void)[] = [];

  /** Calls `fetch` once there is space for a result of this size. */
  async run<T>(size: number, fetch: () => Promise<T>): Promise<T> {
    await new Promise((resolve) => {
      this.#waiting.push(() => resolve((this.#bytes += size)));
      this.#admit();
    });
    try {
      return await fetch();
    } finally {
      this.#bytes -= size;
      this.#admit();
    }
  }

  #admit(): void {
    while (this.#waiting.length > 0 && this.#bytes < MAX_BYTES) this.#waiting.shift()!();
  }
}
