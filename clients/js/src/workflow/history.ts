// The entries of a journal, and the state that they add up to.
import { decodeCheckpoint, type Step } from "../codec/checkpoint.js";
import { fromJson, parse, stringify } from "../codec/json.js";
import type { JsonKind } from "../codec/kinds.js";
import { causeOfLoss, type Member } from "../codec/results.js";

const KINDS = ["step", "sleep", "signal", "receive", "any", "ask", "map"] as const;
export type Kind = (typeof KINDS)[number];

export interface Head {
  kind:
    Kind | "acted" | "escaped" | "retry" | "quarantined" | "results" | "redrive" | "forget" | "wake" | "busy" | "checkpoint";
  name?: string;
  state?: string;
  tries?: number;
  held?: number;
  /** The server's time of a step's first hold. */
  held_since?: number;
  took?: number;
  ms?: number;
  until?: number;
  /** The ID of an ask. */
  ask?: string;
  /** The kinds of JSON that the ask takes. Without them, it takes any value. */
  accepts?: JsonKind[];
  /** Describes the answer to the person who gives it. */
  shape?: string;
  /** The nesting step that has made the call. Once that is saved, no run reaches the call again. */
  in?: string;
  signal?: string;
  topic?: string;
  signals?: readonly string[];
  topics?: readonly string[];
  /** The call takes a list of the messages of its topic. */
  all?: true;
  batch?: string;
  count?: number;
  failed?: number;
  /** Lets the server save the outcome of a waiting map whose children all succeed. */
  auto_done?: boolean;
  /** Lets the job finish its round although it is replaced. */
  auto_finish?: boolean;
  names?: string[];
  error?: string;
}

/** The latest entry of a call. */
export interface Saved extends Head {
  name: string;
  /** It stays JSON, because the handler may change the values that it gets. */
  value: string;
  order: number;
  /** When the server has saved it. */
  time: number;
  /** The lists of a map's failures that did not fit into `value`. */
  parts?: string[];
  acted?: boolean;
  /** Set for a step's failure that was saved after one which a redrive has retried. */
  retryIfFatal?: boolean;
}

export const isOutcome = ({ state }: Head) => state === "done" || state === "failed" || state === "timeout";
export const isFailure = ({ state, failed }: Head) => state === "failed" || (state === "done" && Boolean(failed));

export class History {
  readonly calls = new Map<string, Saved>();
  /** The longest time that the handler was busy outside a step, and whether it was so after the last outcome. */
  busy = 0;
  busyAtEnd = false;
  /** The calls that an operator has made the job forget, so that it may take another path. */
  readonly forgotten = new Set<string>();
  /** The names of the checkpoint's sleeps, signal waits and maps, whatever entries have followed. */
  readonly checkpointWaits = new Set<string>();
  /** The nesting steps that have saved a call. They have no entry of their own during their first try. */
  readonly nests = new Set<string>();
  /** The failures with which the handler has ended since the last redrive. */
  escaped: string[] = [];
  /** The size of all `results` entries. */
  resultBytes = 0;
  /** Their values, by batch. */
  readonly #results = new Map<string | undefined, string>();
  /** How often each ask has opened again after a quarantined answer. */
  readonly #reopened = new Map<string, number>();
  #order = 0;

  constructor(checkpoint?: string) {
    this.#addCheckpoint(decodeCheckpoint(checkpoint));
  }

  /** Adds lines as the server returns them, and returns their number. */
  addLines(text: string): number {
    const lines = text.split("\n").slice(0, -1);
    for (const line of lines) {
      const [time, head = "", ...value] = line.split("\t");
      this.add(JSON.parse(head) as Head, value.join("\t"), Number(time));
    }
    return lines.length;
  }

