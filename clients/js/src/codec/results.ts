// The results of jobs and batches.
import { JobFailedError } from "../errors.js";
import { fromJson } from "./json.js";
import { fromBase64 } from "./wire.js";

/** A member of a batch that has ended. */
export interface Member {
  position: number;
  seq: number;
  state: string;
  result?: string;
  reason?: string;
  error?: string;
  error_fields?: Record<string, unknown>;
}

/** The reply to RESULTS. */
export interface ResultPage {
  pending?: number;
  results?: Member[];
  next?: number;
}

/** The members of a batch that have ended, and whether any other is pending. */
export interface BatchResults {
  pending: boolean;
  members: Member[];
}

/** The job whose end has started a failure task. */
export interface JobFailure {
  task: string;
  seq: number;
  id?: string;
  state: "dead" | "cancelled";
  /** Such as `term`, `nak`, `ack_wait` or `expired`. */
  reason?: string;
  /** Its last error. */
  error?: string;
  /** Its handler had returned, so its work is complete. It died of its result, or of messages that it did not receive. */
  succeeded: boolean;
  /**
   * The values of its finished steps, the signals and messages that it has received, and the results of each map whose
   * children are all done, by the call's name.
   */
  steps: Record<string, unknown>;
  /** For each of its other maps, the results of the children that are done, by the position of their items. */
  children: Record<string, Record<number, unknown>>;
}

/** Reads all pages of a batch. */
export async function readBatch(readPage: (from: number) => Promise<ResultPage>): Promise<BatchResults> {
  const found: BatchResults = { pending: false, members: [] };
  for (let from: number | undefined = 0; from !== undefined;) {
    const page = await readPage(from);
    if (page.pending) found.pending = true;
    for (const member of page.results ?? []) found.members.push(member);
    from = page.next || undefined;
  }
  return found;
}

export const decodeResult = (job: { seq: number; result?: string }) =>
  fromJson(fromBase64(job.result), `the result of job ${job.seq}`) ?? null;

export const toJobError = (member: Member) =>
  new JobFailedError(member.state === "dead" ? "dead" : "cancelled", {
    ...member,
    lastError: member.error,
    fields: member.error_fields,
  });
