// Holds the lines of one run until the server confirms them, and decides which reply carries them.
import { OUTPUT } from "../codec/output.js";
import { byteLength, toBase64, TOO_LARGE } from "../codec/wire.js";
import type { Clock } from "../workflow/host.js";

export const GAP = '{"type":"gap"}';

const INTERVAL = 50;
const MAX_RUN_BYTES = 4 << 20;
const MAX_PROCESS_BYTES = 64 << 20;
/** A run may buffer this much even if other runs have used up the limit of the process. */
const MIN_RUN_BYTES = 64 << 10;
/** The size of a reply that has only lines. */
const MAX_FLUSH = 256 << 10;
/** The size of any other reply that has lines. Every server accepts a result of this size. */
const MAX_SHARED = 64 << 10;
/** The part of a message that is kept for its subject, the progress and other headers. */
const RESERVE = 2048;

interface Line {
  readonly json: string;
  readonly size: number;
  /** Counts all lines of the run, including dropped ones. */
  readonly order: number;
  readonly droppable: boolean;
}

export interface OutputChannel {
  readonly clock: Clock;
  readonly maxPayload: number;
  /** Sends a `+WPI` with this header, and returns its answer. It never rejects. */
  flush(header: string): Promise<string>;
  overflowed(): void;
}

const isAccepted = (answer: string) => !answer.startsWith("-ERR") || answer === "-ERR no signal";

let processBytes = 0;

export class OutputBuffer {
  closed = false;
  /** The lines that may have been sent, and so must keep their numbers. The first one has the number `#at`. */
  readonly #numbered: Line[] = [];
  #at = 0;
  /** The later lines by their order, from `#taken` up to `#added`. */
  readonly #queued = new Map<number, Line>();
  #taken = 0;
  #added = 0;
  #bytes = 0;
  #flushing: Promise<boolean> | undefined;
  #nextFlush = -Infinity;
  #cancelTimer: (() => void) | undefined;
  /** The server has rejected a flush, so lines wait for a save or the outcome. */
  #stalled = false;

  constructor(private readonly channel: OutputChannel) {}

  /** Reports whether a reply can hold this line. */
  accepts(json: string): boolean {
    return byteLength(json) < this.#room(MAX_FLUSH);
  }

  add(json: string, droppable = true): void {
    if (this.closed) return;
    const line = { json, size: byteLength(json) + 1, order: this.#added++, droppable };
    this.#queued.set(line.order, line);
    this.#count(line.size);
    const limit = () => (processBytes > MAX_PROCESS_BYTES ? MIN_RUN_BYTES : MAX_RUN_BYTES);
    if (this.#bytes > limit()) {
      while (this.#queued.size > 0 && this.#bytes > limit()) this.#dropOldest();
      this.channel.overflowed();
    }
    this.#schedule();
  }

  /** Sends a save or a suspension, so that the server has all earlier lines by its commit. */
  async carry(reply: string, keep: readonly string[], send: (header: string) => Promise<string>): Promise<string> {
    if (this.closed || this.#added === 0) return send("");
    const room = await this.#makeRoom(reply + JSON.stringify(keep).repeat(2));
    const first = await this.#send(room, keep, send);
    if (first !== TOO_LARGE) return first;
    const second = await send("");
    if (isAccepted(second)) this.add(GAP); // The steps were saved, but their lines were not kept.
    return second;
  }

  /** Takes no more lines, and returns the header for the run's outcome. */
  async finish(outcome: string): Promise<string> {
    if (this.closed) return "";
    this.closed = true;
    const [header] = this.#added > 0 ? this.#header(await this.#makeRoom(outcome), []) : [""];
    this.close();
    return header;
  }

  close(): void {
    this.closed = true;
    this.#cancelTimer?.();
    this.#discard();
  }

  /** Returns how much JSON fits into a reply, as base64. */
  #room(limit: number, used = 0): number {
    return ((Math.min(limit, this.channel.maxPayload) - RESERVE - used) * 3) / 4;
  }

  #count(bytes: number): void {
    this.#bytes += bytes;
    processBytes += bytes;
  }

  #take(): Line {
    const line = this.#queued.get(this.#taken)!;
    this.#queued.delete(this.#taken++);
    return line;
  }

  #dropOldest(): void {
    const line = this.#take();
    if (!line.droppable) return void this.#numbered.push(line);
    this.#count(-line.size);
    if (this.#numbered.at(-1)?.json === GAP) return;
    this.#numbered.push({ ...line, json: GAP, size: GAP.length + 1 });
    this.#count(GAP.length + 1);
  }

  /** Forgets all lines. The server reads their skipped numbers as a gap. */
  #discard(): void {
    this.#at += this.#numbered.splice(0).length + this.#queued.size;
    this.#queued.clear();
    this.#taken = this.#added;
    this.#count(-this.#bytes);
  }

  /** Flushes until the current lines fit beside a reply, and returns the room there. Later lines do not prolong that. */
  async #makeRoom(reply: string): Promise<number> {
    const room = this.#room(MAX_SHARED, byteLength(reply));
    const end = this.#added;
    while (this.#bytes > room && (this.#numbered[0]?.order ?? this.#taken) < end) {
      if (!(await this.#flush())) this.#discard();
    }
    return room;
  }

  /** Returns the header with the oldest lines that fit, and the number that follows them. */
  #header(room: number, keep: readonly string[]): [header: string, end: number] {
    const lines: string[] = [];
    for (;;) {
      const line = this.#numbered[lines.length] ?? this.#queued.get(this.#taken);
      if (!line || line.size > room) break;
      if (lines.length === this.#numbered.length) this.#numbered.push(this.#take());
      lines.push(line.json);
      room -= line.size;
    }
    const json = `{"at":${this.#at},"keep":${JSON.stringify(keep)},"lines":[${lines.join(",")}]}`;
    return [`${OUTPUT}: ${toBase64(json)}\r\n`, this.#at + lines.length];
  }

  async #send(room: number, keep: readonly string[], send: (header: string) => Promise<string>): Promise<string> {
    const [header, end] = this.#header(room, keep);
    const answer = await send(header);
    if (isAccepted(answer) && end > this.#at) {
      for (const { size } of this.#numbered.splice(0, end - this.#at)) this.#count(-size);
      this.#at = end;
    }
    return answer;
  }

  /** Starts a flush unless one is in flight, and reports whether the server has accepted it. */
  #flush(): Promise<boolean> {
    if (this.#flushing) return this.#flushing;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#nextFlush = this.channel.clock.now() + INTERVAL;
    const room = Math.max(this.#room(MAX_FLUSH), GAP.length + 1);
    const sent = this.#send(room, [], (header) => this.channel.flush(header));
    this.#flushing = sent.then((answer) => {
      this.#flushing = undefined;
      this.#stalled = !isAccepted(answer);
      this.#schedule();
      return !this.#stalled;
    });
    return this.#flushing;
  }

  #schedule(): void {
    if (this.closed || this.#stalled || this.#flushing || this.#bytes === 0) return;
    const { clock } = this.channel;
    const pause = this.#nextFlush - clock.now();
    if (pause <= 0 || this.#bytes >= this.#room(MAX_FLUSH)) return void this.#flush();
    this.#cancelTimer ??= clock.after(pause, () => {
      this.#cancelTimer = undefined;
      this.#nextFlush = -Infinity;
      this.#schedule();
    });
  }
}
