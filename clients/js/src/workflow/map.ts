// One call of `job.map` in a workflow.
import { decodeResult, lostResult, type Member, toJobError } from "../codec/results.js";
import { cut, toBytes } from "../codec/wire.js";
import { PermanentError, ResultLostError, StepFailedError } from "../errors.js";
import { randomUUID } from "../runtime/globals.js";
import type { Engine } from "./engine.js";
import type { Head, Saved } from "./history.js";
import type { BatchOptions, Children, ChildTask } from "./host.js";
import type { Entry, Journal } from "./journal.js";
import { orUnreadable, Unreadable } from "./unreadable.js";

const MAX_ERROR = 512;
/** So many failures fit into an entry even if each byte of their errors needs an escape. */
const FAILURES_PER_ENTRY = 64;
/** The bytes that the fields of one map's failures may have in all. */
const MAX_FIELDS = 32 << 10;
/** Saved results only spare requests, so they may use no more than a small part of a journal's limits. */
const RESULTS = { bytes: 128 << 10, totalBytes: 1 << 20, journalLength: 2000 };

/** Returns the failures as the journal keeps them. */
function toSaved(failed: Member[]): Member[] {
  let free = MAX_FIELDS;
  return failed.map(({ position, seq, state, reason, error, error_fields: fields }) => {
    if (fields) free -= toBytes(JSON.stringify(fields)).length;
    return {
      position,
      seq,
      state,
      reason,
      error: error && cut(error, MAX_ERROR),
      error_fields: free >= 0 ? fields : undefined,
    };
  });
}

export class MapCall {
  /** The children, if this run has read them. */
  #members: Member[] | undefined;

  constructor(
    private readonly engine: Engine,
    private readonly journal: Journal,
    private readonly batches: Children,
    private readonly name: string,
    private readonly settled: boolean,
  ) {}

  begin(saved: Saved | undefined, child: ChildTask, items: readonly unknown[], labels: BatchOptions["labels"]): void {
    const { engine, name } = this;
    const { batch = randomUUID(), count = items.length } = saved ?? {};
    const head: Head = { kind: "map", name, state: "waiting", batch, count };
    if (saved?.state === "waiting") return this.#wait(head, Boolean(saved.parts?.length));
    if (count !== items.length)
      throw new Unreadable(`it began with ${count} items and now has ${items.length}; get them in a step`);
    engine.prepare(name, async () => {
      if (count === 0) return engine.save({ head: { ...head, state: "done" } });
      // A map that is rejected saves nothing, so that a redrive checks it again.
      const start = await this.batches.prepareChildren(name, child, items, { begun: saved !== undefined, labels });
      if (!saved) await engine.saveAndWait({ ...head, state: "starting" });
      await start(batch);
      this.#wait(head, true);
    })();
  }

  /** Returns what the handler gets. Failures come from the journal, because a redrive may have changed the batch. */
  async read({ batch, count = 0, parts = [], value }: Saved): Promise<unknown[] | StepFailedError> {
    const toError = (member: Member) => new StepFailedError(this.name, toJobError(member), member.error_fields);
    const failures = [...parts, value].flatMap((list) => (JSON.parse(list || "[]") as Member[] | null) ?? []);
    if (failures[0] && !this.settled) return toError(failures[0]);
    const known = failures.length === count ? [] : (this.#members ?? this.journal.history.members(batch!));
    const members = known ?? (await this.batches.read(batch!)).members;
    const byPosition = new Map([...members, ...failures].map((member) => [member.position, member]));
    return Array.from({ length: count }, (_, position) => {
      const member = byPosition.get(position);
      if (!member) throw new PermanentError(`map "${this.name}": batch ${batch} has no result for item ${position}`);
      if (member.state !== "done") return { status: "rejected", reason: toError(member) };
      const cause = lostResult(member);
      if (cause !== undefined) {
        const lost = new ResultLostError(
          `map "${this.name}": item ${position} is done, but its result was not stored: ${cause}`,
        );
        if (this.settled) return { status: "rejected", reason: new StepFailedError(this.name, lost) };
        throw lost;
      }
      const value = orUnreadable(() => decodeResult(member, `item ${position} of the map "${this.name}"`));
      return this.settled ? { status: "fulfilled", value } : value;
    });
  }

  #wait(head: Head, save: boolean): void {
    const wait = { name: this.name, batch: head.batch };
    this.engine.wait({ wait, head: save ? { ...head, auto_done: true } : undefined, ended: () => this.#collect(head) });
  }

  async #collect(head: Head): Promise<Entry[]> {
    const { pending, members } = await this.batches.read(head.batch!);
    if (pending) {
      this.#wait(head, false);
      return [];
    }
    this.#members = members;
    const failed = members.filter(({ state }) => state !== "done");
    if (failed.length === 0) return [...this.#resultsEntry(head, members), { head: { ...head, state: "done" } }];
    const kept = toSaved(failed.slice(0, this.settled ? undefined : 1));
    const entries: Entry[] = [];
    while (kept.length > FAILURES_PER_ENTRY) {
      entries.push({ head: { ...head, state: "part" }, value: JSON.stringify(kept.splice(0, FAILURES_PER_ENTRY)) });
    }
    const state = this.settled ? "done" : "failed";
    return [...entries, { head: { ...head, state, failed: failed.length }, value: JSON.stringify(kept) }];
  }

  /** Returns the entry that spares later runs their requests for these results, if it fits. */
  #resultsEntry({ name, batch, count }: Head, members: Member[]): Entry[] {
    const { history, length } = this.journal;
    const value = JSON.stringify(members.map(({ result = "" }) => result));
    const fits = value.length <= Math.min(RESULTS.bytes, RESULTS.totalBytes - history.resultBytes);
    const complete = members.length === count && members.every((member) => lostResult(member) === undefined);
    return fits && length < RESULTS.journalLength && complete ? [{ head: { kind: "results", name, batch }, value }] : [];
  }
}
