// Reads the output of a job.
import type { WireInfo } from "../codec/info.js";
import { parse } from "../codec/json.js";
import { checkOptions } from "../codec/options.js";
import type { OutputPage, StoredLine } from "../codec/output.js";
import { hasCode, invalid } from "../errors.js";
import type { RemoteQueue } from "../transport/queue.js";
import type { CallOptions } from "../transport/requests.js";
import { checkTopic } from "../worker/output.js";
import type { OutputEvent } from "./transcript.js";

/** How long the server holds a request. It is short, because a failed leader never answers. */
const WAIT = 3000;

export interface FollowOptions {
  /** Up to 64 topics. The default is all of them, including `log`. */
  topics?: readonly string[] | undefined;
  /** The `position` of the last event that you have. The default is 0, the beginning. */
  after?: number | undefined;
  /** Ends the following with the signal's reason. The job continues. */
  signal?: AbortSignal | undefined;
}

type ReadPage = (fields: object, options: CallOptions) => Promise<OutputPage>;

function check(options: FollowOptions): void {
  checkOptions(options, ["topics", "after", "signal"]);
  const { topics, after = 0 } = options;
  if (!Number.isSafeInteger(after) || after < 0) {
    throw invalid(`after must be the position of an event, which is a whole number, not the ${typeof after} ${after}`);
  }
  if (topics === undefined) return;
  if (!Array.isArray(topics) || topics.length === 0 || topics.length > 64) {
    throw invalid('topics must be a list of 1 to 64 names, as in ["token"]; omit it to get all topics');
  }
  topics.forEach(checkTopic);
}

function toEvent({ type, from = 0, all = false, ...line }: StoredLine): OutputEvent | undefined {
  const { position, step, reason, topic = "", value = null } = line;
  if (type === "void") return { kind: "void", position, step, since: from, all };
  if (type === "gap") return { kind: "gap", position, reset: false, reason };
  return type ? undefined : { kind: "line", ...line, topic, value };
}

/** @internal */
export async function* follow(
  queue: RemoteQueue,
  readFirst: ReadPage,
  exists: boolean,
  options: FollowOptions,
): AsyncGenerator<OutputEvent, void, undefined> {
  check(options);
  const { topics, signal } = options;
  let { after = 0 } = options;
  let read = readFirst;
  let incomplete = false;
  const recover = (error: unknown) => {
    // Without any answer so far, the address is more likely wrong than the server down.
    if (!hasCode(error, "unconfirmed") || !exists) throw error;
    return undefined;
  };
  for (;;) {
    signal?.throwIfAborted();
    const request = { output_after: after, output_topics: topics, wait: `${WAIT}ms` };
    const page = await read(request, { wait: WAIT, signal, parse }).catch(recover);
    if (!page) continue;
    const { seq, lines = [], end } = page;
    // The job's ID may pass to another job.
    read = (fields, callOptions) => queue.call("INFO", { seq, ...fields }, { ...callOptions, origin: page });
    exists = true;
    after = page.next ?? 0;
    const events = lines.flatMap((line) => toEvent(line) ?? []);
    if (page.gap) events.unshift({ kind: "gap", position: 0, reset: true, reason: "earlier lines are no longer stored" });
    for (const event of events) {
      incomplete ||= event.kind === "gap";
      yield event;
      signal?.throwIfAborted();
    }
    if (!end) continue;
    const state =
      end.state ??
      (await queue.call<WireInfo>("INFO", { seq, follow: true }, { signal, origin: page }).catch(recover))?.state;
    if (state !== "done" && state !== "dead" && state !== "cancelled") continue;
    yield { kind: "end", position: after, state, incomplete: incomplete || page.incomplete === true };
    return;
  }
}
