// Reads a job's journal, and appends to it.
import { causeOfLoss, tooLarge } from "../codec/results.js";
import { CANCELLED, fromBase64, type Headers, LEASE_LOST, NO_HISTORY, TOO_LARGE } from "../codec/wire.js";
import { orPermanent, PermanentError } from "../errors.js";
import { Lines } from "./cache.js";
import { type Head, History, isOutcome } from "./history.js";
import type { Host } from "./host.js";
import type { WorkflowOptions } from "./options.js";
import { Unreadable } from "./unreadable.js";

export const BATCH_CHANGED = "-ERR batch changed";
/** The characters of one append. An entry above the server's limit travels alone, and so fails alone. */
const APPEND_SIZE = 64 << 10;
const FOREIGN = "the job's saved steps were not written by a Holdfast library: ";
const REMEDIES: Record<string, string> = {
  [TOO_LARGE]: "too large for the server's max_payload; store large values elsewhere, and return a reference",
  [NO_HISTORY]: 'workflows need a history; add one with "holdfast queue edit --history"',
};

export interface AskChange {
  id: string;
  state: "open" | "answered" | "rejected" | "closed";
  accepts?: Head["accepts"];
}

/** The changes that the server commits together with an entry. */
export interface Effects {
  errors?: string[];
  take?: { topic: string; seq: number }[];
  discard?: string[];
  asks?: AskChange[];
  acted?: { batch?: string; failed?: number }[];
}

export interface Entry {
  head: Head;
  value?: string;
  effects?: Effects;
  /** Called when the entry is saved, or cannot be. */
  settled?: (error?: Error) => void;
}

export interface Wait {
  name: string;
  signals?: readonly string[];
  topics?: readonly string[];
  all?: true;
  ask?: string;
  batch?: string;
  until?: number;
  timeout?: number;
  retry?: boolean;
}

export interface WaitEvent {
  wait: string;
  type: "signal" | "message" | "messages" | "answer" | "batch" | "timeout";
  name?: string;
  seq?: number;
  time: number;
  value?: string;
  /** The messages of a wait for all, from `seq` on. */
  values?: string[];
}

export const parseEvents = (answer: string) =>
  JSON.parse(answer.slice("+EVENTS ".length)) as { now: number; saved?: number; events?: WaitEvent[] };

export async function requestLines(host: Host, request: string): Promise<string> {
  const answer = await host.ask(request);
  if (!answer.startsWith("+LINES")) throw host.stopped ?? new Error(`the server replied "${answer}" to ${request}`);
  return answer.slice("+LINES\n".length);
}

/** Adds a page to a history, and returns its number of lines. */
export const addPage = (history: History, page: string) => orPermanent(() => history.addLines(page), FOREIGN);

/** Returns the lines that the job had at its delivery. It reads those that are neither in `header` nor cached. */
async function readLines(host: Host, header: string | undefined, cached: Lines | undefined): Promise<Lines> {
  const [count = 0, inline] = header?.split(" ") ?? [];
  const length = Number(count);
  let lines = new Lines();
  lines.add(orPermanent(() => fromBase64(inline), FOREIGN));
  if (cached && lines.count < cached.count && cached.count <= length) {
    const page = await requestLines(host, `+READ ${cached.count - 1}`);
    const { last } = cached;
    // A line has its time, so an equal last line proves that the cached journal is the start of this one.
    if (page.startsWith(last)) {
      lines = cached;
      lines.add(page.slice(last.length));
    }
  }
  while (lines.count < length) {
    const page = await requestLines(host, `+READ ${lines.count}`);
    if (page === "") throw new Error(`the server returned only ${lines.count} of the journal's ${length} entries`);
    lines.add(page);
  }
  return lines;
}

/** Replaces the value of a step that has run, so that the step can be saved. It reports whether the entry has changed. */
function dropValue(entry: Entry | undefined): boolean {
  if (entry?.head.kind !== "step" || entry.head.state !== "done" || !entry.value || causeOfLoss(entry.value)) return false;
  entry.value = tooLarge(entry.value);
  return true;
}

export class Journal {
  length: number;
  /** The entries for the next append. */
  readonly pending: Entry[] = [];
  /** The IDs of the asks that the next append closes. */
  readonly closing: string[] = [];
  /** The nesting step of each call that was made inside one. */
  readonly outers = new Map<string | undefined, string>();
  /** The name of the newest outcome of earlier runs, until this run reaches it. */
  unreached: string | undefined;
  /** The name of the newest call of earlier runs, until this run reaches it. */
  #replayEnd: string | undefined;
  /** The waits of the job's checkpoint that this run has yet to reach. */
  readonly #unreachedWaits: Set<string>;
  #progressed = false;
  #appendSize = APPEND_SIZE;

  private constructor(
    private readonly host: Host,
    readonly history: History,
    /** What this run has read at its start. */
    readonly lines: Lines,
    private readonly options: WorkflowOptions,
    /** Whether the job's steps and maps ask the server to let it finish although it is replaced. */
    private readonly finishesByDefault: boolean,
  ) {
    const calls = [...history.calls.values()].filter((saved) => saved.in === undefined);
    this.length = lines.count;
    this.unreached = calls.findLast(isOutcome)?.name;
    this.#replayEnd = calls.at(-1)?.name;
    this.#unreachedWaits = new Set(history.checkpointWaits);
  }

