// Decides what one run of a workflow does next: replay an outcome, save, start steps, ask for events, or suspend.
//
// One loop makes all these decisions, and only while the handler is quiet. The handler gets one outcome at a time, after
// it is saved, so each later run can repeat their order.
import { RETURN } from "../codec/wire.js";
import { failedSteps } from "../errors.js";
import { type Head, isFailure, isOutcome, type Saved } from "./history.js";
import type { Host } from "./host.js";
import { BATCH_CHANGED, type Effects, type Entry, type Journal, parseEvents, type Wait, type WaitEvent } from "./journal.js";
import { watchRaces } from "./races.js";

/** How long a run stays before it suspends for waits that may only be the losers of a race. */
const LINGER = 50;
/** How often signals, topics, asks and batches are polled while the job cannot suspend, and how often a far deadline is. */
const POLL = 1000;
const TIMER_POLL = 60_000;
/** How long a handler's success waits for the steps that it has left running. */
const STRAGGLER_TIME = 5000;
/** The most names in an entry of the kind `escaped`. */
const MAX_ESCAPED = 256;

/** How a run ends: with the handler's value, an error, or a reply. That is empty if the job is suspended already. */
export type Ending = { value: unknown } | { error: unknown } | { reply: string } | { restart: string };

/** Settles the promise of a call. */
export type Deliver = (saved: Saved) => void | Promise<void>;

export interface OpenWait {
  wait: Wait;
  /** The entry that begins the wait, until it is appended. */
  head?: Head;
  /** The server has been asked for its event. */
  polled?: boolean;
  /** Returns the entries that record the event. */
  ended(event: WaitEvent): Entry[] | Promise<Entry[]>;
}

export class Engine {
  readonly #open = new Map<string, Deliver>();
  /** The calls that began after the last outcome. */
  readonly #recent = new Set<string>();
  /** The saved outcomes of open calls, earliest first. */
  readonly #ready: Saved[] = [];
  readonly #startable = new Map<string, () => void>();
  readonly #running = new Set<string>();
  /** The unsettled calls inside each nesting step. While it has one, it does not count as running. */
  readonly #inner = new Map<string, Set<string>>();
  readonly #waits = new Map<string, OpenWait>();
  /** For each open call that waits for messages, whether it has lost a race. The waits of those that have are paused. */
  readonly #receiving = new Map<string, () => boolean>();
  /** The same for each open ask, whose wait is paused once it is `closed`. */
  readonly #asks = new Map<string, { hasLost: () => boolean; closed: boolean }>();
  readonly #paused = new Map<string, OpenWait>();
  /** The unused events of the last poll. */
  #events: WaitEvent[] = [];
  #nextPoll = Infinity;
  /** The waits were polled after the first pending entry was added. */
  #polled = false;
  /** The failures that the handler has seen, and those of them after which it has begun a new call. */
  readonly #seen: Saved[] = [];
  readonly #acted: Saved[] = [];
  /** The handler may have promise callbacks to run. */
  #stirred = true;
  #lastActive: number;
  #ending: Ending | undefined;
  #asleep = false;
  #resume: (() => void) | undefined;

  constructor(
    private readonly host: Host,
    private readonly journal: Journal,
  ) {
    this.#lastActive = host.clock.now();
  }

  get ended(): boolean {
    return this.#ending !== undefined;
  }

  /** Since when the handler has been running without an open durable call, if it is. */
  get outsideSince(): number | undefined {
    return !this.ended && this.#open.size === 0 ? this.#lastActive : undefined;
  }

  /** The steps that keep the job from suspending. */
  get #busy(): string[] {
    return [...this.#running].filter((name) => !this.#inner.get(name)?.size);
  }

  /** Makes the loop decide again. */
  notify(): void {
    this.#resume?.();
  }

