// The results of jobs and batches.
import { JobFailedError } from "./errors.js";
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
}

/** The reply to RESULTS. */
export interface ResultPage {
  pending?: number;
  results?: Member[];
  next?: number;
}

export const decodeResult = (job: { seq: number; result?: string }) =>
  fromJson(fromBase64(job.result), `the result of job ${job.seq}`) ?? null;

export const toJobError = (member: Member) =>
  new JobFailedError(member.state === "dead" ? "dead" : "cancelled", { ...member, lastError: member.error });
