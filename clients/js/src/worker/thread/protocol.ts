// The messages between the application's thread and the connection thread.
import type { ErrorCode } from "../../errors.js";
import type { ConnectOptions } from "../../transport/options.js";
import type { FailureTask } from "../../transport/requests.js";
import type { Request, Sizes } from "../../transport/transport.js";
import type { Unread } from "../../workflow/ending.js";

/** What a thread starts with. It would not inherit the variables that a test has set in Jest's copy of `process.env`. */
export interface ThreadData {
  options: ConnectOptions;
  env: Record<string, string | undefined>;
  /** The ID of the process that has forked this one, as node:cluster does, or else its own. */
  family: number;
}

export type StopCause = "cancelled" | "timeout" | "lost" | "unrenewed" | "shutdown";

export interface ConsumerConfig {
  queue: string;
  tenantToken: number | undefined;
  service: string | undefined;
  /** The tasks that have a handler, each with its timeout if it has one. */
  timeouts: Map<string, string | undefined>;
  /** The versions of the workflows that have one. */
  versions?: Record<string, number> | undefined;
  /** The `onFailure` of the tasks that have one. */
  failureTasks: Map<string, FailureTask>;
  /** Has each task, with the headers that the server fills in for jobs that do not come from a library. */
  taskOptions: Map<string, Record<string, string>>;
  concurrency: number;
  grace: number;
  name: string | undefined;
  healthListen: string | undefined;
  keepHealthPort: boolean;
  exitOnHang: boolean;
  earlierSubprocesses: number[];
  /** The worker's number in this process. */
  worker: number;
  /** The memory of its `Exchange`, and the cells of the `LoopReporter`. */
  exchange: SharedArrayBuffer;
  loop: Float64Array;
}

/** The last replies of some runs. */
export interface Outcomes {
  leases: number[];
  headers: string[];
  bodies: string[];
}

export type ConsumerEvent =
  /** `fields` has the subject, ack subject, headers and payload of each job. Their leases have consecutive numbers. */
  | { op: "jobs"; firstLease: number; fields: string[]; tenantToken: number; startBy: number }
  | { op: "stop"; lease: number; cause: StopCause }
  | { op: "pulse" }
  | {
      op: "declared";
      maxAttempts: number | undefined;
      hasHistory: boolean | undefined;
      queueCreated?: string | undefined;
      newConsumer?: boolean | undefined;
      maxPayload?: number | undefined;
    }
  | { op: "unread"; subject: string; ack: string; unread: Unread }
  /** The shutdown has begun; it has taken long enough to be logged. */
  | { op: "stopping" }
  | { op: "draining" }
  | { op: "problem"; message: string };

export type Ask = { op: "ask"; worker: number; lease: number; headers: string; body: string; suspends: boolean };

/** A message that the thread answers. */
export type Call =
  | { op: "request"; request: Request }
  | { op: "work"; config: ConsumerConfig }
  | Ask
  | { op: "problem"; workers: number[] }
  | { op: "close" };

/** A message without an answer. */
export type Notice =
  | { op: "finish"; worker: number; outcomes: Outcomes }
  | { op: "progress"; worker: number; lease: number; header: string }
  | { op: "explain"; worker: number; lease: number; text: string }
  | { op: "stalled"; worker: number; problem: string | undefined }
  | { op: "resize"; worker: number; concurrency: number }
  | { op: "versions"; worker: number; versions: ConsumerConfig["versions"] }
  | { op: "late"; worker: number; ack: string; body: string }
  | { op: "collect" | "stop" | "abort"; worker: number };

export type ToThread = Notice | { op: "call"; id: number; call: Call };

export type FromThread =
  | { op: "return"; id: number; value: unknown }
  | { op: "sizes"; sizes: Sizes }
  | { op: "throw"; id: number; code: ErrorCode | undefined; message: string }
  | { op: "event"; worker: number; event: ConsumerEvent };

/** What a worker needs from the thread. */
export interface WorkerThread {
  /** Runs a consumer until it has shut down. */
  work(config: ConsumerConfig, listener: (event: ConsumerEvent) => void): Promise<void>;
  ask(ask: Ask): Promise<string>;
  post(notice: Notice): void;
}
