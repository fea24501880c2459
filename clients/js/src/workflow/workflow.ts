// The durable calls of a workflow's handler: what each saves, waits for and returns.
import { fromJson } from "../codec/json.js";
import { checkOptions, orNow, type StepOptions, toMillis, toSpan, type WaitOptions } from "../codec/options.js";
import { causeOfLoss, notStored } from "../codec/results.js";
import {
  describe,
  failedSteps,
  hasHold,
  isHeld,
  isPermanent,
  messageOf,
  PermanentError,
  ResultLostError,
  StepFailedError,
} from "../errors.js";
import type { Duration } from "../runtime/duration.js";
import { randomUUID } from "../runtime/globals.js";
import { AskCall, type AskSettings } from "./ask.js";
import { type Ending, Engine, type OpenWait } from "./engine.js";
import { decodeError, encodeError, type Policy, type Tries, retryDelay, toPolicy, toTimeout } from "./failures.js";
import { type Head, type Kind, type Saved } from "./history.js";
import type { BatchOptions, ChildTask, Host, TaskDefinition } from "./host.js";
import type { Entry, Journal, Wait, WaitEvent } from "./journal.js";
import { MapCall } from "./map.js";
import { decodeInput, quarantine } from "./quarantine.js";
import { watchRaces } from "./races.js";
import { stepScope, StepTry } from "./scope.js";
import { orUnreadable, Unreadable } from "./unreadable.js";

interface StepCall extends Tries {
  name: string;
  work: () => unknown;
  timeout: number | undefined;
  /** The nesting step that has made the call, and whether this is one itself. */
  nest: StepTry | undefined;
  nests?: boolean;
  /** The ask that the step announces. */
  ask?: AskCall;
}

/** What the handler, or one nesting step, has saved. The names are those that its code uses. */
export interface SavedCalls {
  has(name: string): boolean;
  list(): { name: string; value: string }[];
  /** Returns the names of the calls, and of the steps that have saved only calls inside them. */
  names(): string[];
  /** Counts the calls that this run has begun. */
  reached(): number;
  /** Ends the run, because the code does not match these calls. Only a step's function may throw the error that it returns. */
  putOff(what: string, why: string): Error;
}

/** Starts a call whose outcome is not saved. With `settle`, it ends the call without one. */
type Begin = (saved: Saved | undefined, settle: (value: unknown) => void) => void;

const UNSAVED_FAILURE = "the step failed before the task became a workflow, and its error was not saved";

const ignore = () => {};
const never = () => new Promise<never>(ignore);

export const outsideHandler = () =>
  new PermanentError("only the handler of a workflow can make durable calls, not middleware");

function readStep({ name, state, value }: Saved): unknown {
  if (state === "failed") return decodeError(name, value);
  const cause = causeOfLoss(value);
  if (cause === undefined) return fromJson(value, name);
  const remedy = `after a fix, run the step again with \`holdfast queue redrive QUEUE --forget "${name}"\``;
  throw new ResultLostError(`step "${name}" ran, but its value was not stored: ${cause}; ${remedy}`);
}

function readWait({ name, kind, state, signal, topic, value: json }: Saved): unknown {
  if (kind === "sleep" || state === "timeout") return undefined;
  const value = fromJson(json, name) ?? null;
  return kind === "any" ? { name: signal ?? topic, value } : value;
}

function readList(saved: Saved): unknown {
  if (saved.state === "done" && !saved.all) throw new Error("receive and receiveAll cannot share a name");
  return readWait(saved) ?? [];
}

function checkNames(what: string, names: readonly string[] = []): void {
  if (Array.isArray(names) && names.every((name) => typeof name === "string" && /^[^\s\p{Cc}]+$/u.test(name))) return;
  throw new TypeError(`${what} must be a list of names without spaces or control characters, not ${JSON.stringify(names)}`);
}

export class Workflow {
  readonly #engine: Engine;
  readonly #used = new Set<string>();
  /** The steps that have replayed as failed without an entry. */
  readonly #unsavedFailures = new Set<string>();
  readonly #savingKeys = new Map<string, Promise<void>>();
  readonly #initialLength: number;
  readonly #warn = (message: string) => this.host.warn(message);
  #policy: Promise<string> | undefined;
  #unreadable = false;

