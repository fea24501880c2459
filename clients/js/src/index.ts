import { threads } from "./api/client.js";

export { Holdfast } from "./api/holdfast.js";
export { type LinkPath, LinkSigner } from "./api/links.js";
export { Transcript } from "./api/transcript.js";
export { HoldfastError, JobFailedError, PermanentError, ResultLostError, RetryError, StepFailedError } from "./errors.js";
export type { AnswerOutcome, Ask, AskOptions } from "./api/ask.js";
export type { EnqueuedJob, JobHandle, JobInfo } from "./api/handle.js";
export type { HoldfastOptions, Middleware } from "./api/options.js";
export type { Job } from "./api/job.js";
export type { LimitHandle, LimitInfo, LimitSettings } from "./api/limit-handle.js";
export type {
  BacklogSettings,
  BurstSettings,
  HistorySettings,
  JobFilter,
  CancelFilter,
  PurgeFilter,
  QueueCounts,
  QueueSettings,
  RedriveFilter,
  ScheduleInfo,
} from "./api/manage.js";
export type { Labels } from "./codec/labels.js";
export type { EnqueueOptions, TaskOptions } from "./codec/options.js";
export type { Duration } from "./runtime/duration.js";
export type { Queue, WorkOptions } from "./api/queue.js";
export type { RedriveOptions } from "./api/redrive.js";
export type { JobRef } from "./api/reference.js";
export type { Task } from "./api/task.js";
export type { TenantHandle, TenantInfo, TenantLimits, TenantSettings } from "./api/tenant-handle.js";
export type { OutputEvent, OutputLine } from "./api/transcript.js";
export type { RunningWorker } from "./worker/options.js";

// With jsdom, Jest resolves packages as a browser would, although it runs in Node. It gives each module this variable.
declare const jest: { requireActual(path: string): unknown } | undefined;
try {
  if (typeof jest === "object" && !threads.open) jest.requireActual("./node.js");
} catch {
  // The test has loaded a bundle for an edge runtime.
}
