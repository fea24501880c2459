// Redrives one dead job. The server takes the sequence of a dead letter, so this finds the job's letter first.
import { SKIP_CAUSES, type WireInfo } from "../codec/info.js";
import { HoldfastError, invalid } from "../errors.js";
import type { RemoteQueue } from "../transport/queue.js";
import { RedriveRunning, Retry } from "../transport/requests.js";

export interface RedriveReply {
  redriven: number;
  skipped: number;
  skipped_for?: Record<string, number>;
  warnings?: { text: string }[];
}

export interface RedriveOptions {
  /**
   * Tries the step that a workflow died of again, even if other calls began after its failure. Of a map, only the dead
   * children run again. Do not set it if those calls have undone earlier work.
   */
  retryFailed?: boolean | undefined;
  /** Runs every step again instead. */
  restart?: boolean | undefined;
  /** Keeps that failure, for code that now catches it. Without one of these options, such a job is not redriven. */
  replay?: boolean | undefined;
  /** Whether the dead children and dependencies that a job needs come back too. The default is true. */
  relatives?: boolean | undefined;
}

/** Logs what a redrive has left undone. */
export function logWarnings(queue: RemoteQueue, reply: RedriveReply): void {
  for (const { text } of reply.warnings ?? []) queue.log.write("warn", `queue ${queue.name}: ${text}`);
}

/** Returns the fields of a request for the options. */
export function toRedriveFields(options: RedriveOptions): object {
  const { retryFailed = false, restart = false, replay = false, relatives = true } = options;
  if ([retryFailed, restart, replay, relatives].some((option) => typeof option !== "boolean"))
    throw invalid("retryFailed, restart, replay and relatives must be true or false");
  if ([retryFailed, restart, replay].filter(Boolean).length > 1)
    throw invalid("retryFailed, restart and replay exclude each other: set only one of them");
  return { relatives, retry_failed: retryFailed || undefined, restart: restart || undefined, replay: replay || undefined };
}

/** The last redrive that was requested in each queue. The server runs one at a time, so a client sends them in turn. */
const lastRequests = new WeakMap<RemoteQueue, Promise<unknown>>();

const rejected = (queue: RemoteQueue, job: WireInfo, text: string) =>
  new HoldfastError("rejected", `queue ${queue.name}: job ${job.seq} ${text}`);

/** Redrives a job. It also succeeds if another request does so meanwhile, such as its own whose reply was lost. */
export async function redriveJob(queue: RemoteQueue, job: WireInfo, options: RedriveOptions): Promise<void> {
  const { seq } = job;
  const readLatest = () => queue.call<WireInfo>("INFO", { seq, follow: true }, { origin: job });
  const retry = new Retry(queue.patience);
  // A dead job stays in its queue for a moment, until it moves to the dead-letter stream.
  while (job.state === "dead" && !job.dead_seq && !job.ended) {
    if (!(await retry.again())) {
      throw rejected(queue, job, `has not reached the dead-letter stream; "holdfast queue info ${queue.name}" says why`);
    }
    job = await readLatest();
    if (job.seq !== seq) return;
  }
  if (job.state !== "dead" && job.redriven_with) return;
  if (job.state !== "dead") throw rejected(queue, job, `is ${job.state}, not dead; only a dead job can be redriven`);

  const reply = (await hasLetter(queue, job)) ? await sendInTurn(queue, job, options) : undefined;
  if (reply) logWarnings(queue, reply);
  // A job whose children cannot continue stays dead, and the reply's warning says why.
  if (reply?.redriven || reply?.skipped_for?.children) return;
  if (reply?.skipped) {
    const [key = "the queue did not accept it"] = Object.keys(reply.skipped_for ?? {});
    const command = `holdfast queue redrive ${queue.name} --seq ${job.dead_seq}`;
    throw rejected(queue, job, `was not redriven: ${SKIP_CAUSES[key] ?? key}; "${command}" names the remedy`);
  }
  const latest = await readLatest();
  if (latest.seq === seq && latest.state === "dead")
    throw rejected(queue, job, "has no dead letter: it was deleted or has expired; enqueue the job again");
}

/** A dead-letter stream that was deleted and created again reuses its sequences, for the letters of other jobs. */
async function hasLetter(queue: RemoteQueue, job: WireInfo): Promise<boolean> {
  if (!job.dead_seq) return false;
  const request = { view: "ended", state: "dead", from: job.dead_seq, limit: 1 };
  const [letter] = (await queue.call<{ jobs: WireInfo[] }>("LIST", request, { origin: job })).jobs;
  return letter?.seq === job.seq && letter.dead_seq === job.dead_seq;
}

/** Sends the request after the client's earlier ones. It waits while another client's redrive is running. */
async function sendInTurn(queue: RemoteQueue, job: WireInfo, options: RedriveOptions): Promise<RedriveReply> {
  const retry = new Retry(queue.patience);
  const request = { seq: job.dead_seq, ...toRedriveFields(options) };
  const send = () => queue.call<RedriveReply>("REDRIVE", request, { deadline: retry.deadline, origin: job });
  for (;;) {
    const sent = lastRequests.get(queue)?.then(send, send) ?? send();
    lastRequests.set(queue, sent);
    try {
      return await sent;
    } catch (error) {
      if (!(error instanceof RedriveRunning) || !(await retry.again())) throw error;
    }
  }
}
