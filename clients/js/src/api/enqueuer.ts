// Stores the jobs of one task, through the client's middleware.
import { checkOptions, type EnqueueOptions } from "../codec/options.js";
import { encodeHeaders, FROM_HANDLER } from "../codec/wire.js";
import { invalid, unsent } from "../errors.js";
import { tenantOfCaller } from "../runtime/caller.js";
import { type Layer, through } from "../runtime/middleware.js";
import type { Definition, Draft } from "../worker/definition.js";
import type { BatchOptions, ChildTask, StartBatch } from "../workflow/host.js";
import { EnqueuedJob } from "./handle.js";

export type AroundEnqueue = readonly Layer<Draft, EnqueuedJob>[];

export class Enqueuer implements ChildTask {
  constructor(
    readonly definition: Definition,
    private readonly layers: AroundEnqueue,
  ) {}

  submit(draft: Draft): Promise<EnqueuedJob> {
    const { layers } = this;
    return layers.length === 0 ? this.#store(draft) : through(layers, draft, () => this.#store(draft));
  }

  /** Returns a `submit` that keeps the order of its calls, however long the middleware takes for each. */
  inOrder(): (draft: Draft) => Promise<EnqueuedJob> {
    const { layers } = this;
    if (layers.length === 0) return (draft) => this.#store(draft);
    let previous: Promise<unknown> = Promise.resolve();
    return (draft) => {
      const turn = previous;
      const { "Holdfast-Parent": parent, "Holdfast-Tenant": tenant = "" } = draft.headers;
      let pass: () => void;
      previous = new Promise((resolve) => (pass = () => resolve(turn)));
      const store = async () => {
        await turn;
        pass();
        const changed = draft.headers["Holdfast-Tenant"] ?? "";
        if (parent && changed !== tenant) {
          throw invalid(`middleware has given a child the tenant "${changed}", but it must keep its parent's tenant`);
        }
        return this.#store(draft);
      };
      return through(layers, draft, store).finally(() => pass());
    };
  }

  async submitEach<Args, Result>(
    jobs: Iterable<{ args: Args; options?: EnqueueOptions | undefined }>,
  ): Promise<PromiseSettledResult<EnqueuedJob<Args, Result>>[]> {
    const drafts = await Promise.allSettled(
      Array.from(jobs, async (job) => {
        checkOptions(job, ["args", "options"]);
        return this.definition.draft(job.args, job.options);
      }),
    );
    const submit = this.inOrder();
    const stored = drafts.map((draft) =>
      draft.status === "fulfilled" ? submit(draft.value) : Promise.reject(draft.reason as Error),
    );
    return Promise.allSettled(stored as Promise<EnqueuedJob<Args, Result>>[]);
  }

  /** Checks the members of a batch that keeps their results, and returns the function that stores them. */
  async prepareBatch(items: readonly unknown[], { tenant, parent, begun, labels }: BatchOptions): Promise<StartBatch> {
    const { name, defaults } = this.definition;
    const own = defaults["Holdfast-Tenant"];
    if (own && own !== tenant && !begun) {
      const other = `${parent ? "its parent" : "the join"} has ${tenant ? `"${tenant}"` : "none"}`;
      const remedy = parent ? "enqueue the jobs of other tenants in a step" : "give the join the same";
      throw invalid(`task ${name} has the tenant "${own}", but ${other}; remove that tenant, or ${remedy}`);
    }
    const optionsOf = (item: unknown) => labels && { labels: typeof labels === "function" ? labels(item) : labels };
    const drafts = await Promise.all(items.map(async (item) => this.definition.draft(item, optionsOf(item), begun)));
    return (batch) => this.#submitBatch(batch, drafts, tenant, parent);
  }

  async #submitBatch(batch: string, drafts: Draft[], tenant: string | undefined, parent?: string): Promise<void> {
    const submit = this.inOrder();
    const stored = drafts.map((draft, position) => {
      const { headers } = draft;
      headers["Holdfast-Batch"] = batch;
      headers["Holdfast-Position"] = String(position);
      if (parent) headers["Holdfast-Parent"] = parent;
      if (tenant === undefined) delete headers["Holdfast-Tenant"];
      else headers["Holdfast-Tenant"] = tenant;
      return submit(draft);
    });
    for (const outcome of await Promise.allSettled(stored)) if (outcome.status === "rejected") throw outcome.reason;
  }

  async #store(draft: Draft): Promise<EnqueuedJob> {
    const { queue, name } = this.definition;
    if (queue.needsLayout(draft.headers)) {
      encodeHeaders(draft.headers); // Invalid headers fail before anything is sent.
      await queue.describe().catch((error: unknown) => {
        throw unsent(error, queue.name);
      });
    }
    const tenant = draft.headers["Holdfast-Tenant"];
    const isFromHandler = tenant !== undefined && tenant === tenantOfCaller();
    const headers = queue.tenantToken || isFromHandler ? { ...draft.headers } : draft.headers;
    if (isFromHandler) headers[FROM_HANDLER] = "true";
    const subject = queue.subject(name, headers);
    const guessed = queue.tenantToken === undefined;
    const receipt = await queue.producer.store(subject, encodeHeaders(headers), draft.payload, guessed);
    return new EnqueuedJob(queue, receipt);
  }
}
