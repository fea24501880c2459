// One run of a handler, from its delivery to its outcome. Workers and the test client share it.
import { type QueueState, through } from "./client.js";
import { describe, type ErrorCode, HoldfastError, messageOf, PermanentError, RetryError } from "./errors.js";
import { Job } from "./job.js";
import { fromJson, toJson, UndeclaredKeys, validate } from "./json.js";
import { toSpan } from "./options.js";
import { Steps } from "./steps.js";
import type { Definition } from "./task.js";
import type { StopCause } from "./thread/protocol.js";
import { decodeHeaders, type Headers, RETURN } from "./wire.js";

export interface Delivery {
  /** Identifies the lease to `Leases`. */
  lease: number;
  ack: string;
  headers: string;
  payload: string;
}

/** Sends the replies of running jobs. */
export interface Leases {
  /** Sends a reply until the server answers it. */
  ask(lease: number, headers: string, body: string): Promise<string>;
  /** Adds this header to the lease's next replies. */
  progress(lease: number, header: string): void;
}

/** The last reply of a run. Its body is empty if the job is suspended. */
export interface Outcome {
  headers: string;
  body: string;
  failure?: { error: unknown };
  /** The arguments have keys that only a newer version of the task may know. */
  undeclared?: string;
}

const STOPS: Record<StopCause, [ErrorCode, string]> = {
  cancelled: ["cancelled", "the job was cancelled"],
  timeout: ["timeout", "the job exceeded its timeout"],
  lost: ["lease_lost", "the job's lease is lost, so it may be running elsewhere"],
  unrenewed: ["lease_lost", "the job's lease could not be renewed"],
  shutdown: ["closed", "the worker is shutting down"],
};

export class Run {
  readonly job = new Job(this);
  readonly queue: QueueState;
  readonly task: string;
  args: unknown;
  /** The error that unwinds the handler, once the job is suspended. */
  suspension: Error | undefined;
  /** Errors that make the job a dead letter if the handler lets them pass. */
  permanent: Set<unknown> | undefined;
  #stopped: { cause: StopCause; error: HoldfastError } | undefined;
  /** A step was refused after the stop, so the job is incomplete even if the handler returns. */
  #interrupted = false;
  // Most handlers use none of these, so they are created on demand.
  #headers: Headers | undefined;
  #controller: AbortController | undefined;
  #steps: Steps | undefined;

  constructor(
    private readonly definition: Definition,
    readonly delivery: Delivery,
    readonly leases: Leases,
  ) {
    this.queue = definition.queue;
    this.task = definition.name;
  }

  get headers(): Headers {
    return (this.#headers ??= decodeHeaders(this.delivery.headers));
  }

  get steps(): Steps {
    return (this.#steps ??= new Steps(this));
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#stopped) this.#controller.abort(this.#stopped.error);
    return this.#controller.signal;
  }

  /** Tells the handler to stop. The first cause wins. */
  stop(cause: StopCause): void {
    this.#stopped ??= { cause, error: new HoldfastError(...STOPS[cause]) };
    this.#controller?.abort(this.#stopped.error);
  }

  /** Throws if the job is suspended or was told to stop. */
  check(): void {
    if (this.suspension) throw this.suspension;
    if (!this.#stopped) return;
    this.#interrupted = true;
    throw this.#stopped.error;
  }

  /** Runs the handler. It never rejects. */
  async execute(): Promise<Outcome> {
    const { schema, what, handler } = this.definition;
    let value: unknown;
    let failure: Outcome["failure"];
    try {
      this.args = fromJson(this.delivery.payload, what);
      if (schema) this.args = await validate(schema, this.args, what);
    } catch (error) {
      const invalid = error instanceof HoldfastError && error.code === "invalid";
      const outcome = this.#fail(invalid ? new PermanentError(error.message) : error);
      return error instanceof UndeclaredKeys ? { ...outcome, undeclared: error.message } : outcome;
    }
    try {
      const layers = this.queue.client.aroundRun;
      const { args, job } = this;
      value = await (layers.length === 0 ? handler!(args, job) : through(layers, job, () => handler!(args, job)));
    } catch (error) {
      failure = { error };
    }
    if (this.#steps) await this.#steps.settled();
    if (this.suspension) return { headers: "", body: "" };
    if (failure || this.#interrupted) return this.#fail(failure ? failure.error : this.#stopped?.error);
    try {
      const result = toJson(value ?? undefined, "the handler succeeded, but its result");
      return { headers: "", body: result === "" ? "+ACK" : `+ACK ${result}` };
    } catch (error) {
      return this.#fail(new PermanentError(messageOf(error)));
    }
  }

  #fail(error: unknown): Outcome {
    const stopped = this.#stopped;
    if (stopped?.cause === "shutdown") return { headers: "", body: RETURN };
    // After an outage of the cluster the lease is still valid, and the job has not failed.
    if (stopped?.cause === "unrenewed") return { headers: "", body: RETURN, failure: { error: stopped.error } };
    if (stopped?.cause === "cancelled") return { headers: "", body: `-NAK ${stopped.error.message}` };
    if (stopped && error !== stopped.error) {
      error = new HoldfastError(stopped.error.code, stopped.error.message, { cause: error });
    }
    let headers = "";
    try {
      if (error instanceof RetryError)
        headers = `Holdfast-Retry-After: ${toSpan(error.after, "RetryError.after", this.queue.log.once)}\r\n`;
    } catch (badDelay) {
      error = new HoldfastError("invalid", messageOf(badDelay), { cause: error });
    }
    const verb = error instanceof PermanentError || this.permanent?.has(error) ? "+TERM" : "-NAK";
    return { headers, body: `${verb} ${describe(error).slice(0, 8192)}`, failure: { error } };
  }
}
