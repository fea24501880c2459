// The results of jobs and batches.
import { JobFailedError, ResultLostError } from "../errors.js";
import { fromJson } from "./json.js";
import { byteLength, cut, fromBase64 } from "./wire.js";

/** With a cause, it takes the place of a result or a step's value. It is not JSON, so no reader takes it for a value. */
const NOT_STORED = "not stored: ";

/** Returns what is stored in place of a value. */
export const notStored = (cause: string) => NOT_STORED + cut(cause.replace(/\s+/g, " "), 1024);

/** The server's limit for a result or a step's value. */
export const MAX_VALUE = 4 << 20;

export function tooLarge(value: string): string {
  const size = byteLength(value);
  const limit = size > MAX_VALUE ? "(the limit is 4 MiB)" : "for the server";
  return notStored(`its ${size} bytes are too large ${limit}; store it elsewhere, and return a reference`);
}

export const causeOfLoss = (stored: string) => (stored.startsWith(NOT_STORED) ? stored.slice(NOT_STORED.length) : undefined);

interface EndedJob {
  seq: number;
  result?: string;
  result_truncated?: boolean;
}

/** Returns why a job that is done has no result, if it has none. */
export const lostResult = (job: EndedJob) =>
  causeOfLoss(fromBase64(job.result)) ?? (job.result_truncated ? "its worker has truncated it" : undefined);

/** A member of a batch that has ended. */
export interface Member {
  position: number;
  seq: number;
  state: string;
  result?: string;
  result_truncated?: boolean;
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
  /**
   * The values of its finished steps, the signals, messages and answers that it has received, and the results of each map whose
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

export function decodeResult(job: EndedJob, name = job.seq ? `job ${job.seq}` : "the job"): unknown {
  const cause = lostResult(job);
  if (cause === undefined) return fromJson(fromBase64(job.result), `the result of ${name}`) ?? null;
  throw new ResultLostError(`${name} is done, but its result was not stored: ${cause}`);
}

export const toJobError = (member: Member) =>
  new JobFailedError(member.state === "dead" ? "dead" : "cancelled", {
    ...member,
    lastError: member.error,
    fields: member.error_fields,
  });
