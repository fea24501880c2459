// One call of `job.map` in a workflow.
import { orPermanent, PermanentError, StepFailedError } from "../errors.js";
import { randomUUID } from "../globals.js";
import { decodeResult, type Member, toJobError } from "../results.js";
import type { Definition } from "../task.js";
import { cut } from "../wire.js";
import type { Engine } from "./engine.js";
import type { Head, Saved } from "./history.js";
import type { Host } from "./host.js";
import type { Entry } from "./journal.js";

const MAX_ERROR = 512;
/** So many failures fit into an entry even if each byte of their errors needs an escape. */
const FAILURES_PER_ENTRY = 64;

export class MapCall {
  /** The children, if this run has read them. */
  #members: Member[] | undefined;

  constructor(
    private readonly engine: Engine,
    private readonly batches: Host["batches"],
    private readonly name: string,
    private readonly settled: boolean,
  ) {}

  begin(saved: Saved | undefined, child: Definition, items: readonly unknown[]): void {
    const { engine, name } = this;
    const { batch = randomUUID(), count = items.length } = saved ?? {};
    const head: Head = { kind: "map", name, state: "waiting", batch, count };
    if (saved?.state === "waiting") return this.#wait(head, Boolean(saved.parts?.length));
    if (count !== items.length)
      throw new Error(`it began with ${count} items and now has ${items.length}; get them in a step`);
    engine.prepare(name, async () => {
      if (count === 0) return engine.save({ head: { ...head, state: "done" } });
      if (!saved) await engine.saveAndWait({ ...head, state: "starting" });
      await this.batches.startChildren(name, child, batch, items);
      this.#wait(head, true);
    })();
  }

  /** Returns what the handler gets. Failures come from the journal, because a redrive may have changed the batch. */
  async read({ batch, count = 0, parts = [], value }: Saved): Promise<unknown[] | StepFailedError> {
    const toError = (member: Member) => new StepFailedError(this.name, toJobError(member));
    const failures = [...parts, value].flatMap((list) => (JSON.parse(list || "[]") as Member[] | null) ?? []);
    if (failures[0] && !this.settled) return toError(failures[0]);
    const members = this.#members ?? (count === 0 ? [] : (await this.batches.read(batch!)).members);
    const byPosition = new Map([...members, ...failures].map((member) => [member.position, member]));
    return Array.from({ length: count }, (_, position) => {
      const member = byPosition.get(position);
      if (!member) throw new PermanentError(`map "${this.name}": batch ${batch} has no result for item ${position}`);
      if (member.state !== "done") return { status: "rejected", reason: toError(member) };
      const value = orPermanent(() => decodeResult(member));
      return this.settled ? { status: "fulfilled", value } : value;
    });
  }

  #wait(head: Head, save: boolean): void {
    const wait = { name: this.name, batch: head.batch };
    this.engine.wait({ wait, head: save ? head : undefined, ended: () => this.#collect(head) });
  }

  async #collect(head: Head): Promise<Entry[]> {
    const { pending, members } = await this.batches.read(head.batch!);
    if (pending) {
      this.#wait(head, false);
      return [];
    }
    this.#members = members;
    const failed = members.filter(({ state }) => state !== "done");
    const kept = failed.slice(0, this.settled ? undefined : 1).map(({ position, seq, state, reason, error }) => ({
      position,
      seq,
      state,
      reason,
      error: error && cut(error, MAX_ERROR),
    }));
    const entries: Entry[] = [];
    while (kept.length > FAILURES_PER_ENTRY) {
      entries.push({ head: { ...head, state: "part" }, value: JSON.stringify(kept.splice(0, FAILURES_PER_ENTRY)) });
    }
    if (failed.length === 0) return [{ head: { ...head, state: "done" } }];
    const state = this.settled ? "done" : "failed";
    return [...entries, { head: { ...head, state, failed: failed.length }, value: JSON.stringify(kept) }];
  }
}
