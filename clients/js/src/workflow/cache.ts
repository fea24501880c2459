// Keeps the journals of unfinished jobs, so that a job's next run in this process reads only the new entries.
import { byteLength } from "../codec/wire.js";
import { timers } from "../runtime/globals.js";

/** A smaller journal comes with its delivery. */
const MIN_BYTES = 16 << 10;
const MAX_BYTES = 128 << 20;
/** Bounds how long a worker keeps the values of a job that has ended elsewhere, or was erased. */
const KEEP_TIME = 600_000;

/** The first lines of a journal, in the pages in which the server has returned them. */
export class Lines {
  readonly pages: string[] = [];
  count = 0;
  bytes = 0;

  add(page: string): void {
    if (page === "") return;
    this.pages.push(page);
    this.count += page.split("\n").length - 1;
    this.bytes += byteLength(page);
  }

  get last(): string {
    const page = this.pages.at(-1) ?? "";
    return page.slice(page.lastIndexOf("\n", page.length - 2) + 1);
  }
}

export class JournalCache {
  /** The oldest is first. */
  readonly #journals = new Map<string, { lines: Lines; expiry: ReturnType<typeof setTimeout> }>();
  #bytes = 0;

  /** Removes the lines of a job, and returns them. They may be those of an earlier round, or of an earlier queue. */
  take(job: string): Lines | undefined {
    const cached = this.#journals.get(job);
    if (!cached) return undefined;
    this.#journals.delete(job);
    this.#bytes -= cached.lines.bytes;
    timers.clearTimeout(cached.expiry);
    return cached.lines;
  }

  put(job: string, lines: Lines): void {
    this.take(job);
    if (lines.bytes <= MIN_BYTES) return;
    const expiry = timers.setTimeout(() => this.take(job), KEEP_TIME);
    // Outside Node, a timer is a number.
    (expiry as Partial<NodeJS.Timeout>).unref?.();
    this.#journals.set(job, { lines, expiry });
    this.#bytes += lines.bytes;
    for (const oldest of this.#journals.keys()) {
      if (this.#bytes <= MAX_BYTES) break;
      this.take(oldest);
    }
  }
}
