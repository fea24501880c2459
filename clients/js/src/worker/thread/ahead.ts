// Lets a worker whose handlers are much shorter than a commit lease more jobs than it has slots.
//
// The server decides which jobs may wait in a worker, and protects their attempts until their first renewal. They wait in the
// connection thread, so a blocked event loop does not keep them from other workers.

/** At most this many times a worker's slots in jobs, and this many bytes, wait in it. */
const MAX_FACTOR = 8;
const MAX_BYTES = 8 << 20;
/** A waiting job goes back after this many round trips, but within these bounds. */
const WAIT_TRIPS = 4;
const MIN_WAIT = 20;
const MAX_WAIT = 250;
/** For this many round trips a worker does not lease ahead, after the server has declined or jobs have gone back. */
const PAUSE_TRIPS = 100;
/** How long a delivery is evidence of a backlog. */
const MEMORY = 1000;
/** The weight of a sample in a moving average. */
const WEIGHT = 1 / 8;

/** Some jobs of one delivery. `fields` has the subject, ack subject, headers and payload of each. */
export interface Delivered {
  readonly fields: string[];
  readonly at: number;
  /** From this time on, their leases are not certain to last until their first renewal. */
  readonly startBy: number;
}

export class Lookahead {
  /** The number of jobs that have no slot yet. They are not renewed. */
  waiting = 0;
  /** Those jobs, oldest first. */
  readonly #deliveries: Delivered[] = [];
  #slotTime = 0;
  #roundTrip = 0;
  #last = { backlog: 0, jobSize: 0, at: -Infinity };
  #pausedUntil = -Infinity;
  #timer: ReturnType<typeof setTimeout> | undefined;

  /** @param giveBack Returns jobs to their queue. */
  constructor(private readonly giveBack: (fields: string[]) => void) {}

  /** Returns how many jobs to lease ahead: as many as the slots finish within half a round trip. */
  extraSlots(slots: number): number {
    const now = performance.now();
    const { backlog, jobSize, at } = this.#last;
    if (this.#slotTime === 0 || now < this.#pausedUntil || now - at > MEMORY) return 0;
    const extra = slots * Math.floor(Math.min(this.#roundTrip / 2 / this.#slotTime, MAX_FACTOR));
    return backlog >= slots + extra ? Math.min(extra, Math.floor(MAX_BYTES / jobSize)) : 0;
  }

  /** Notes how long a job has used its slot. That includes its wait for the event loop. */
  noteRun(slotTime: number): void {
    this.#slotTime += (slotTime - this.#slotTime) * WEIGHT;
  }

  noteRoundTrip(took: number): void {
    this.#roundTrip += (Math.min(took, MAX_WAIT) - this.#roundTrip) * WEIGHT;
  }

  noteDelivery({ fields, at }: Delivered, bytes: number): void {
    const ack = fields.at(-3) ?? "";
    this.#last = { backlog: Number(ack.slice(ack.lastIndexOf(".") + 1)), jobSize: bytes / (fields.length / 4), at };
  }

  add(delivered: Delivered): void {
    this.#deliveries.push(delivered);
    this.waiting += delivered.fields.length / 4;
    this.#watch();
  }

  /** Removes and returns up to so many jobs of the oldest delivery. */
  take(count: number): Delivered | undefined {
    this.#returnIfLate(); // The timer may be overdue, and after a long stall so may the leases.
    const oldest = this.#deliveries[0];
    if (!oldest || count <= 0) return undefined;
    const fields = oldest.fields.splice(0, 4 * count);
    if (oldest.fields.length === 0) this.#deliveries.shift();
    this.waiting -= fields.length / 4;
    return { ...oldest, fields };
  }

  pause(): void {
    this.#pausedUntil = performance.now() + PAUSE_TRIPS * this.#roundTrip;
  }

  returnAll(): void {
    this.pause();
    this.waiting = 0;
    for (const { fields } of this.#deliveries.splice(0)) this.giveBack(fields);
  }

  get #timeLeft(): number {
    const patience = Math.min(Math.max(WAIT_TRIPS * this.#roundTrip, MIN_WAIT), MAX_WAIT);
    return (this.#deliveries[0]?.at ?? Infinity) + patience - performance.now();
  }

  #returnIfLate(): void {
    if (this.waiting > 0 && this.#timeLeft <= 0) this.returnAll();
  }

  #watch(): void {
    if (this.waiting === 0 || this.#timer) return;
    this.#timer = setTimeout(
      () => {
        this.#timer = undefined;
        this.#returnIfLate();
        this.#watch();
      },
      Math.max(this.#timeLeft, 1),
    );
  }
}