  static async load(host: Host, headers: Headers, options: WorkflowOptions, cached?: Lines): Promise<Journal> {
    try {
      const history = orPermanent(() => new History(headers["Holdfast-Checkpoint"]), FOREIGN);
      const lines = await readLines(host, headers["Holdfast-Journal"], cached);
      for (const page of lines.pages) addPage(history, page);
      return new Journal(host, history, lines, options, !options.onReplace && "Holdfast-Unique" in headers);
    } catch (error) {
      throw error instanceof PermanentError ? new Unreadable(error.message) : error;
    }
  }

  /** Whether an earlier run got further than this one has. */
  get replaying(): boolean {
    return this.#replayEnd !== undefined;
  }

  /** Records that this run has begun a call. */
  reach(name: string): void {
    if (name === this.unreached) this.unreached = undefined;
    if (name === this.#replayEnd) this.#replayEnd = undefined;
    this.#unreachedWaits.delete(name);
  }

  /**
   * Whether a step that this run calls now has failed while the job ran as a plain task. That saved every step that
   * succeeded before a wait, but no failure.
   */
  hasUnsavedFailure(name: string): boolean {
    return this.#unreachedWaits.size > 0 && !this.history.calls.has(name) && !this.history.forgotten.has(name);
  }

  /** Appends the pending entries. */
  flush(): Promise<string> {
    return this.append(this.pending);
  }

  /** Removes entries from a list and appends them, the last ones together with `reply`. It returns the last answer. */
  async append(list: Entry[], reply = () => "", suspends = false): Promise<string> {
    for (let left = list.length; ;) {
      const entries = list.splice(0, Math.min(this.#countFitting(list), left));
      const last = entries.length === left;
      const answer = await this.#send(entries, last ? reply() : "", last && suspends);
      if (answer.startsWith(TOO_LARGE) && entries.length > 1) {
        this.#appendSize /= 2;
        list.unshift(...entries);
        continue;
      }
      if (answer.startsWith(TOO_LARGE) && dropValue(entries[0])) {
        list.unshift(...entries);
        continue;
      }
      if (!answer.startsWith(BATCH_CHANGED)) this.#confirm(entries, answer);
      if (last) return answer;
      left -= entries.length;
    }
  }

  #countFitting(entries: Entry[]): number {
    let size = 0;
    for (const [count, { head, value = "", effects }] of entries.entries()) {
      size += 100 + (head.name?.length ?? 0) + value.length + (effects?.errors?.[0]?.length ?? 0);
      if (count > 0 && size > this.#appendSize) return count;
    }
    return entries.length;
  }

  async #send(entries: Entry[], reply: string, suspends: boolean): Promise<string> {
    const progress = !this.#progressed && this.unreached === undefined && entries.some(({ head }) => isOutcome(head));
    const closed = this.closing.map((id) => ({ id, state: "closed" }));
    const closes = closed.length;
    const lists: Record<string, unknown[]> = closes > 0 ? { asks: closed } : {};
    let lines = "";
    for (const { head, value, effects } of entries) {
      if (this.finishesByDefault && (head.kind === "step" || head.kind === "map")) head.auto_finish = true;
      if (head.state) head.in = this.outers.get(head.name);
      lines += value ? `${JSON.stringify(head)}\t${value}\n` : `${JSON.stringify(head)}\n`;
      for (const name in effects) (lists[name] ??= []).push(...effects[name as keyof Effects]!);
    }
    const { version, children, onReplace } = this.options;
    // The server remembers the option. The default goes only with a job's first call, so a job keeps its rule.
    const cancelsChildren = children ? children === "cancel" : this.history.calls.size === 0;
    const declared = {
      version: version || undefined,
      children: cancelsChildren ? "cancel" : undefined,
      on_replace: onReplace === "finish" ? onReplace : undefined,
    };
    const options = { at: this.length, count: entries.length, progress: progress || undefined, ...lists, ...declared };
    const body = lines || closes > 0 ? `+JOURNAL ${JSON.stringify(options)}\n${lines}${reply}` : reply;
    const keep = entries.filter(({ head }) => head.kind === "step" && head.state === "done").map(({ head }) => head.name!);
    const answer = await this.host.ask(body, suspends, "", keep);
    if (answer.startsWith("-ERR")) return answer;
    this.#progressed ||= progress;
    this.closing.splice(0, closes);
    return answer;
  }

  /** Adds saved entries to the history, or throws why they were not saved. */
  #confirm(entries: Entry[], answer: string): void {
    // The server keeps the steps of a job that has ended, for its failure task.
    if (!answer.startsWith("-ERR") || answer === CANCELLED || answer === LEASE_LOST) this.length += entries.length;
    if (answer.startsWith("-ERR")) {
      const name = entries[0]?.head.name;
      const what = name === undefined ? "the workflow cannot continue" : `"${name}" cannot be saved`;
      const error = this.host.stopped ?? new PermanentError(`${what}: ${REMEDIES[answer] ?? answer.slice("-ERR ".length)}`);
      for (const entry of entries) entry.settled?.(error);
      throw error;
    }
    const time = answer.startsWith("+EVENTS") ? parseEvents(answer).saved! : Number(answer.slice("+SAVED ".length));
    for (const { head, value = "", settled } of entries) {
      this.history.add(head, value, time);
      settled?.();
    }
  }
}
