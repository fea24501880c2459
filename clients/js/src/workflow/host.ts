// Everything that the workflow engine needs from outside.
import type { ItemLabels } from "../codec/labels.js";
import type { BatchResults } from "../codec/results.js";
import type { Values } from "../codec/values.js";
import type { Headers } from "../codec/wire.js";
import type { RetryError } from "../errors.js";
import { performance, setImmediate, timers } from "../runtime/globals.js";
import type { ErrorFields } from "./fields.js";
import type { WorkflowOptions } from "./options.js";

export interface Clock {
  now(): number;
  /** Starts a timer, and returns the function that cancels it. The test client counts the time that passes `besideStep`. */
  after(millis: number, callback: () => void, besideStep?: boolean): () => void;
  /** Resolves when all promise callbacks have run. */
  turn(): Promise<void>;
}

const { setTimeout, clearTimeout } = timers;

export const systemClock: Clock = {
  now: performance.now.bind(performance),
  after(millis, callback) {
    const timer = setTimeout(callback, Math.ceil(millis));
    return () => clearTimeout(timer);
  },
  turn: () => new Promise((resolve) => setImmediate(resolve)),
};

/** The task of a workflow, or of its children. */
export interface TaskDefinition {
  readonly queue: { readonly name: string };
  readonly defaults: Headers;
  readonly workflowOptions: WorkflowOptions;
  readonly values: Values;
  /** Throws unless the task is in this queue. */
  checkQueue(queue: { name: string }): void;
  /** Validates and encodes arguments. */
  draft(args: unknown): { payload: string } | Promise<{ payload: string }>;
}

export interface BatchOptions {
  tenant: string | undefined;
  labels?: ItemLabels<unknown> | undefined;
  /** The ack subject of the job whose map this is. */
  parent?: string;
  /** The map is saved already, perhaps by an earlier release, whose rules it then keeps. */
  begun?: boolean;
}

export type StartBatch = (batch: string) => Promise<void>;

/** The task that a map runs for each item. */
export interface ChildTask {
  readonly definition: TaskDefinition;
  prepareBatch(items: readonly unknown[], options: BatchOptions): Promise<StartBatch>;
}

/** Starts the children of maps, and reads their results. */
export interface Children {
  prepareChildren(
    name: string,
    child: ChildTask,
    items: readonly unknown[],
    options: Pick<BatchOptions, "begun" | "labels">,
  ): Promise<StartBatch>;
  read(batch: string): Promise<BatchResults>;
}

/** One run of a job, on a worker or in the test client. */
export interface Host {
  readonly seq: number;
  readonly clock: Clock;
  readonly batches: Children;
  readonly errorFields: ErrorFields;
  /** Why the handler must stop, if it must. */
  readonly stopped: Error | undefined;
  /** Aborted with `stopped`. */
  readonly signal: AbortSignal;
  /** The worker is shutting down, and lets running steps finish. */
  readonly draining: boolean;
  /**
   * Sends a reply, and returns its answer. After a cancel or a lost lease, `stopped` is set.
   * With `keep`, which names the steps that it saves as done, the reply carries the run's output.
   */
  ask(body: string, suspends?: boolean, headers?: string, keep?: readonly string[]): Promise<string>;
  /** Stores the hold that an error asks for. It never rejects. */
  hold(error: RetryError): Promise<void>;
  /** Makes the job ready that this run has suspended. */
  wake(busy: number): void;
  reportTry(text: string, error: unknown): void;
  /** Logs a warning once per task, or once per task and `kind`. */
  warn(message: string, kind?: string): void;
}