  constructor(
    private readonly host: Host,
    private readonly journal: Journal,
    private readonly definition: TaskDefinition,
  ) {
    this.#engine = new Engine(host, journal);
    this.#initialLength = journal.length;
  }

  /** Runs the handler until it ends or the job suspends. */
  async run(handler: () => unknown): Promise<Ending> {
    new Promise((resolve) => resolve(stepScope().run(this, handler))).then(
      (value) => this.#engine.end({ value }),
      (error: unknown) => this.#engine.end({ error: this.#explainUnsavedFailure(error) }),
    );
    const ending = await this.#engine.run();
    const reply =
      "restart" in ending
        ? `+RESTART ${JSON.stringify(this.#nextRound())}\n${ending.restart}`
        : "reply" in ending && ending.reply;
    if (reply) await this.journal.append([], () => reply, true);
    return ending;
  }

  /** Since when the handler has been running without an open durable call, if it is. */
  get outsideSince(): number | undefined {
    return this.#engine.outsideSince;
  }

  /** Whether the handler repeats an earlier run. Changed code may never catch up, so a new entry ends that too. */
  get replaying(): boolean {
    return this.journal.replaying && this.journal.length === this.#initialLength && !this.#engine.ended;
  }

  /** Returns the options of the `+DONE` that follows the handler's success. The server may restart a digest unasked. */
  doneOptions(): object {
    const { signals, version } = this.#nextRound();
    return { on_unread: this.definition.workflowOptions.onUnread, signals: signals[0] && signals, version };
  }

  /** Reacts to a change of the host's `stopped` or `draining`. */
  notify(): void {
    this.#engine.notify();
  }

  step(name: string, work: () => unknown, options?: StepOptions): Promise<unknown> {
    const outer = this.#currentTry();
    if (outer && !outer.timedOut && !options) return this.#innerStep(outer, this.#qualify(name), work);
    return this.#step(this.#qualify(name), work, options);
  }

  /**
   * Runs a step whose function may make any durable call, as the tool of an agent does. The function starts again after
   * each suspension. Its calls are saved under `<name>/<their name>`, so that they never get the outcomes of another such step.
   */
  nestingStep(name: string, work: () => unknown): Promise<unknown> {
    return this.#step(this.#qualify(name), work, undefined, { nests: true });
  }

  async stepKey(): Promise<string> {
    const scope = StepTry.current(this.host);
    if (!scope) {
      this.#misuse("stepKey", "it needs a step; call it inside the step's function");
      return never();
    }
    if (scope.abandoned) return never();
    const name = `${scope.name}:key`;
    const { history, outers } = this.journal;
    if (!history.calls.has(name) && !this.#savingKeys.has(name)) {
      outers.set(name, scope.name);
      this.#savingKeys.set(name, this.#engine.saveAndWait({ kind: "step", name, state: "done" }, `"${randomUUID()}"`));
    }
    await this.#savingKeys.get(name);
    return readStep(history.calls.get(name)!) as string;
  }

  savedCalls(): SavedCalls {
    const { calls, nests } = this.journal.history;
    const nest = StepTry.current(this.host)?.nest?.name;
    const prefix = nest === undefined ? "" : `${nest}/`;
    const own = () => [...calls.values()].filter((saved) => saved.in === nest);
    return {
      has: (name) => calls.has(prefix + name) || nests.has(prefix + name),
      list: () => own().map(({ name, value }) => ({ name: name.slice(prefix.length), value })),
      names: () =>
        [...calls.keys(), ...nests].filter((name) => name.startsWith(prefix)).map((name) => name.slice(prefix.length)),
      reached: () => this.#used.size,
      putOff: (what, why) => {
        this.#pauseNest(what);
        return this.#misuse(what, new Unreadable(why));
      },
    };
  }

