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

/** Reads all pages of a batch. */
export async function readBatch(readPage: (from: number) => Promise<ResultPage>) {
  const found = { pending: false, members: [] as Member[] };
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
