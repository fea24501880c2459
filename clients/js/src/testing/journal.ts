// The journal, signals, asks and mailbox of one job in the test client's server.
import { parse, stringify } from "../codec/json.js";
import { toBase64, toBytes, TOO_LARGE } from "../codec/wire.js";
import type { Head } from "../workflow/history.js";
import type { Effects, Wait, WaitEvent } from "../workflow/journal.js";
import { FakeAsks, type FakeOutcome } from "./asks.js";
import { isName, MAX_LIST_BYTES } from "./rules.js";

/** The server's limits, so that a test finds a workflow that exceeds them. */
const MAX_ENTRIES = 10_000;
const MAX_BYTES = 32 << 20;
const MAX_UNREAD = 1000;
const MAX_SIGNALS = 5000;
const MAX_VALUE = 4 << 20;
const MAX_SIGNAL_BYTES = MAX_VALUE + (256 << 10);
const MAX_MAILBOX_BYTES = 17 << 20;
const MAX_EARLIER_TOPICS = 64;
const MAX_LISTED = 500;

/** A signal or message. Its value is in base64. */
type Input = Required<Omit<WaitEvent, "wait" | "values">>;

const sizeOf = (base64: string) => Math.floor(((base64.endsWith("=") ? base64.indexOf("=") : base64.length) * 3) / 4);
const totalSize = (inputs: { value?: string }[]) => inputs.reduce((sum, { value = "" }) => sum + sizeOf(value), 0);

function parseEntry(entry: string): [Head, string] {
  const [head = "", ...value] = entry.split("\t");
  return [JSON.parse(head) as Head, value.join("\t")];
}

const byArrival = (a: WaitEvent, b: WaitEvent) => a.time - b.time || (a.seq ?? Infinity) - (b.seq ?? Infinity) || 0;

/** Returns the event of a wait for all messages, and adds those to `taken`. */
function listEvent({ name: wait, until = Infinity }: Wait, messages: Input[], taken: Set<Input>): WaitEvent {
  const values: string[] = [];
  let size = 0;
  const last = messages.find((message) => {
    size += sizeOf(message.value);
    if (size <= MAX_LIST_BYTES || values.length === 0) {
      values.push(message.value);
      taken.add(message);
    }
    return size >= MAX_LIST_BYTES || values.length === MAX_LISTED;
  });
  const { name, seq } = messages[0]!;
  return { wait, type: "messages", name, seq, time: Math.min(until, last?.time ?? until), values };
}

/** Whether a replacement takes only the unique name of a job. */
export const finishes = (job: { alwaysFinishes?: boolean; journal: FakeJournal }) =>
  job.alwaysFinishes ?? job.journal.hasBegun;

export class FakeJournal {
  lines: string[] = [];
  /** The job has restarted for unread messages, and has taken none since. */
  ignoresMessages = false;
  /** The job has saved work in this round, which it finishes although it is replaced. */
  hasBegun = false;
  /** An enqueue has carried a message to the job. */
  isDigest = false;
  readonly asks = new FakeAsks();
  #bytes = 0;
  #inputs: Input[] = [];
  #arrivals = 0;
  readonly #messageIds = new Set<string | undefined>();

  /** Appends entries, or returns the error. */
  append(entries: string[], now: number, { take = [], discard = [], asks = [] }: Effects = {}): string | undefined {
    const sizes = entries.map((entry) => toBytes(entry).length);
    const bytes = sizes.reduce((sum, size) => sum + size, this.#bytes);
    if (entries.some((entry) => toBytes(entry.slice(entry.indexOf("\t") + 1)).length > MAX_VALUE)) {
      return `${TOO_LARGE}: a value holds 4 MiB; store large values elsewhere, and return a reference`;
    }
    if (bytes > MAX_BYTES || this.lines.length + entries.length > MAX_ENTRIES) {
      return `${TOO_LARGE}: a journal holds 32 MiB and 10,000 entries; call restart in long loops`;
    }
    const parsed = entries.map(parseEntry);
    const problem = this.asks.check(parsed, asks);
    if (problem) return problem;
    this.asks.apply(parsed, asks, now);
    this.#bytes = bytes;
    if (take.length > 0) this.ignoresMessages = false;
    this.lines.push(...entries.map((entry) => `${now}\t${entry}\n`));
    this.#inputs = this.#inputs.filter(({ type, name }) => type !== "signal" || !discard.includes(name));
    for (const { topic } of take) {
      const oldest = this.#inputs.findIndex(({ type, name }) => type === "message" && name === topic);
      this.#inputs.splice(oldest, 1);
    }
    for (const [{ kind, state, topic, all, auto_finish: marked }, value] of parsed) {
      if (marked && state !== "retrying") this.hasBegun = true;
      if (kind !== "forget" || topic === undefined) continue;
      const messages = all ? (parse(value) as unknown[]).map((message) => stringify(message)) : [value];
      for (const message of messages.reverse()) this.#returnMessage(topic, message, now);
    }
    return undefined;
  }

  /** Makes a message the oldest of its topic. */
  #returnMessage(topic: string, json: string, now: number): void {
    const time = this.#messages().find(({ name }) => name === topic)?.time ?? now;
    this.#inputs.unshift({ type: "message", name: topic, seq: ++this.#arrivals, time, value: toBase64(json) });
  }