  /** Records that the handler has run. If that is after a suspension, it was not waiting for the open waits. */
  stir(): void {
    this.#stirred = true;
    if (this.#asleep) this.host.wake(Math.ceil(this.host.clock.now() - this.#lastActive));
    this.#asleep = false;
    this.notify();
  }

  /** Ends the run, once its running steps are saved. The first ending wins. */
  end(ending: Ending): void {
    this.#ending ??= ending;
    this.stir();
  }

  /** Ends the run with an error that the handler cannot catch. */
  abort(error: unknown): void {
    if (!this.#ending || !("error" in this.#ending)) this.#ending = { error };
    this.notify();
  }

  /** Registers a call, and reports whether its outcome is saved. */
  open(name: string, deliver: Deliver): boolean {
    this.#open.set(name, deliver);
    this.#recent.add(name);
    // In a replay, a parallel branch may reach its saved call only after a failure.
    if (!this.journal.history.calls.has(name)) this.#acted.push(...this.#seen.splice(0));
    return this.#offer(name);
  }

  /** Records that a nesting step has begun a call, and returns the function that records its end. */
  nest(outer: string, name: string): () => void {
    const calls = this.#inner.get(outer) ?? new Set();
    this.#inner.set(outer, calls.add(name));
    return () => calls.delete(name);
  }

  /** Drops the calls that a nesting step has left open. */
  dropInner(outer: string): void {
    for (const name of this.#inner.get(outer) ?? []) {
      // Its function waits for a call that is dropped too, so it never ends.
      if (this.#inner.get(name)?.size) this.#running.delete(name);
      this.dropInner(name);
      this.drop(name);
    }
    this.#inner.delete(outer);
  }

  /** Ends a call without an outcome. A step that is running is still saved. */
  drop(name: string): void {
    const index = this.#ready.findIndex((saved) => saved.name === name);
    if (index >= 0) this.#ready.splice(index, 1);
    this.#closeAsk(name);
    this.#remove(name);
    this.removeWait(name);
    for (const calls of this.#inner.values()) calls.delete(name);
  }

  /** Ends the wait of a call that stays open. */
  removeWait(name: string): void {
    this.#waits.delete(name);
    this.#paused.delete(name);
    this.#events = this.#events.filter(({ wait }) => wait !== name);
  }

  /** Whether the handler would get the answer to an ask. */
  awaitsAsk(name: string): boolean {
    return !this.ended && this.#asks.get(name)?.closed === false;
  }

  /** Records that a call has begun to wait only now. */
  markRecent(name: string): void {
    this.#recent.add(name);
  }

  /** Watches the promise of a call that waits for messages. While it has lost a race, the call takes none. */
  watchReceive(name: string, promise: Promise<unknown>): void {
    if (!this.#receiving.has(name)) this.#receiving.set(name, this.#watch(name, promise));
  }

  /** Watches the promise of an ask. While it has lost a race, the ask is closed. */
  watchAsk(name: string, promise: Promise<unknown>): void {
    if (!this.#asks.has(name)) this.#asks.set(name, { hasLost: this.#watch(name, promise), closed: false });
  }

  #watch(name: string, promise: Promise<unknown>): () => boolean {
    return watchRaces(promise, () => this.#paused.has(name) && this.stir());
  }

  save(entry: Entry): void {
    if (this.journal.pending.push(this.#offerWhenSaved(entry)) === 1) this.#polled = false;
    this.notify();
  }

  saveAndWait(head: Head, value?: string, effects?: Effects): Promise<void> {
    return new Promise((resolve, reject) =>
      this.save({ head, value, effects, settled: (error) => (error ? reject(error) : resolve()) }),
    );
  }

  /**
   * Returns the function that queues `work`. That runs in this call's async context, once the replay has caught up.
   * The job does not suspend meanwhile.
   */
  prepare(name: string, work: () => Promise<void>): () => void {
    const { promise: started, resolve: start } = Promise.withResolvers<void>();
    void started.then(async () => {
      try {
        await work();
      } catch (error) {
        this.abort(error);
      }
      this.#running.delete(name);
      this.notify();
    });
    return () => this.#startable.set(name, start);
  }

  wait(open: OpenWait): void {
    if (!this.#open.has(open.wait.name)) return;
    this.#waits.set(open.wait.name, open);
    this.#pauseClosedAsks();
    // The new wait's event may be older than those that are known.
    this.#events = [];
    this.#nextPoll = -Infinity;
  }

  /** Runs until the ending, and saves all that precedes it. It never rejects. */
  async run(): Promise<Ending> {
    try {
      while (!this.#ending) await this.#advance();
    } catch (error) {
      this.abort(error);
    }
    await this.#finish();
    return this.#ending!;
  }

  #advance(): Promise<unknown> | void {
    const { host, journal } = this;
    if (this.#stirred) return this.#awaitQuiet();
    if (this.#open.size + journal.closing.length === 0) return this.#idle(Infinity);
    if (host.stopped) throw host.stopped;
    if (this.#acted.length > 0) return this.#saveActed();
    if (this.#ready.length > 0) return this.#deliver(this.#ready.shift()!);
    if (this.#events.length > 0) return this.#saveEvent(this.#events.shift()!);
    // This follows the replay, in which an ask may lose a race and then be awaited again.
    const lost = this.#lostAsks();
    if (lost.length > 0) return this.#closeLost(lost);
    // An event that came before a step's end must be saved before it.
    if (journal.pending.length > 0) return this.#polled || this.#waits.size === 0 ? journal.flush() : this.#poll(false);
    if (journal.closing.length > 0) return journal.flush();

    const now = host.clock.now();
    const busy = this.#busy.length;
    const suspendAt = busy + this.#startable.size > 0 ? Infinity : this.#lastActive + this.#linger();
    const pollAt = this.#waits.size > 0 ? Math.min(this.#nextPoll, suspendAt) : Infinity;
    if (now >= pollAt) return this.#poll(now >= suspendAt);
    if (host.draining && busy === 0) return this.end({ reply: RETURN });
    this.#startSteps(this.#startable.keys());
    return this.#idle(pollAt - now);
  }

  async #awaitQuiet(): Promise<void> {
    const { clock } = this.host;
    await clock.turn();
    this.#stirred = false;
    this.#lastActive = clock.now();
    for (const [name, hasLost] of this.#receiving) {
      if (hasLost()) this.#pauseWait(name);
      else this.#resumeWait(name);
    }
    for (const [name, ask] of this.#asks) {
      ask.closed &&= ask.hasLost();
      if (ask.closed) continue;
      this.#resumeWait(name);
      this.#resumeWait(this.journal.history.notifyStep(name));
    }
  }

  /** Pauses the waits of the asks that have lost a race, and the retries of their `notify`. */
  #pauseClosedAsks(): void {
    for (const [name, { closed }] of this.#asks) {
      if (!closed) continue;
      this.#pauseWait(name);
      this.#pauseWait(this.journal.history.notifyStep(name));
    }
  }

  /** Returns the asks that have lost a race, and that the server may still have open. */
  #lostAsks(): string[] {
    const { calls } = this.journal.history;
    return [...this.#asks].flatMap(([name, { closed, hasLost }]) => (!closed && calls.has(name) && hasLost() ? name : []));
  }

  /** An answer that is stored already is fetched first, because the handler may await its ask again. */
  #closeLost(names: string[]): Promise<void> | void {
    if (this.#nextPoll === -Infinity && names.some((name) => this.#waits.get(name)?.polled)) return this.#poll(false);
    for (const name of names) {
      this.#asks.get(name)!.closed = true;
      this.#closeAsk(name);
    }
    this.#pauseClosedAsks();
  }

  /** This needs no entry: the server opens the ask again if a later run is suspended on it. */
  #closeAsk(name: string): void {
    const { ask, state } = this.journal.history.calls.get(name) ?? {};
    if (ask !== undefined && state === "waiting") this.journal.closing.push(ask);
  }

  #remove(name: string): void {
    for (const calls of [this.#open, this.#startable, this.#waits, this.#paused, this.#receiving, this.#asks])
      calls.delete(name);
  }

  #pauseWait(name: string): void {
    const open = this.#waits.get(name);
    if (!open) return;
    if (open.head) this.save({ head: open.head });
    open.head = undefined;
    this.#waits.delete(name);
    this.#paused.set(name, open);
    // Another wait may now get its message.
    this.#events = [];
    this.#nextPoll = -Infinity;
  }

  #resumeWait(name: string): void {
    const open = this.#paused.get(name);
    this.#paused.delete(name);
    if (open) this.wait(open);
  }

  async #idle(millis: number): Promise<void> {
    const cancel =
      millis === Infinity ? undefined : this.host.clock.after(millis, () => this.notify(), this.#busy.length > 0);
    await new Promise<void>((resolve) => (this.#resume = resolve));
    cancel?.();
  }

  #linger(): number {
    const { history, unreached } = this.journal;
    const waiting = this.#recent.size > 0 && !history.busyAtEnd && unreached === undefined;
    return waiting ? 0 : Math.max(LINGER, 2 * history.busy);
  }

  #offer(name: string): boolean {
    const saved = this.journal.history.calls.get(name);
    if (!saved || !isOutcome(saved) || !this.#open.has(name)) return false;
    this.#ready.splice(this.#ready.findLastIndex(({ order }) => order < saved.order) + 1, 0, saved);
    return true;
  }

  #offerWhenSaved(entry: Entry): Entry {
    if (isOutcome(entry.head)) entry.settled ??= () => this.#offer(entry.head.name!);
    return entry;
  }

  #deliver(saved: Saved): void | Promise<void> {
    const deliver = this.#open.get(saved.name)!;
    this.#remove(saved.name);
    this.#recent.clear();
    this.#stirred = true;
    if (isFailure(saved) && !saved.acted) this.#seen.push(saved);
    return deliver(saved);
  }

  #startSteps(names: Iterable<string>): void {
    if (this.host.draining || this.host.stopped) return;
    for (const name of names) {
      // A step that an earlier try of its nesting step has left running is not started twice.
      if (this.#running.has(name)) continue;
      this.#startable.get(name)?.();
      if (this.#startable.delete(name)) this.#running.add(name);
    }
  }

  /** Makes failures final. If a failed child was redriven first, its map waits again, in a new run. */
  async #saveActed(): Promise<void> {
    const failures = this.#acted.splice(0);
    const maps = failures.filter(({ kind }) => kind === "map");
    const answer = await this.journal.append([
      {
        head: { kind: "acted", names: failures.map(({ name }) => name) },
        effects: { acted: maps.map(({ batch, failed }) => ({ batch, failed })) },
      },
    ]);
    if (!answer.startsWith(BATCH_CHANGED)) return;
    for (const { name, batch, count } of maps) this.save({ head: { kind: "map", name, state: "waiting", batch, count } });
    this.#ending = { reply: RETURN };
  }

  /** Saves one event as the next outcome, so that no message is taken for a handler that ends before it sees it. */
  async #saveEvent(event: WaitEvent): Promise<void> {
    const open = this.#waits.get(event.wait)!;
    this.#waits.delete(event.wait);
    const entries = await open.ended(event);
    if (entries.length > 0) await this.journal.append(entries.map((entry) => this.#offerWhenSaved(entry)));
  }

  async #poll(suspend: boolean): Promise<void> {
    const { journal, host } = this;
    const opens = [...this.#waits.values()];
    const entries = opens.flatMap(({ head }) => (head ? { head } : []));
    for (const open of opens) Object.assign(open, { head: undefined, polled: true });
    const waits = () => opens.map(({ wait }) => this.#withDeadline(wait));
    this.#nextPoll = Infinity;
    this.#polled = true;
    const answer = await journal.append(entries, () => `+AWAIT ${JSON.stringify({ suspend, waits: waits() })}`, suspend);
    if (answer === "") {
      this.#ending = { reply: "" };
      this.#asleep = true;
      return this.#stirred ? this.stir() : undefined;
    }
    if (this.#nextPoll === -Infinity) return; // The answer lacks a wait that began meanwhile.
    const { now, events } = parseEvents(answer);
    this.#events = events?.filter(({ wait }) => this.#waits.has(wait)) ?? [];
    let pause = this.#events.length > 0 ? 0 : TIMER_POLL;
    for (const { until = Infinity, signals, topics, ask, batch } of waits()) {
      pause = Math.min(pause, Math.max(until - now, 1), (signals ?? topics ?? ask ?? batch) ? POLL : Infinity);
    }
    this.#nextPoll = host.clock.now() + pause;
  }

  /** Replaces a timeout by its deadline, once that is saved. The wait of an ask has a timeout only to end it early. */
  #withDeadline(wait: Wait): Wait {
    if (wait.ask && wait.timeout !== undefined) return wait;
    const until = this.journal.history.calls.get(wait.name)?.until;
    return until === undefined ? wait : { ...wait, timeout: undefined, until };
  }

  /**
   * Saves which failures have ended the handler, so that a redrive can tell them from those that it has survived. If a
   * redrive has asked to retry them all, the job forgets them and runs again.
   */
  #saveEscaped(error: unknown): void {
    const { history } = this.journal;
    const names = failedSteps(error).slice(0, MAX_ESCAPED);
    if (names.length === 0 || this.host.stopped || !history.outcomes().some(({ acted }) => acted)) return;
    if (!names.every((name) => history.calls.get(name)?.retryIfFatal))
      return this.save({ head: { kind: "escaped", names } });
    for (const name of names) this.save({ head: { kind: "forget", name } });
    this.#ending = { reply: RETURN };
  }

  /** Puts the messages back that were taken for calls which have never returned. The oldest one must be last. */
  #returnMessages(): void {
    for (const { name, topic, all, value } of [...this.#ready].reverse()) {
      if (topic !== undefined) this.save({ head: { kind: "forget", name, topic, all }, value });
    }
  }

  async #finish(): Promise<void> {
    const { host, journal } = this;
    const abort = (error: unknown) => this.abort(error);
    const succeeded = () => "value" in this.#ending! || "restart" in this.#ending!;
    if (succeeded()) this.#acted.push(...this.#seen);
    if (succeeded() && this.#acted.length > 0) await this.#saveActed().catch(abort);
    if ("error" in this.#ending!) this.#saveEscaped(this.#ending.error);
    if (succeeded()) this.#returnMessages();
    // A missing await must not skip a step.
    if (succeeded()) this.#startSteps(this.#recent);
    const deadline = succeeded() ? host.clock.now() + STRAGGLER_TIME : Infinity;
    while (journal.pending.length + this.#busy.length > 0) {
      const left = deadline - host.clock.now();
      if (journal.pending.length > 0) await journal.flush().catch(abort);
      else if (left > 0) await this.#idle(left);
      else return host.warn(`step "${this.#busy[0]}" outlasted its handler, and is not saved; await it`);
    }
  }
}
