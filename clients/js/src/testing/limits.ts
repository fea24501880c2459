// The limits in the test client's server. It stores and checks their settings, but they hold no job back.
import type { QueueState } from "../worker/queue.js";
import { checkRate } from "./rules.js";

const MAX_LIMITS = 32;

export interface LimitChange {
  tasks?: string[] | null;
  by?: string | null;
  rate?: string | null;
  values?: Record<string, LimitChange | null>;
}

interface Limit {
  settings: LimitChange;
  values: Map<string, LimitChange>;
}

function merged(settings: LimitChange | undefined, change: LimitChange): LimitChange {
  if (typeof change.rate === "string" && change.rate !== "unlimited") checkRate(change.rate);
  return Object.fromEntries(Object.entries({ ...settings, ...change }).filter(([, value]) => value !== null));
}

function changed(name: string, old: Limit | undefined, { values: changes = {}, ...change }: LimitChange): Limit {
  const settings = merged(old?.settings, change);
  if (!settings.tasks) throw new Error(`the limit "${name}" is new, so it needs its tasks`);
  const values = new Map(settings.by === old?.settings.by ? old?.values : []);
  for (const [value, own] of Object.entries(changes)) {
    if (!settings.by) throw new Error(`the limit "${name}" has no values: set "by" to the name of a label`);
    if (own) values.set(value, merged(values.get(value), own));
    else values.delete(value);
  }
  return { settings, values };
}

export class FakeLimits {
  readonly #limits = new Map<QueueState, Map<string, Limit>>();

  configure(queue: QueueState, changes: Record<string, LimitChange | null> = {}): void {
    const limits = new Map(this.#limits.get(queue));
    for (const [name, change] of Object.entries(changes)) {
      if (change) limits.set(name, changed(name, limits.get(name), change));
      else limits.delete(name);
    }
    if (limits.size > MAX_LIMITS) throw new Error(`a queue has at most ${MAX_LIMITS} limits: remove one`);
    const tasks = [...limits.values()].flatMap(({ settings }) => [...new Set(settings.tasks)]);
    const shared = tasks.find((task, index) => tasks.indexOf(task) < index);
    if (shared) throw new Error(`the task "${shared}" has another limit: a task has at most one`);
    this.#limits.set(queue, limits);
  }

  covers({ queue, task }: { queue: QueueState; task: string }): boolean {
    return [...(this.#limits.get(queue)?.values() ?? [])].some(({ settings }) => settings.tasks?.includes(task));
  }

  describe(queue: QueueState, name = "", value = ""): object {
    const limit = this.#limits.get(queue)?.get(name);
    if (!limit) return { error: { err_code: 10037, description: "limit not found" } };
    return { limits: [limit.settings], values: [limit.values.get(value) ?? {}] };
  }
}
