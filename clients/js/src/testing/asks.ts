// The asks of one job in the test client's server.
import type { WireAsk } from "../codec/info.js";
import { fromJson } from "../codec/json.js";
import { type JsonKind, kindOf } from "../codec/kinds.js";
import { byteLength, fromBase64, TOO_LARGE } from "../codec/wire.js";
import type { Head } from "../workflow/history.js";
import type { AskChange, Wait, WaitEvent } from "../workflow/journal.js";

/** The server's limits. */
const MAX_QUESTION = 8 << 10;
const MAX_OPEN = 64;

/** The server's words for each kind of JSON. */
const KINDS: Record<JsonKind, { noun: string; example: string }> = {
  boolean: { noun: "a boolean", example: "true" },
  number: { noun: "a number", example: "42" },
  string: { noun: "a string", example: '"text"' },
  array: { noun: "an array", example: "[1,2]" },
  object: { noun: "an object", example: '{"name":"value"}' },
  null: { noun: "null", example: "null" },
};

export type FakeOutcome = "stored" | "duplicate" | "closed" | { problem: string };

interface FakeAsk {
  name: string;
  question: string;
  accepts: JsonKind[] | undefined;
  asked: number;
  until: number;
  /** An open ask may have an answer that its job has yet to save. */
  state: "open" | "closed" | "answered";
  answer?: Omit<WaitEvent, "wait"> | undefined;
}

type Parsed = [head: Head, value: string];

const opensAsk = ([{ kind, state }]: Parsed) => kind === "ask" && state === "waiting";
const takesAnswer = ({ state, answer, until }: FakeAsk, now: number) => state === "open" && !answer && until > now;

/** Returns why an ask does not take the kind of an answer. */
function checkKind({ name, accepts }: FakeAsk, base64 = ""): string | undefined {
  if (!accepts) return undefined;
  const kind = kindOf(JSON.parse(fromBase64(base64)));
  if (accepts.includes(kind)) return undefined;
  const wanted = `${accepts.map((accepted) => KINDS[accepted].noun).join(" or ")}, such as ${KINDS[accepts[0]!].example}`;
  return `the ask "${name}" takes ${wanted}, but the answer is ${KINDS[kind].noun}; answer again`;
}

export class FakeAsks {
  readonly #asks = new Map<string | undefined, FakeAsk>();

  /** Returns the answer to an append that exceeds a limit. */
  check(entries: Parsed[], changes: AskChange[]): string | undefined {
    if (entries.some((entry) => opensAsk(entry) && byteLength(entry[1]) > MAX_QUESTION))
      return `${TOO_LARGE}: a question holds 8 KiB; ask with a summary or a reference`;
    const open = new Set([...this.#asks].flatMap(([id, { state }]) => (state === "open" ? id : [])));
    for (const { id, state } of changes) {
      if (state === "open") open.add(id);
      else if (state !== "rejected") open.delete(id);
      if (open.size > MAX_OPEN) return `${TOO_LARGE}: a workflow may have ${MAX_OPEN} open asks; ask in smaller groups`;
    }
    return undefined;
  }

  apply(entries: Parsed[], changes: AskChange[], now: number): void {
    for (const [{ ask: id, name = "", ms = Infinity, accepts }, question] of entries.filter(opensAsk)) {
      this.#asks.set(id, { name, question, accepts, asked: now, until: now + ms, state: "open" });
    }
    for (const { id, state, accepts } of changes) {
      const ask = this.#asks.get(id);
      if (ask?.state !== "open") continue;
      ask.answer = undefined;
      if (state === "rejected") ask.accepts = accepts;
      else ask.state = state;
    }
  }

  /** Forgets the asks of a round, except that some have been answered. */
  restart(): void {
    for (const [id, { state }] of this.#asks) if (state !== "answered") this.#asks.delete(id);
  }

  /** Opens the awaited asks with the deadlines of their waits. Unless a step is retried, the other unanswered ones close. */
  suspendOn(waits: Wait[]): void {
    if (!waits.some(({ retry }) => retry)) {
      for (const ask of this.#asks.values()) if (ask.state === "open" && !ask.answer) ask.state = "closed";
    }
    for (const { ask: id, until = Infinity } of waits) {
      const ask = this.#asks.get(id);
      if (ask && ask.state !== "answered") Object.assign(ask, { state: "open", until });
    }
  }

  answerTo(id: string): FakeAsk["answer"] {
    return this.#asks.get(id)?.answer;
  }

  /** Stores an answer, whose name is the ID of its ask. */
  answer(event: Omit<WaitEvent, "wait">, hasEnded: boolean): FakeOutcome {
    const ask = this.#asks.get(event.name);
    if (ask?.state === "answered" || (ask?.answer && !hasEnded)) return "duplicate";
    if (!ask || hasEnded || !takesAnswer(ask, event.time)) return "closed";
    const problem = checkKind(ask, event.value);
    if (problem) return { problem };
    ask.answer = event;
    return "stored";
  }

  /** Lists those that take an answer. The virtual clock counts from `epoch`. */
  list(now: number, epoch: number): WireAsk[] {
    const toTime = (time: number) => new Date(epoch + time).toISOString();
    const open = [...this.#asks].filter(([, ask]) => takesAnswer(ask, now));
    return open.map(([id = "", { name, question, asked, until }]) => ({
      id,
      name,
      question: fromJson(question, name),
      asked: toTime(asked),
      deadline: until < Infinity ? toTime(until) : undefined,
    }));
  }
}
