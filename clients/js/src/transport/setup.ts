// Remembers what a client has set up in a queue, so that its worker can warn when that is gone.

const MAX_SCHEDULES = 1000;
const MAX_LISTED = 20;

interface Request {
  name?: string;
  action?: string;
  consumer?: Record<string, unknown>;
  history?: Record<string, unknown>;
  paused?: boolean;
  tenants?: object;
  limits?: object;
  tenant_max_jobs?: number | null;
}

/** What a worker has learned from a declaration. */
export interface Declaration {
  queueCreated?: string | undefined;
  newConsumer?: boolean | undefined;
}

const toOptionName = (key: string) =>
  key
    .replace("holdfast.", "")
    .replace("max_ack_pending", "max_running")
    .replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());

export class Setup {
  readonly #ofQueue = new Set<string>();
  readonly #ofConsumer = new Set<string>();

  /** Records a request that has succeeded. */
  record(verb: string, { name, action, consumer, history, paused, tenants, tenant_max_jobs, limits }: Request): void {
    if (verb === "SCHEDULE") {
      if (action === "delete") this.#ofQueue.delete(`the schedule ${name}`);
      else if (this.#ofQueue.size < MAX_SCHEDULES) this.#ofQueue.add(`the schedule ${name}`);
    }
    if (verb !== "CONFIGURE") return;
    for (const [key, value] of Object.entries(consumer ?? {})) {
      if (value !== undefined) this.#ofConsumer[value === null ? "delete" : "add"](`the setting ${toOptionName(key)}`);
    }
    if (tenants ?? tenant_max_jobs) this.#ofQueue.add("the settings of tenants");
    for (const [limit, change] of Object.entries(limits ?? {}))
      this.#ofQueue[change ? "add" : "delete"](`the limit ${limit}`);
    if (paused !== undefined) this.#ofConsumer[paused ? "add" : "delete"]("the pause");
    if (Object.values(history ?? {}).some(Boolean)) this.#ofQueue.add("the setting history");
  }

  /**
   * Returns a function for the declarations of one worker, which warns if something is gone. It sets nothing up again,
   * because a schedule would keep a restore from replacing the empty queue.
   */
  watch(warn: (text: string) => void): (current: Declaration) => void {
    let first: string | undefined;
    let previous: Declaration | undefined;
    return (current) => {
      const { queueCreated, newConsumer } = current;
      first ??= queueCreated; // That queue may be restored.
      const isNewQueue = queueCreated !== first && queueCreated !== previous?.queueCreated;
      const lost = [...this.#ofConsumer, ...(isNewQueue ? this.#ofQueue : [])];
      if (previous && (isNewQueue || newConsumer) && lost.length > 0) {
        const cause = `the ${isNewQueue ? "queue" : "consumer"} was deleted and declared again`;
        const listed = lost.slice(0, MAX_LISTED).join(", ") + (lost.length > MAX_LISTED ? ", ..." : "");
        const remedy = 'restart the process, or run "holdfast queue restore --replace-empty"';
        warn(`${cause}, so what this process had set up is gone: ${listed}; ${remedy}`);
      }
      previous = current;
    };
  }
}
