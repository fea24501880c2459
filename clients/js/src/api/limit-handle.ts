// The calls with which an application manages one limit of a queue.
import { checkLabels, checkName } from "../codec/labels.js";
import { checkOptions } from "../codec/options.js";
import { hasCode, HoldfastError, invalid } from "../errors.js";
import type { Manager } from "./manage.js";
import { toLimits, toNumber, type WireLimits } from "./tenant-handle.js";

/** The settings of `LimitHandle.configure`. One that is left out keeps its value, and `null` removes it. */
export interface LimitSettings {
  /** The tasks whose jobs count, or their names. A new limit needs them, and a task has at most one limit. */
  tasks?: readonly (string | { name: string })[] | undefined;
  /** The name of a label. Each of its values has its own allowance, across all tenants. */
  by?: string | null | undefined;
  /** How many jobs of one value may run at once. */
  maxRunning?: number | "unlimited" | null | undefined;
  /** How many jobs of one value may start per period, such as `"10/s"`, or `"unlimited"`. */
  rate?: string | null | undefined;
  /** How many jobs of one value may start at once under the rate. */
  burst?: number | null | undefined;
}

/** The settings and the load of a limit, or of one of its values. Where a value lacks a setting, the limit's applies. */
export interface LimitInfo {
  tasks: string[];
  by?: string | undefined;
  maxRunning?: number | "unlimited" | undefined;
  rate?: string | undefined;
  burst?: number | undefined;
  paused: boolean;
  running: number;
  /** The jobs that were set aside, because their value had no room when a worker was free. */
  waiting: number;
  /** The end of a value's hold. */
  heldUntil?: Date | undefined;
}

type WireValue = WireLimits & Partial<Pick<LimitInfo, "paused" | "running" | "waiting">> & { held_until?: string };

interface Reply {
  limits: [WireValue & Pick<LimitInfo, "tasks" | "by">];
  values: [WireValue];
}

/** Manages one limit of a queue, or one of its values. Its calls need the permissions for managing the queue. */
export class LimitHandle {
  readonly name: string;
  readonly value: string | undefined;
  readonly #manager: Manager;

  /** @internal */
  constructor(manager: Manager, name: string, given: [value?: string]) {
    this.name = checkName("limit", name);
    [this.value] = given;
    // A value that is missing by mistake must not stand for the whole limit.
    if (given.length > 0 && this.value !== "") checkLabels({ [name]: this.value! });
    this.#manager = manager;
  }

  /** Creates the limit, or changes some settings at once and keeps the others. A value takes no `tasks` and no `by`. */
  async configure(settings: LimitSettings): Promise<void> {
    const ofValue = ["maxRunning", "rate", "burst"] as const;
    checkOptions(settings, this.value === undefined ? ["tasks", "by", ...ofValue] : [...ofValue]);
    const { tasks, by, maxRunning, rate, burst } = settings;
    if (tasks !== undefined && !(Array.isArray(settings.tasks) && tasks.length > 0))
      throw invalid("tasks must be a list of one or more tasks or names");
    await this.#change({
      tasks: tasks?.map((task) => (typeof task === "string" ? task : task.name)),
      by: typeof by === "string" ? checkName("label", by) : by,
      max_running: toNumber("maxRunning", maxRunning, 1e6),
      rate,
      burst: toNumber("burst", burst, 10_000),
    });
  }

  /** Keeps its jobs from running until `resume`. Running jobs finish, and enqueues continue. */
  pause(): Promise<void> {
    return this.#change({ paused: true });
  }

  /** Ends its pause, and lifts its holds. */
  resume(): Promise<void> {
    return this.#change({ paused: false });
  }

  /** Removes the limit, or the value's own settings. The jobs stay. */
  remove(): Promise<void> {
    return this.#change(null);
  }

  /**
   * Returns its settings and its load.
   *
   * @throws {HoldfastError} With the code `rejected` if the queue has no such limit.
   */
  async info(): Promise<LimitInfo> {
    const { name, value } = this;
    const reply = await this.#manager.call<Reply>("LIST", { view: "limits", name, value }).catch((error: unknown) => {
      if (!hasCode(error, "unknown_job")) throw error;
      throw new HoldfastError(
        "rejected",
        `queue ${this.#manager.queue.name} has no limit ${name}; configure it with its tasks`,
      );
    });
    const [{ tasks, by }] = reply.limits;
    const [own] = value === undefined ? reply.limits : reply.values;
    const { paused = false, running = 0, waiting = 0, held_until: end } = own;
    return { tasks, by, ...toLimits(own), paused, running, waiting, heldUntil: end ? new Date(end) : undefined };
  }

  #change(patch: object | null): Promise<void> {
    const change = this.value === undefined ? patch : { values: { [this.value]: patch } };
    return this.#manager.change({ limits: { [this.name]: change } });
  }
}
