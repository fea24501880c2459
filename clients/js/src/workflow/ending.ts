// The replies that finish a job or put it off, and the log lines about them.
import { cut, encodeHeaders, UNSTARTED } from "../codec/wire.js";

/** Marks a `-NAK` that uses no attempt. */
export const HELD = "X-Holdfast-Held: true\r\n";
/** Marks the `+TERM` of a job whose work must not be undone. */
export const NO_FAILURE_JOB = "X-Holdfast-No-Failure-Job: true\r\n";
export const TRUNCATED = "Holdfast-Result-Truncated: true\r\n";
/** Every server stores a result of this size. */
export const ALWAYS_STORED = 64 << 10;
/** Makes the server reject a result above its limit, so that the worker can warn of it. */
export const CAN_TRUNCATE = "X-Holdfast-Can-Truncate: true\r\n";

/** Reverses `splitSuccess`. */
export const joinSuccess = (bare: string, result: string) => bare + (result && (bare === "+ACK" ? " " : "\n") + result);

export const describeLostResult = (stored: string) => `is done, but its result was ${stored}; its readers get an error`;

/** Splits the reply of a successful run into the reply without its result, and that result. */
export function splitSuccess(body: string): [bare: string, result: string] | undefined {
  if (body.startsWith("+ACK")) return ["+ACK", body.slice("+ACK ".length)];
  if (!body.startsWith("+DONE")) return undefined;
  const [bare = ""] = body.split("\n", 1);
  return [bare, body.slice(bare.length + 1)];
}

/** Returns the outcome that leaves a job to other code. It uses no attempt. */
export function putOff(why: string): { headers: string; body: string; unreadable: string } {
  const line = cut(why.replace(/\p{Cc}+/gu, " "), 1024).trim();
  return { headers: UNSTARTED + encodeHeaders({ "X-Holdfast-Unreadable": line }), body: "+SNOOZE 15s", unreadable: why };
}

/** Each try repeats the code before the durable call, so the server lets this delay grow up to an hour. */
export const putOffPlainTask = (why: string) => ({ ...putOff(why), body: "+SNOOZE 1h", needsWorkflow: true });

export const describeJob = (seq: number, task: string, queue: string) => `job ${seq} of task ${task} in queue ${queue}`;

export const describePutOff = (job: string, why: string) =>
  `${job} is put off, because this code cannot read it: ${why}; it continues after a rollback or a fix; ` +
  "if its data is bad, cancel it, which runs its failure task";

/** What the server has done with a job that had unread messages at its end. */
export interface Unread {
  outcome: "done" | "restarted" | "dead";
  topics: Record<string, number>;
  /** The job whose dead letter has the messages. */
  dead_job?: number | undefined;
}

export function describeUnread(job: string, unread: Unread): ["warn" | "error", string] | undefined {
  const { outcome, topics, dead_job: deadJob } = unread;
  const counts = Object.entries(topics).map(([topic, count]) => `${topic}: ${count}`);
  const messages = `unread messages (${counts.join(", ")})`;
  if (outcome === "restarted") return undefined;
  if (outcome === "dead") return ["error", `${job} is dead, because it restarted for ${messages} and received none of them`];
  if (deadJob) return ["warn", `${job} is done, and the dead letter of job ${deadJob} has its ${messages}`];
  return ["warn", `${job} has ended with ${messages}, which its record keeps`];
}
