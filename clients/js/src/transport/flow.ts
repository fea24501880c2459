// Flow control for the requests of one connection.
//
// A message is in flight from its write until its reply arrives, or the reply to a later ping. The bytes in flight are
// limited to what the link carries in about half a second, so a renewal never waits longer than that behind bulk data.
import type { Reply, Request } from "./transport.js";

const TICK = 100;
const MIN_WINDOW = 64 << 10;
const MAX_WINDOW = 16 << 20;
const TARGET_DELAY = 500;
/** How long a full window may take to arrive before its silence counts against the connection. */
const WINDOW_TIME = 2000;
/** How long nats.js keeps a request beyond its timeout, in case that its reply is behind a slow download. */
const MAX_DOWNLOAD_TIME = 600_000;

/** The size of bulk messages while the speed of the link is unknown. */
export const FIRST_MESSAGE_SIZE = MIN_WINDOW / 2;

/** How much longer a request or a reply of 1 MiB or more may take. Quick repeats would keep a busy server busy. */
export const extraTime = ({ length }: { length: number }) => (length >> 20) * 4000;

export interface Wire {
  send(request: Request): Promise<Reply>;
  ping(): Promise<unknown>;
  bytesReceived(): number;
  /** How long a ping may be unanswered, while no byte arrives, before the connection is dead. */
  patience(): number;
  dead(): void;
}

interface Flight {
  readonly request: Request;
  readonly started: number;
  /** An `overdue` request fails once a ping shows that its reply is not behind a slow download. */
  state: "queued" | "written" | "arrived" | "overdue";
  /** When it entered that state, and the number of pings until then. */
  since: number;
  pings: number;
  /** The bytes in flight just after its write. */
  ahead: number;
  /** How long it has waited while the link made progress. */
  transit: number;
  resolve(reply: Reply): void;
  reject(error: unknown): void;
}

export class Flow {
  readonly #flights = new Set<Flight>();
  readonly #queue = new Set<Flight>();
  #window = MIN_WINDOW;
  #inFlight = 0;
  #pings = 0;
  /** When the unanswered ping was sent. */
  #pinged: number | undefined;
  #silence = 0;
  #received = 0;
  #progress = 0;
  #ticked = 0;
  #timer: ReturnType<typeof setInterval> | undefined;
  #closed = false;

  /** @param roundTrip The latency of the idle link. */
  constructor(
    private readonly wire: Wire,
    private readonly roundTrip = 0,
  ) {}

  /** The size of bulk messages that suits the link. */
  get messageSize(): number {
    return this.#window / 2;
  }

  request(request: Request): Promise<Reply> {
    return new Promise((resolve, reject) => {
      const now = performance.now();
      const flight: Flight = {
        request,
        started: now,
        state: "queued",
        since: now,
        pings: 0,
        ahead: 0,
        transit: 0,
        resolve,
        reject,
      };
      this.#flights.add(flight);
      this.#startTimer();
      if (!request.bulk) return this.#write(flight);
      this.#queue.add(flight);
      this.#admit();
    });
  }