  add(head: Head, value: string, time: number): void {
    const { kind, name = "", state, ms } = head;
    const before = this.calls.get(name);
    if (KINDS.includes(kind as Kind)) {
      if (state === "part") return this.#change(name, { parts: [...(before?.parts ?? []), value] });
      if (head.in !== undefined) this.nests.add(head.in);
      const parts = isOutcome(head) ? before?.parts : undefined;
      const until = ms === undefined ? undefined : time + ms;
      // An ask that was forgotten has a new ID, so it is announced again.
      if (kind === "ask" && state === "waiting") this.calls.delete(this.notifyStep(name));
      this.calls.delete(name); // The map stays in the journal's order.
      this.calls.set(name, { name, value, order: this.#order++, time, parts, until, ...head });
      if (isOutcome(head)) this.busyAtEnd = false;
    } else if (kind === "acted") for (const failed of head.names ?? []) this.#change(failed, { acted: true });
    else if (kind === "wake") this.#change(name, { until: head.until });
    else if (kind === "forget") this.#forget(name);
    else if (kind === "quarantined") this.#addQuarantined(before, time);
    else if (kind === "escaped") this.escaped = head.names ?? [];
    else if (kind === "retry") this.#markLaterFailures(before?.order ?? Infinity);
    else if (kind === "results") this.#addResults(head.batch, value);
    else if (kind === "redrive") this.#dropFailures();
    else if (kind === "busy") [this.busy, this.busyAtEnd] = [Math.max(this.busy, ms ?? 0), true];
    else if (kind === "checkpoint") this.#addCheckpoint((parse(value) as { steps?: Step[] }).steps ?? []);
  }

  /** Returns the name of the step that announces an ask now. */
  notifyStep(ask: string): string {
    const count = this.#reopened.get(ask);
    return count ? `${ask}:notify:${count + 1}` : `${ask}:notify`;
  }

  outcomes(): Saved[] {
    return [...this.calls.values()].filter(isOutcome);
  }

  maps(): Saved[] {
    return [...this.calls.values()].filter(({ kind }) => kind === "map");
  }

  /** Returns the children of a map, if the journal has their results. */
  members(batch: string): Member[] | undefined {
    const results = JSON.parse(this.#results.get(batch) ?? "null") as string[] | null;
    return results?.map((result, position) => ({ position, seq: 0, state: "done", result }));
  }

  /** Returns the values of the finished steps and waits. */
  values(): Record<string, unknown> {
    const done = this.outcomes().filter(({ kind, state }) => state === "done" && kind !== "map" && kind !== "sleep");
    return Object.fromEntries(done.map(({ name, value }) => [name, causeOfLoss(value) ? null : fromJson(value, name)]));
  }

  /** Lists the calls for job info. A finished job's record has `#` and a size in place of a large value. */
  list(): Step[] {
    return Array.from(this.calls.values(), ({ name, kind, state, value }) => ({
      name,
      kind: kind === "step" || kind === "sleep" || kind === "ask" || kind === "map" ? kind : "signal",
      state,
      ...(value.startsWith("#") || causeOfLoss(value)
        ? { value: undefined, omitted: true }
        : { value: fromJson(value, name) }),
    }));
  }

  #change(name: string, fields: Partial<Saved>): void {
    const saved = this.calls.get(name);
    if (saved) Object.assign(saved, fields);
  }

  /** Gives an ask that takes another answer a new step to announce that. */
  #addQuarantined(call: Saved | undefined, time: number): void {
    if (call?.kind !== "ask" || (call.until ?? Infinity) <= time) return;
    this.calls.delete(this.notifyStep(call.name));
    this.#reopened.set(call.name, (this.#reopened.get(call.name) ?? 0) + 1);
  }

  #forget(name: string): void {
    this.calls.delete(name);
    this.forgotten.add(name);
  }

  #addResults(batch: string | undefined, value: string): void {
    this.#results.set(batch, value);
    this.resultBytes += value.length;
  }

  #markLaterFailures(order: number): void {
    for (const saved of this.calls.values()) {
      if (saved.kind === "step" && isFailure(saved) && saved.order > order) saved.retryIfFatal = true;
    }
  }

  #dropFailures(): void {
    this.escaped = [];
    for (const [name, saved] of this.calls) {
      if (saved.acted || !(isFailure(saved) || saved.state === "retrying")) continue;
      if (saved.kind === "map") this.#change(name, { state: "waiting", value: "", parts: [] });
      else this.calls.delete(name);
    }
  }

  /** A task runs again only after its wait has ended, so a signal for which it was waiting is `due`. */
  #addCheckpoint(steps: Step[]): void {
    for (const { value, state = "done", ...step } of steps) {
      const head: Head = { ...step, state };
      if (state === "received") Object.assign(head, { state: "done", signal: step.name });
      if (state === "waiting" && step.kind === "signal") head.state = "due";
      if (step.kind !== "step") this.checkpointWaits.add(step.name);
      this.add(head, value === undefined ? "" : stringify(value), 0);
    }
  }
}