  ask(given: string, question: unknown, settings: AskSettings): Promise<unknown> {
    const name = this.#qualify(given);
    const call = new AskCall(this.#engine, this.journal, this.host, name, settings);
    const begin: Begin = (saved, settle) => {
      call.checkSettings();
      const { notify } = settings;
      const fail = (error: unknown) => {
        this.#engine.drop(name);
        settle(error);
      };
      const { history } = this.journal;
      let announced: string | undefined;
      const wait = () => call.wait();
      const announce = () => {
        void call.quarantined().then(announce);
        const step = history.notifyStep(name);
        if (!notify || step === announced) return wait();
        announced = step;
        const opened = history.calls.get(name)!;
        this.#step(step, async () => void (await notify(opened)), undefined, { ask: call }).then(wait, fail);
      };
      if (saved) announce();
      else call.open(this.definition.values.encodeOutput(question ?? null, "its question"), announce);
    };
    const promise = this.#open("ask", name, (saved) => call.read(saved), begin);
    this.#engine.watchAsk(name, promise);
    return promise;
  }

  sleep(name: string, duration: Duration): Promise<void> {
    return this.#wait("sleep", name, { timeout: duration ?? NaN }) as Promise<void>;
  }

  waitFor(name: string, timeout: Duration | undefined): Promise<unknown> {
    return this.#wait("signal", name, { signals: [name], timeout });
  }

  receive(name: string, topic: string, timeout: Duration | undefined): Promise<unknown> {
    return this.#wait("receive", name, { topics: [topic], timeout });
  }

  receiveAll(name: string, topic: string, duration: Duration): Promise<unknown> {
    return this.#wait("receive", name, { topics: [topic], timeout: duration ?? NaN }, true);
  }

  waitForAny(name: string, options: WaitOptions): Promise<unknown> {
    return this.#wait("any", name, options);
  }

  map(
    given: string,
    child: ChildTask,
    items: readonly unknown[],
    options: { settled?: boolean } & Pick<BatchOptions, "labels"> = {},
  ): Promise<unknown> {
    const name = this.#qualify(given);
    const call = new MapCall(this.#engine, this.journal, this.host.batches, name, options.settled ?? false);
    const begin = (saved: Saved | undefined) => {
      checkOptions(options, ["settled", "labels"]);
      child.definition.checkQueue(this.definition.queue);
      call.begin(saved, child, [...items], options.labels);
    };
    return this.#call("map", name, (saved) => call.read(saved), begin);
  }

  restart(args: unknown): Promise<never> {
    return this.#end("restart", async () => ({ restart: (await this.definition.draft(args)).payload }));
  }

  snooze(delay: Duration): Promise<never> {
    return this.#end("snooze", () => ({ reply: `+SNOOZE ${toSpan(orNow(delay), "its delay", this.#warn)}` }));
  }

  awaitJoin(batch: string): Promise<never> {
    return this.#end("job.results", () => ({ reply: `+WAIT ${batch}` }));
  }

  /** Returns the options of a restart. */
  #nextRound(): { signals: string[]; version: number | undefined } {
    const consumed = new Set(this.journal.history.outcomes().flatMap(({ signal }) => signal ?? []));
    return { signals: [...consumed], version: this.definition.workflowOptions.version || undefined };
  }

  /** At the end of a step's first try, the steps inside it have been reached too. */
  #warnOfPassedSteps(name: string): void {
    const { unreached, history } = this.journal;
    if (unreached === undefined || history.forgotten.size > 0 || this.#unreadable) return;
    const risk = "if a deploy has renamed or added a step, old jobs may repeat work";
    const remedy = "raise the option version, and branch on job.version";
    this.host.warn(
      `step "${name}" ran although the saved "${unreached}" was passed over; ${risk}; ${remedy}`,
      "passed over",
    );
  }

  /** Puts the job off if such a failure ends its handler. The code that saved the checkpoint survived it, so this differs. */
  #explainUnsavedFailure(error: unknown): unknown {
    const name = failedSteps(error).find((step) => this.#unsavedFailures.has(step));
    if (name === undefined) return error;
    const problem = `step "${name}" is missing before a wait that the job saved as a plain task, so it replays as failed`;
    return new Unreadable(`${problem}; catch its StepFailedError, or remove the step if it is new`);
  }

  /** Returns the outermost try of an ordinary step in which the caller runs. */
  #currentTry(): StepTry | undefined {
    const innermost = StepTry.current(this.host);
    const scope = innermost?.outer ?? innermost;
    return scope?.ended || scope?.nest === scope ? undefined : scope;
  }

