// Lets the waits for many jobs of a queue share requests.
import type { WireInfo } from "../codec/info.js";
import { hasCode } from "../errors.js";
import { onAbort } from "../runtime/abort.js";
import { setImmediate, timers } from "../runtime/globals.js";
import type { CallOptions } from "./requests.js";

/** How long one request waits for a job to end. A request that a failed node has lost is repeated after that. */
export const WAIT = 10_000;
/** How many waits have a request of their own. */
const MAX_ALONE = 16;
const JOBS_PER_REQUEST = 256;
/** With this many open requests, the next one collects waits for `LINGER` milliseconds. */
const MANY_REQUESTS = 64;
const LINGER = 10;

/** How a job has ended. */
export type Ending = Pick<WireInfo, "seq" | "state" | "result" | "result_size" | "reason" | "errors" | "queue_id">;

type Send = (body: object, options: CallOptions) => Promise<{ outcomes: (Partial<Ending> & { for: number })[] }>;

interface Wait {
  seq: number;
  queueId: string | undefined;
  signal: AbortSignal | undefined;
  settle: (ending?: Ending) => void;
}

export class Waits {
  /** The number of waits that have a request of their own. */
  alone = 0;
  #shared = 0;
  readonly #unsent: Wait[] = [];
  #answered = false;
  /** Ends the requests when nothing waits for them, because they keep the process alive. */
  readonly #stops = new Set<AbortController>();

  constructor(private readonly send: Send) {}

  get shouldShare(): boolean {
    return this.alone >= MAX_ALONE;
  }

  /** Waits until a job has ended. Returns nothing after an abort, or if the caller has to ask by itself. */
  share(seq: number, signal: AbortSignal | undefined, queueId?: string): Promise<Ending | undefined> {
    return new Promise((resolve) => {
      if (signal?.aborted) return resolve(undefined);
      const settle = (ending?: Ending) => {
        unwatch();
        if (--this.#shared === 0) this.#stops.forEach((stop) => stop.abort());
        resolve(ending);
      };
      const unwatch = onAbort(signal, settle);
      this.#shared++;
      this.#add({ seq, queueId, signal, settle });
    });
  }

  #add(wait: Wait): void {
    if (this.#unsent.push(wait) > 1) return;
    const flush = () => {
      const unsent = this.#unsent.splice(0).filter(({ signal }) => !signal?.aborted);
      for (const id of new Set(unsent.map(({ queueId }) => queueId))) {
        const waits = unsent.filter(({ queueId }) => queueId === id);
        for (let i = 0; i < waits.length; i += JOBS_PER_REQUEST) void this.#ask(waits.slice(i, i + JOBS_PER_REQUEST));
      }
    };
    if (this.#stops.size < MANY_REQUESTS) setImmediate(flush);
    else timers.setTimeout(flush, LINGER);
  }

  async #ask(waits: Wait[]): Promise<void> {
    const stop = new AbortController();
    const ended = new Map<number, Ending | undefined>();
    let failed = false;
    this.#stops.add(stop);
    try {
      const body = { seqs: [...new Set(waits.map(({ seq }) => seq))], wait: `${WAIT}ms` };
      const origin = { queue_id: waits[0]?.queueId, seq: Math.max(...body.seqs) };
      const { outcomes } = await this.send(body, { wait: WAIT, signal: stop.signal, origin });
      for (const outcome of outcomes) ended.set(outcome.for, outcome.state && ({ ...origin, ...outcome } as Ending));
      this.#answered = true;
    } catch (error) {
      failed = !this.#answered || !hasCode(error, "unconfirmed");
    }
    this.#stops.delete(stop);
    for (const wait of waits) {
      if (wait.signal?.aborted) continue;
      if (failed || ended.has(wait.seq)) wait.settle(ended.get(wait.seq));
      else this.#add(wait);
    }
  }
}
