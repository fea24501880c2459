// The server's descriptions of a job and of a schedule.

type Texts = "id" | "held_by" | "tenant" | "key" | "reason" | "progress" | "worker" | "due" | "started" | "ended";

export interface WireInfo extends Partial<Record<Texts | "data" | "result" | "checkpoint" | "put_off" | "quota", string>> {
  seq: number;
  queue_id?: string;
  subject: string;
  state: "blocked" | "waiting" | "delayed" | "ready" | "running" | "done" | "dead" | "cancelled";
  priority: number;
  attempts: number;
  max_attempts?: number;
  published: string;
  scheduled_at?: string;
  held_until?: string;
  labels?: Record<string, string> | undefined;
  limit?: { name: string; value?: string; bound: string; setting?: string };
  size?: number;
  dead_seq?: number;
  /** The job whose redrive has brought this one back. */
  redriven_with?: number | undefined;
  duplicate?: boolean;
  result_truncated?: boolean;
  /** It takes the place of a large result. */
  result_size?: number;
  unread?: Record<string, number>;
  asks?: WireAsk[] | undefined;
  journal?: { lines?: string; next?: number; omitted?: number };
  checkpoint_truncated?: boolean;
  errors?: { time: string; reason: string; text?: string; fields?: Record<string, unknown> }[];
}

export interface WireAsk {
  id: string;
  name: string;
  question?: unknown;
  asked: string | number;
  deadline?: string | number | undefined;
}

export interface WireSchedule {
  name?: string;
  target: string;
  tenant?: string;
  pattern: string;
  time_zone?: string;
  paused?: boolean;
  next?: string[];
}

/** Explains the causes in the `skipped_for` of a redrive. */
export const SKIP_CAUSES: Record<string, string> = {
  done: "it has the unread messages of a job that is done, which must not run again",
  duplicate: "another job has its ID or unique name",
  failure_task: "its failure task has not ended, or may have undone its steps",
  handled: "its parent has handled the failure",
  replay: "it would die of a saved failure again, so choose retryFailed, restart or replay",
  superseded: "a redrive has restarted its ancestor, which does its work again",
};