  restart(signals: string[], now: number): void {
    const topics = this.#topics().slice(-MAX_EARLIER_TOPICS);
    this.asks.restart();
    [this.lines, this.#bytes, this.ignoresMessages, this.hasBegun] = [[], 0, false, false];
    this.append([JSON.stringify({ kind: "restart", topics: topics[0] && topics })], now, { discard: signals });
  }

  #heads(): Head[] {
    return this.lines.map((line) => JSON.parse(line.split("\t")[1]!) as Head);
  }

  /** Returns the topics that the job has waited for. */
  #topics(): string[] {
    return [...new Set(this.#heads().flatMap(({ topics = [] }) => topics))];
  }

  /** Forgets the last call if it has timed out and would now get a message, and reports whether that is so. */
  withdrawTimeout(now: number): boolean {
    const calls = this.#heads().filter(({ kind, state }) => state ?? kind === "forget");
    const last = calls.at(-1);
    if (last?.state !== "timeout" || this.lines.length + 3 > MAX_ENTRIES) return false;
    const { topics = [], signals = [] } =
      calls.findLast(({ name, state }) => name === last.name && state === "waiting") ?? {};
    const hasMessage = this.#messages().some(({ name }) => topics.includes(name));
    if (!hasMessage || signals.some((name) => this.#signal(name))) return false;
    return this.append([JSON.stringify({ kind: "forget", name: last.name })], now) === undefined;
  }

  /** Returns a new journal with the unread messages of the topics that the job has waited for. */
  passOnMessages(): FakeJournal {
    const topics = this.#topics();
    const journal = new FakeJournal();
    journal.#inputs = this.#messages().filter(({ name }) => topics.includes(name));
    journal.#arrivals = this.#arrivals;
    return journal;
  }

  #signal(name: string | undefined): Input | undefined {
    return this.#inputs.find((input) => input.type === "signal" && input.name === name);
  }

  hasHadMessage(id: string | undefined): boolean {
    return this.#messageIds.has(id);
  }

  /** Stores a signal or message. */
  send(
    { name, topic, message_id: id, value = "" }: Partial<Record<"name" | "topic" | "message_id" | "value", string>>,
    time: number,
  ): { duplicate?: boolean; refused?: string } {
    const word = topic ?? name ?? "";
    if (!isName(word) || /[\s\p{Cc}]/u.test(word))
      return { refused: `invalid name "${word}": use 1 to 255 bytes without spaces` };
    if (topic ? this.#messageIds.has(id) : this.#signal(name)) return { duplicate: true };
    const type = topic ? "message" : "signal";
    const stored = this.#inputs.filter((input) => input.type === type);
    const [maxCount, maxBytes] = topic ? [MAX_UNREAD, MAX_MAILBOX_BYTES] : [MAX_SIGNALS, MAX_SIGNAL_BYTES];
    if (sizeOf(value) > MAX_VALUE || stored.length >= maxCount || totalSize(stored) + sizeOf(value) > maxBytes) {
      const limits = topic
        ? "a mailbox holds 1,000 unread messages of 4 MiB, and 17 MiB in all"
        : "a job holds 5,000 signals of 4 MiB, and 4.25 MiB in all";
      return { refused: `${limits}; send fewer or smaller ones` };
    }
    if (id) this.#messageIds.add(id);
    this.#inputs.push({ type, name: word, seq: ++this.#arrivals, time, value });
    return {};
  }

  /** Stores the answer to an ask. */
  answer(id: string, value: string, time: number, hasEnded: boolean): FakeOutcome {
    if (sizeOf(value) > MAX_VALUE) return { problem: "an answer holds 4 MiB; send a reference" };
    return this.asks.answer({ type: "answer", name: id, seq: ++this.#arrivals, time, value }, hasEnded);
  }

  unread(): Record<string, number> | undefined {
    const counts = new Map<string, number>();
    for (const { name } of this.#messages()) counts.set(name, (counts.get(name) ?? 0) + 1);
    return counts.size > 0 ? Object.fromEntries(counts) : undefined;
  }

  /** Returns each wait's earliest event, oldest first. The time of a timeout may be in the future. */
  events(waits: Wait[], batchEnd: (batch: string) => number): WaitEvent[] {
    const taken = new Set<Input>();
    const first = (open: Wait): WaitEvent => {
      const { name: wait, signals, topics, all, ask, batch, until = Infinity } = open;
      const listed = all ? this.#messages().filter((it) => it.name === topics![0] && !taken.has(it)) : [];
      if (listed.length > 0) return listEvent(open, listed, taken);
      if (ask) return { wait, type: "timeout", time: until, ...this.asks.answerTo(ask) };
      if (batch) return { wait, type: "batch", time: batchEnd(batch) };
      const input = this.#inputs.find(
        (it) => (it.type === "signal" ? signals : topics)?.includes(it.name) && !taken.has(it),
      );
      if (!input || input.time > until) return { wait, type: "timeout", time: until };
      if (input.type === "message") taken.add(input);
      return { wait, ...input };
    };
    return waits.map(first).sort(byArrival);
  }

  #messages(): Input[] {
    return this.#inputs.filter(({ type }) => type === "message");
  }
}
