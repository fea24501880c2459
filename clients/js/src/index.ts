export { Holdfast } from "./holdfast.js";
export { HoldfastError, JobFailedError, PermanentError, RetryError, StepFailedError } from "./errors.js";
export type { EnqueuedJob, JobHandle, JobInfo } from "./handle.js";
export type { HoldfastOptions, Middleware } from "./holdfast.js";
export type { Job } from "./job.js";
export type { Duration, EnqueueOptions, TaskOptions } from "./options.js";
export type { Queue } from "./queue.js";
export type { Task } from "./task.js";
export type { WorkOptions } from "./worker.js";
