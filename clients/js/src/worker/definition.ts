// A task's options and handler.
import { copyAsJson, fromJson, type Schema, validate } from "../codec/json.js";
import { type EnqueueOptions, type TaskOptions, toHeaders } from "../codec/options.js";
import { Values } from "../codec/values.js";
import { checkTaskName, type Headers, toBytes } from "../codec/wire.js";
import { invalid } from "../errors.js";
import type { FailureTask } from "../transport/requests.js";
import type { TaskDefinition } from "../workflow/host.js";
import { checkWorkflowOptions, type WorkflowOptions } from "../workflow/options.js";
import type { QueueState } from "./queue.js";
import type { JobView } from "./run.js";

const MAX_NAME = 255;
const DECLARED_HEADERS = ["Holdfast-Max-Attempts", "Holdfast-Backoff", "Holdfast-Timeout", "Holdfast-Priority"];

export type DefinitionOptions = TaskOptions &
  WorkflowOptions & {
    schema?: Schema<unknown, unknown> | undefined;
    /** A `Task` of the public API, which has a `definition`. */
    onFailure?: unknown;
    discardResult?: boolean | undefined;
  };

/** A job whose arguments are validated and encoded. */
export interface Draft {
  queue: string;
  task: string;
  args: unknown;
  headers: Headers;
  payload: string;
}

/** A task without its types. */
export class Definition implements TaskDefinition {
  readonly defaults: Headers;
  readonly schema: Schema<unknown, unknown> | undefined;
  /** Names the arguments in errors. */
  readonly what: string;
  readonly onFailure: Definition | undefined;
  readonly discardResult: boolean;
  readonly workflowOptions: WorkflowOptions;
  readonly values: Values;
  handler: ((args: unknown, job: JobView) => unknown) | undefined;
  readonly #nameSize: number;
  readonly #encodeMessage = (value: unknown, what: string) => this.values.encodeInput(value, what);

  constructor(
    readonly queue: QueueState,
    readonly name: string,
    { schema, onFailure, discardResult = false, version, children, onUnread, onReplace, ...options }: DefinitionOptions,
    readonly isWorkflow: boolean,
  ) {
    this.what = `the input of task ${checkTaskName(name)}`;
    if (schema && !schema["~standard"]) throw invalid(`the schema of task ${name} does not implement Standard Schema`);
    if (typeof discardResult !== "boolean") throw invalid("discardResult must be true or false");
    this.discardResult = discardResult;
    this.workflowOptions = checkWorkflowOptions(name, isWorkflow, { version, children, onUnread, onReplace });
    this.schema = schema;
    this.values = new Values(queue, `task ${name}`);
    this.defaults = toHeaders(options, queue.log.once);
    this.#nameSize = toBytes(name).length;
    if (onFailure === undefined) return;
    const failureTask = Reflect.get(Object(onFailure) as object, "definition") as unknown;
    if (!(failureTask instanceof Definition) || failureTask.name === name) {
      throw invalid(`onFailure of task ${name} must be another task; define it with queue.task or queue.workflow`);
    }
    this.onFailure = failureTask;
    this.onFailure.checkQueue(queue);
    this.defaults["X-Holdfast-Failure-Task"] = "true";
    const other = Object.keys(this.onFailure.defaults).find((header) => !DECLARED_HEADERS.includes(header));
    if (other)
      queue.log.once(
        `as onFailure, task ${failureTask.name} uses only maxAttempts, backoff, timeout and priority, not ${other}`,
      );
  }

  /** Returns the options that the server can give to a job of this task, as headers. */
  declaredOptions(): Headers {
    return Object.fromEntries(Object.entries(this.defaults).filter(([header]) => DECLARED_HEADERS.includes(header)));
  }

  /** Returns how the server enqueues this task as another's `onFailure`. */
  asFailureTask(): Required<FailureTask> {
    return { task: this.name, headers: this.declaredOptions() };
  }

  checkQueue(other: { name: string }): void {
    if (other.name === this.queue.name) return;
    throw invalid(`a workflow stays within one queue, but task ${this.name} is in ${this.queue.name}, not ${other.name}`);
  }

  draft(args: unknown, options?: EnqueueOptions, replayed = false): Draft | Promise<Draft> {
    // A worker may still define such a task, for the jobs that are stored.
    if (this.#nameSize > MAX_NAME)
      throw invalid(`the task name has ${this.#nameSize} bytes; shorten it to at most ${MAX_NAME}`);
    const copy = this.schema && copyAsJson(args);
    const payload = copy ? JSON.stringify(args) : this.values.encodeInput(args, this.what, replayed);
    const headers = toHeaders(options, this.queue.log.once, this.defaults, this.#encodeMessage);
    const draft = { queue: this.queue.name, task: this.name, args, headers, payload };
    // The schema checks what a worker will decode, in which a Date has become a string.
    return this.schema ? validate(this.schema, copy ?? fromJson(payload, this.what), this.what).then(() => draft) : draft;
  }
}
