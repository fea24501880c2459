// Reads a job's journal, and appends to it.
import { causeOfLoss, tooLarge } from "../codec/results.js";
import { CANCELLED, fromBase64, type Headers, LEASE_LOST, NO_HISTORY, TOO_LARGE } from "../codec/wire.js";
import { orPermanent, PermanentError } from "../errors.js";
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

/** The changes that the server commits together with an entry. */
export interface Effects {
  errors?: string[];
  take?: { topic: string; seq: number }[];
  discard?: string[];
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
  batch?: string;
  until?: number;
  timeout?: number;
  retry?: boolean;
}

export interface WaitEvent {
  wait: string;
  type: "signal" | "message" | "batch" | "timeout";
  name?: string;
  seq?: number;
  time: number;
  value?: string;
}

export const parseEvents = (answer: string) =>
  JSON.parse(answer.slice("+EVENTS ".length)) as { now: number; saved?: number; events?: WaitEvent[] };

/** Adds the page that `request` returns to a history, and returns its number of lines. */
export async function readPage(host: Host, history: History, request: string): Promise<number> {
  const answer = await host.ask(request);
  if (!answer.startsWith("+LINES")) throw host.stopped ?? new Error(`the server replied "${answer}" to ${request}`);
  return orPermanent(() => history.addLines(answer.slice("+LINES\n".length)), FOREIGN);
}

/** Replaces the value of a step that has run, so that the step can be saved. It reports whether the entry has changed. */
function dropValue(entry: Entry | undefined): boolean {
  if (entry?.head.kind !== "step" || entry.head.state !== "done" || !entry.value || causeOfLoss(entry.value)) return false;
  entry.value = tooLarge(entry.value);
  return true;
}

export class Journal {
  /** The entries for the next append. */
  readonly pending: Entry[] = [];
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
    public length: number,
    private readonly options: WorkflowOptions,
    /** Whether the job's steps and maps ask the server to let it finish although it is replaced. */
    private readonly finishesByDefault: boolean,
  ) {
    this.unreached = history.outcomes().at(-1)?.name;
    this.#replayEnd = [...history.calls.keys()].at(-1);
    this.#unreachedWaits = new Set(history.checkpointWaits);
  }

  static load(host: Host, headers: Headers, options: WorkflowOptions): Promise<Journal> {
    return Journal.#read(host, headers, options).catch((error: unknown) => {
      throw error instanceof PermanentError ? new Unreadable(error.message) : error;
    });
  }

  static async #read(host: Host, headers: Headers, options: WorkflowOptions): Promise<Journal> {
    const [count = 0, lines] = headers["Holdfast-Journal"]?.split(" ") ?? [];
    const history = orPermanent(() => new History(headers["Holdfast-Checkpoint"]), FOREIGN);
    let length = lines ? orPermanent(() => history.addLines(fromBase64(lines)), FOREIGN) : 0;
    while (length < Number(count)) {
      const added = await readPage(host, history, `+READ ${length}`);
      if (added === 0) throw new Error(`the server returned only ${length} of the journal's ${count} entries`);
      length += added;
    }
    return new Journal(host, history, length, options, !options.onReplace && "Holdfast-Unique" in headers);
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
    const lists: Record<string, unknown[]> = {};
    let lines = "";
    for (const { head, value, effects } of entries) {
      if (this.finishesByDefault && (head.kind === "step" || head.kind === "map")) head.auto_finish = true;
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
    const body = lines ? `+JOURNAL ${JSON.stringify(options)}\n${lines}${reply}` : reply;
    const keep = entries.filter(({ head }) => head.kind === "step" && head.state === "done").map(({ head }) => head.name!);
    const answer = await this.host.ask(body, suspends, "", keep);
    if (progress && !answer.startsWith("-ERR")) this.#progressed = true;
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
