// The batches of one run: the children of its maps, and the jobs that it joins.
import { decodeResult, readBatch, toJobError } from "../codec/results.js";
import { HoldfastError, invalid, orPermanent, PermanentError } from "../errors.js";
import { ParentLost } from "../transport/requests.js";
import type { BatchOptions, Children, ChildTask, StartBatch, TaskDefinition } from "../workflow/host.js";
import type { Run } from "./run.js";

export class Batches implements Children {
  /** The errors of failed members, which make the job a dead letter if the handler lets them pass. */
  readonly failures = new Set<unknown>();

  constructor(private readonly run: Run) {}

  async prepareChildren(
    name: string,
    child: ChildTask,
    items: readonly unknown[],
    options: Pick<BatchOptions, "begun" | "labels">,
  ): Promise<StartBatch> {
    const { job, delivery } = this.run;
    const { key, tenant } = job;
    const fail = (error: unknown) => this.#failMap(name, error);
    if (key !== undefined && key === child.definition.defaults["Holdfast-Key"]) {
      fail(invalid(`its children have their parent's key "${key}", and would wait for it for ever; give them another key`));
    }
    const start = await child.prepareBatch(items, { tenant, parent: delivery.ack, ...options }).catch(fail);
    return (batch) => start(batch).catch(fail);
  }

  #failMap(name: string, error: unknown): never {
    if (!(error instanceof HoldfastError)) throw error;
    if (error instanceof ParentLost) {
      this.run.stop("lost");
      this.run.check();
    }
    throw error.code === "invalid" ? new PermanentError(`map "${name}": ${error.message}`) : error;
  }

  read(batch: string) {
    const { queue, job } = this.run;
    return readBatch((from) => queue.call("RESULTS", { batch, tenant: job.tenant, from }));
  }

  /** Returns the results of a batch, or nothing while it has pending members. It throws the first failure. */
  async #readResults(batch: string): Promise<unknown[] | undefined> {
    const { pending, members } = await this.read(batch);
    if (pending) return undefined;
    return members.map((member, position) => {
      if (member.position !== position) throw invalid(`batch ${batch} has no result for item ${position}`);
      if (member.state === "done") return orPermanent(() => decodeResult(member));
      const error = toJobError(member);
      this.failures.add(error);
      throw error;
    });
  }

  async joined(member: TaskDefinition): Promise<unknown[]> {
    orPermanent(() => member.checkQueue(this.run.queue));
    const { "Holdfast-After": batch, "Holdfast-Empty": empty } = this.run.headers;
    if (!batch || batch.includes(",")) throw new PermanentError("job.results needs a job that is the join of a fanOut");
    return empty === batch ? [] : ((await this.#readResults(batch)) ?? this.run.awaitJoin(batch));
  }
}
