// The output of one job in the test client's server. It keeps every line.
import { parse } from "../codec/json.js";
import { LOG_TOPIC, type OutputPage, type SentLine, type StoredLine } from "../codec/output.js";
import { fromBase64 } from "../codec/wire.js";

export interface OutputRequest {
  output_after?: number;
  output_topics?: string[];
}

export class FakeOutput {
  /** The current run has restarted the workflow. */
  restarted = false;
  /** The keys of the values that a workflow has emitted outside its steps. */
  readonly #keys = new Set<string>();
  readonly #lines: StoredLine[] = [];
  /** The first position of each open scope. That of the run has no name. */
  readonly #open = new Map<string | undefined, number>();
  #received = 0;
  #attempt = 1;
  #incomplete = false;

  beginRun(attempt: number): void {
    this.endRun(false);
    if (this.restarted) this.#keys.clear();
    this.restarted = false;
    this.#received = 0;
    this.#attempt = attempt;
  }

  endRun(succeeded: boolean): void {
    if (succeeded) this.#open.delete(undefined);
    for (const step of this.#open.keys()) this.#void(step);
  }

  /** Stores the lines of an accepted reply. After a cancel, a `void` counts only if later lines replace those before it. */
  apply(header: string | undefined, isCancelled: boolean): void {
    if (!header) return;
    const { at, lines, keep } = parse(fromBase64(header)) as { at: number; lines: SentLine[]; keep: string[] };
    if (at > this.#received) this.#add({ type: "gap" });
    for (const [index, line] of lines.entries()) {
      const isReplaced = () => lines.slice(index + 1).some(({ step, type }) => step === line.step && type !== "void");
      const isIgnored = isCancelled && line.type === "void" && !isReplaced();
      if (at + index >= this.#received && !isIgnored) this.#add(line);
    }
    this.#received = Math.max(this.#received, at + lines.length);
    for (const step of keep) this.#open.delete(step);
  }

  page({
    output_after: after = 0,
    output_topics: topics,
  }: OutputRequest): Required<Omit<OutputPage, "seq" | "queue_id" | "end">> {
    const next = this.#lines.length;
    const gap = after > next;
    const lines = this.#lines.slice(gap ? 0 : after).filter(({ topic }) => !topic || !topics || topics.includes(topic));
    return { next, gap, lines, incomplete: this.#incomplete };
  }

  #add({ once, ...line }: SentLine): void {
    if (line.type === "void") return this.#void(line.step);
    if (once && this.#keys.has(once)) return;
    const stored: StoredLine = { ...line, position: this.#lines.length + 1 };
    this.#lines.push(stored);
    if (once) this.#keys.add(once);
    else if (line.type === "gap") this.#incomplete = true;
    else if (line.topic === LOG_TOPIC) stored.attempt = this.#attempt;
    else if (!this.#open.has(line.step)) this.#open.set(line.step, stored.position);
  }

  #void(step: string | undefined): void {
    const from = this.#open.get(step);
    if (this.#open.delete(step)) this.#lines.push({ position: this.#lines.length + 1, type: "void", step, from });
  }
}
