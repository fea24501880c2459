import { platform } from "./client.js";

export { Holdfast } from "./holdfast.js";
export { HoldfastError, JobFailedError, PermanentError, RetryError, StepFailedError } from "./errors.js";
export type { EnqueuedJob, JobHandle, JobInfo } from "./handle.js";
export type { HoldfastOptions, Middleware } from "./holdfast.js";
export type { Job } from "./job.js";
export type { JobFilter, QueueCounts, QueueSettings, ScheduleInfo } from "./manage.js";
export type { Duration, EnqueueOptions, TaskOptions } from "./options.js";
export type { Queue } from "./queue.js";
export type { Task } from "./task.js";
export type { RunningWorker, WorkOptions } from "./worker.js";

// With jsdom, Jest resolves packages as a browser would, although it runs in Node. It gives each module this variable.
declare const jest: { requireActual(path: string): unknown } | undefined;
try {
  if (typeof jest === "object" && !platform.thread) jest.requireActual("./node.js");
} catch {
  // The test has loaded a bundle for an edge runtime.
}