  /** Returns the name under which the caller's call is saved. */
  #qualify(name: string): string {
    const nest = StepTry.current(this.host)?.nest;
    return nest && typeof name === "string" && name !== "" ? `${nest.name}/${name}` : name;
  }

  /** Keeps the caller's nesting step, if it has one, from counting as running until the result is called. */
  #pauseNest(name: string): () => void {
    const scope = StepTry.current(this.host);
    return scope?.nest && !scope.abandoned && !this.#currentTry() ? this.#engine.nest(scope.nest.name, name) : ignore;
  }

  /** Kills the job for a mistake in a call, or puts it off if the call does not match what is saved. */
  #misuse(what: string, cause: unknown): Error {
    const type = cause instanceof Unreadable ? Unreadable : PermanentError;
    const error = cause instanceof ResultLostError ? cause : new type(`${what}: ${messageOf(cause)}`);
    this.#unreadable ||= error instanceof Unreadable;
    this.#engine.abort(error);
    return error;
  }

  /** Returns the promise for a call that cannot begin. After the run's end it stays pending, so that no `catch` runs. */
  #refuse(what: string): Promise<never> | undefined {
    if (StepTry.current(this.host)?.abandoned) return never();
    const outer = this.#currentTry();
    if (outer) {
      const refusal = Promise.reject(
        this.#misuse(what, `it cannot wait inside step "${outer.name}"; move it out of the step`),
      );
      refusal.catch(ignore);
      return refusal;
    }
    if (this.#engine.ended && !stepScope().getStore()) return Promise.reject(outsideHandler());
    this.#engine.stir();
    return this.#engine.ended ? never() : undefined;
  }

  async #end(what: string, ending: () => Ending | Promise<Ending>): Promise<never> {
    this.#pauseNest(what);
    await this.#refuse(what);
    try {
      this.#engine.end(await ending());
    } catch (error) {
      this.#misuse(what, error);
    }
    return never();
  }

  /** Checks a name, and returns what is saved under it. */
  #claim(kind: Kind, name: string): Saved | undefined {
    const { journal } = this;
    if (typeof name !== "string" || name === "") throw new TypeError("its first argument must be a name");
    if (this.#used.has(name)) {
      const remedy = kind === "signal" ? "use waitForAny with a new name" : "in a loop, add the round's number";
      const problem = `the name is used twice in one run; ${remedy}`;
      throw journal.replaying ? new Unreadable(problem) : new Error(problem);
    }
    this.#used.add(name);
    const nest = StepTry.current(this.host)?.nest;
    if (nest) journal.outers.set(name, nest.name);
    journal.reach(name);
    const saved = journal.history.calls.get(name);
    if (saved && saved.kind !== kind) throw new Unreadable(`it was saved as a ${saved.kind}; give it a new name`);
    return saved;
  }

  /** Opens a call that takes no message. Its promise is watched, because it may win a race against one that does. */
  #call(kind: Kind, name: string, read: (saved: Saved) => unknown, begin: Begin): Promise<unknown> {
    const promise = this.#open(kind, name, read, begin);
    watchRaces(promise);
    return promise;
  }

  /** Opens a call. `begin` runs unless its outcome is saved, and `read` returns that outcome's value or error. */
  #open(kind: Kind, name: string, read: (saved: Saved) => unknown, begin: Begin): Promise<unknown> {
    const what = `${kind} "${name}"`;
    const resumeNest = this.#pauseNest(name);
    const promise: Promise<unknown> =
      this.#refuse(what) ??
      new Promise((resolve, reject) => {
        const settle = (value: unknown) => {
          resumeNest();
          if (!(value instanceof StepFailedError)) return resolve(value);
          promise.catch(ignore); // The handler may await it later, and the process must not end meanwhile.
          reject(value);
        };
        const deliver = (saved: Saved) => {
          const value = orUnreadable(() => read(saved));
          return value instanceof Promise ? value.then(settle) : settle(value);
        };
        try {
          const saved = this.#claim(kind, name);
          if (kind === "step" && this.journal.hasUnsavedFailure(name)) {
            // Nothing is saved, so that other code can still continue the job if the step is merely new.
            this.#unsavedFailures.add(name);
            void Promise.resolve().then(() => settle(new StepFailedError(name, new Error(UNSAVED_FAILURE))));
          } else if (!this.#engine.open(name, deliver)) begin(saved, settle);
        } catch (error) {
          this.#misuse(what, error);
        }
      });
    return promise;
  }

  #step(name: string, work: () => unknown, options?: StepOptions, role?: Pick<StepCall, "nests" | "ask">): Promise<unknown> {
    const nest = StepTry.current(this.host)?.nest;
    return this.#call("step", name, readStep, (saved) => {
      if (typeof work !== "function") throw new TypeError("it needs a function; write step(name, () => work(), options)");
      const policy = options ? toPolicy(options, this.#warn) : {};
      const timeout = options && toTimeout(options, this.#warn);
      const step = { name, work, policy, timeout, nest, ...role, tries: saved?.tries ?? 0, held: saved?.held ?? 0 };
      if (saved) this.#engine.wait(this.#backoff(step));
      else this.#engine.prepare(name, () => this.#try(step))();
      step.ask?.wait();
    });
  }

  async #try(step: StepCall): Promise<void> {
    const { clock } = this.host;
    const { name } = step;
    const scope = new StepTry(this.host, name, step);
    const started = clock.now();
    const elapsed = () => Math.floor(clock.now() - started) || undefined;
    let result: unknown;
    step.tries++;
    step.ask?.pause();
    try {
      result = await scope.call(step.work, step.timeout);
    } catch (error) {
      scope.fail();
      if (hasHold(error)) await this.host.hold(error);
      this.#release(scope);
      return this.#saveFailure(step, error, elapsed());
    } finally {
      scope.ended = true;
      if (step.nests) this.#endNest(name);
      if (step.tries === 1) this.#warnOfPassedSteps(name);
    }
    const took = elapsed();
    this.#engine.save({
      head: { kind: "step", name, state: "done", tries: step.tries > 1 ? step.tries : undefined, took },
      value: this.#encodeValue(name, result),
    });
  }

  /** Lets the next try use the names of a failed one. */
  #release({ name, inner, nest }: StepTry): void {
    const nested = nest?.name === name ? [...this.#used].filter((used) => used.startsWith(`${name}/`)) : inner;
    for (const used of nested) this.#used.delete(used);
  }

  /** Its function may have ended although the job is suspended on one of its calls. */
  #endNest(name: string): void {
    this.#engine.dropInner(name);
    this.#engine.stir();
  }

  /** A step whose value is not JSON has still run, so the cause is saved in place of the value. */
  #encodeValue(name: string, value: unknown): string {
    try {
      return this.definition.values.encodeOutput(value, `the value of step "${name}"`, "it");
    } catch (error) {
      return notStored(this.host.errorFields.mask(messageOf(error)));
    }
  }

  async #saveFailure(step: StepCall, error: unknown, took: number | undefined): Promise<void> {
    const { host } = this;
    if (this.#unreadable) return; // The error may be that of an inner step which this code cannot read.
    const heading = `step "${step.name}" failed in try ${step.tries}`;
    if (isHeld(error)) {
      step.tries--;
      step.held++;
    }
    const { name, tries, held } = step;
    const isLast = tries === step.policy.attempts && !isHeld(error);
    const final = host.stopped !== undefined || isPermanent(error) || isLast;
    const answer = final ? undefined : await (this.#policy ??= host.ask("+POLICY"));
    if (host.stopped) return;
    const policy = answer && (JSON.parse(answer.slice("+POLICY ".length)) as Policy);
    const { until = 0, ms: paused = 0, ...previous }: Partial<Saved> = this.journal.history.calls.get(name) ?? {};
    const since = previous.held_since ?? (previous.held ? until - paused : undefined);
    const ms = policy ? retryDelay(error, step, policy, until - (since ?? until)) : undefined;
    const advice = ms === undefined && isHeld(error) ? "\nThe step has been held for 3 days." : "";
    const text = `${heading}: ${describe(error, host.errorFields.mask)}`.slice(0, 8192 - advice.length) + advice;
    host.reportTry(text, error);
    const state = ms === undefined ? "failed" : "retrying";
    const head: Head = { kind: "step", name, state, tries, held: held || undefined, held_since: since, ms, took };
    const entry = { head, value: encodeError(error, host.errorFields), effects: { errors: [text] } };
    if (ms === undefined) return step.ask ? step.ask.failUnlessAnswered(entry) : this.#engine.save(entry);
    const backoff = this.#backoff(step);
    const settled = () => {
      this.#engine.wait(backoff);
      step.ask?.wait();
    };
    this.#engine.save({ ...entry, settled });
  }

  /** Returns the wait before a step's next try. Its deadline is in the journal. */
  #backoff(step: StepCall): OpenWait {
    const start = this.#engine.prepare(step.name, () => this.#try(step));
    const ended = () => {
      start();
      return [];
    };
    return { wait: { name: step.name, retry: true }, ended };
  }

  /** Runs a step inside another one. Its value is saved, but its error belongs to the outer step's try. */
  async #innerStep(outer: StepTry, name: string, work: () => unknown): Promise<unknown> {
    const orAbort = <T>(check: () => T): T => {
      try {
        return check();
      } catch (error) {
        throw this.#misuse(`step "${name}"`, error);
      }
    };
    if (this.host.stopped) throw this.host.stopped;
    const saved = orAbort(() => this.#claim("step", name));
    outer.inner.push(name);
    if (saved?.state === "done") return orAbort(() => orUnreadable(() => readStep(saved)));
    const scope = new StepTry(this.host, name, { outer });
    let result: unknown;
    try {
      result = await scope.call(work);
    } catch (error) {
      scope.fail();
      if (hasHold(error)) await this.host.hold(error);
      throw error;
    } finally {
      scope.ended = true;
    }
    if (scope.timedOut) return never();
    await this.#engine.saveAndWait({ kind: "step", name, state: "done" }, this.#encodeValue(name, result));
    return orAbort(() => readStep(this.journal.history.calls.get(name)!));
  }

  #wait(kind: Kind, given: string, options: WaitOptions, all?: true): Promise<unknown> {
    const name = this.#qualify(given);
    const begin = (saved: Saved | undefined) => {
      checkOptions(options, ["signals", "topics", "timeout"]);
      const { signals, topics, timeout } = options;
      checkNames("signals", signals);
      checkNames("topics", topics);
      if (!signals?.length && !topics?.length && timeout === undefined)
        throw new Error("it needs a signal, topic or timeout");
      if (saved?.state === "waiting") return this.#listen(kind, { name, signals, topics, all });
      const ms = saved ? 0 : timeout === undefined ? undefined : toMillis(orNow(timeout), "its time", this.#warn);
      const sources = { signals, topics, all };
      this.#listen(kind, { name, ...sources, timeout: ms }, { kind, name, state: "waiting", ms, ...sources });
    };
    if (!options?.topics?.length) return this.#call(kind, name, readWait, begin);
    const promise = this.#open(kind, name, all ? readList : readWait, begin);
    this.#engine.watchReceive(name, promise);
    return promise;
  }

  #listen(kind: Kind, wait: Wait, head?: Head): void {
    const ended = (event: WaitEvent) => (event.values ? this.#toList(event) : [this.#toEntry(kind, wait, event)]);
    this.#engine.wait({ wait, head, ended });
  }

  /** Returns the valid messages as one outcome. Its append also takes the quarantined ones, to keep the order of the takes. */
  #toList({ wait: name, name: topic = "", seq = 0, values = [] }: WaitEvent): Entry[] {
    const quarantined: Entry[] = [];
    const valid = values.flatMap((value) => {
      try {
        return decodeInput(value) || "null";
      } catch (error) {
        quarantined.push(this.#quarantine("message", { name, topic }, value, error));
        return [];
      }
    });
    const head: Head = { kind: "receive", name, state: "done", topic, all: true };
    const take = values.map((_, index) => ({ topic, seq: seq + index }));
    return [...quarantined, { head, value: `[${valid.join(",")}]`, effects: { take } }];
  }

  #quarantine(type: string, origin: Omit<Head, "kind">, value: string, error: unknown): Entry {
    const source = origin.signal ?? origin.topic;
    this.host.warn(`a ${type} for "${source}" is not JSON, and is quarantined in its job's timeline; send it again`);
    return quarantine(origin, value, this.host.errorFields.mask(messageOf(error)));
  }

  /** Returns the outcome of a wait. A value that does not decode is quarantined instead, and the wait continues. */
  #toEntry(kind: Kind, wait: Wait, { type, name: source = "", seq = 0, value = "" }: WaitEvent): Entry {
    const { name } = wait;
    if (type === "timeout") return { head: { kind, name, state: kind === "sleep" ? "done" : "timeout" } };
    const origin = type === "signal" ? { signal: source } : { topic: source };
    const effects = type === "signal" ? undefined : { take: [{ topic: source, seq }] };
    try {
      return { head: { kind, name, state: "done", ...origin }, value: decodeInput(value), effects };
    } catch (error) {
      const entry = this.#quarantine(type, { name, ...origin }, value, error);
      this.#listen(kind, wait);
      return { ...entry, effects: effects ?? { discard: [source] } };
    }
  }
}