  /** Sends a ping, unless one is unanswered. Without a reply, the connection is reported as dead. */
  probe(): void {
    if (this.#pinged !== undefined || this.#closed) return;
    const serial = ++this.#pings;
    this.#pinged = performance.now();
    this.#silence = 0;
    this.#received = this.wire.bytesReceived();
    this.#startTimer();
    this.wire.ping().then(
      () => this.#pong(serial),
      () => this.#closed || this.wire.dead(),
    );
  }

  /** Fails the requests for a subject. */
  reject(subject: string, error: Error): void {
    for (const flight of this.#flights) if (flight.request.subject === subject) this.#fail(flight, error);
  }

  /** Ends all requests, because the connection has ended. */
  close(detail: string): void {
    this.#closed = true;
    clearInterval(this.#timer);
    for (const { state, transit, ...flight } of this.#flights) {
      flight.resolve({ failure: state === "queued" ? "offline" : "no_reply", detail, transit });
    }
    this.#flights.clear();
    this.#queue.clear();
  }

  #startTimer(): void {
    if (this.#timer !== undefined) return;
    this.#ticked = performance.now();
    this.#timer = setInterval(() => this.#tick(), TICK);
  }

  #admit(): void {
    for (const flight of this.#queue) {
      const size = flight.request.data.length;
      if (this.#inFlight > 0 && this.#inFlight + size > this.#window) return;
      this.#queue.delete(flight);
      flight.ahead = this.#inFlight += size;
      this.#write(flight);
    }
  }

  #write(flight: Flight): void {
    this.#enter(flight, "written");
    // This class decides when the request has failed. The timeout only frees the memory that nats.js holds for it.
    const timeout = flight.request.timeout + extraTime(flight.request.data) + MAX_DOWNLOAD_TIME + this.#allowance;
    this.wire.send({ ...flight.request, timeout }).then(
      (reply) => {
        if (!this.#flights.delete(flight)) return;
        this.#land(flight, !reply.failure);
        flight.resolve({ ...reply, transit: flight.transit });
      },
      (error: unknown) => this.#fail(flight, error),
    );
  }

  #fail(flight: Flight, error: unknown): void {
    if (!this.#flights.delete(flight)) return;
    this.#queue.delete(flight);
    this.#land(flight, false);
    flight.reject(error);
  }

  #enter(flight: Flight, state: Flight["state"]): void {
    flight.state = state;
    flight.since = performance.now();
    flight.pings = this.#pings;
  }

  /** Frees the bytes of a message. The time that it took to arrive sets the window. */
  #land(flight: Flight, arrived: boolean): void {
    if (flight.state !== "written" || !flight.request.bulk) return;
    this.#inFlight -= flight.request.data.length;
    if (arrived) {
      this.#progress = performance.now();
      flight.transit = this.#progress - flight.started;
      const factor = (TARGET_DELAY + this.roundTrip) / Math.max(this.#progress - flight.since, 1);
      const fit = flight.ahead * Math.min(factor, 8);
      const window = factor >= 1 ? Math.max(this.#window, fit) : Math.min(this.#window, fit);
      this.#window = Math.min(Math.max(window, MIN_WINDOW), MAX_WINDOW);
    }
    this.#admit();
  }

  #pong(serial: number): void {
    this.#pinged = undefined;
    for (const flight of this.#flights) {
      if (flight.pings >= serial) continue;
      if (flight.state === "written") {
        this.#land(flight, true);
        this.#enter(flight, "arrived");
      } else if (flight.state === "overdue") {
        this.#flights.delete(flight);
        flight.resolve({ failure: "ignored", detail: "timeout", transit: flight.transit });
      }
    }
  }

  /** How long the bytes in flight may take. */
  get #allowance(): number {
    return (WINDOW_TIME * this.#inFlight) / this.#window;
  }

  #tick(): void {
    const now = performance.now();
    // A longer gap means that this process was frozen, which says nothing about the connection.
    const elapsed = Math.min(now - this.#ticked, 2 * TICK);
    this.#ticked = now;
    let downloaded = 0;
    if (this.#pinged !== undefined) {
      const received = this.wire.bytesReceived();
      if (received !== this.#received) downloaded = this.#silence + elapsed;
      if (received === this.#received) this.#silence += elapsed;
      else [this.#silence, this.#progress, this.#received] = [0, now, received];
      if (this.#silence >= this.wire.patience() + this.roundTrip + this.#allowance) return this.wire.dead();
    } else if (this.#flights.size === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }
    for (const flight of this.#flights) this.#check(flight, now, downloaded);
  }

  /** @param downloaded How long a ping has just waited behind bytes that were arriving. */
  #check(flight: Flight, now: number, downloaded: number): void {
    const { data, timeout, limit = Infinity } = flight.request;
    if (flight.state === "arrived" && now - flight.since >= timeout + extraTime(data)) this.#enter(flight, "overdue");
    const { state, started, since } = flight;
    if (state === "overdue" || (state === "written" && now - since >= TICK)) this.probe();
    const travels = state === "queued" || state === "written";
    if (travels) flight.transit = Math.max(this.#progress - started, 0);
    else flight.transit += downloaded;
    const oversize = travels && this.#inFlight > this.#window ? this.#allowance : 0;
    if (now < started + flight.transit + oversize + limit) return;
    // A written message stays in the set, because its bytes are still in flight.
    if (this.#queue.delete(flight)) this.#flights.delete(flight);
    const detail = travels ? "the connection does not respond" : "timeout";
    flight.resolve({ failure: state === "queued" ? "offline" : "no_reply", detail });
  }
}
