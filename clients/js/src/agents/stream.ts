// Streams a model's text to a topic. The stream's reply counts only if it is what a call without a stream would return.
import type { Job } from "../api/job.js";
import { messageOf } from "../errors.js";
import { isRejection, statusOf, unwrap } from "./model-errors.js";
import type { CallOptions, Model, Part, Reply } from "./model-types.js";

/** The parts of a stream that are no content. */
const TRANSPORT = /^(tool-input-\w+|raw|ping)$/;
/** Splits a text into parts that fit a line of output, even if each character needs an escape. */
const EMITTED_PART = /.{1,8192}/gsu;
const KNOWN_REASONS = ["stop", "length", "content-filter", "tool-calls"];
const NO_USAGE = "it has no usage";
const MAX_MISSES = 2;

/** A stream has ended early, or with an error that does not tell whether another try may succeed. */
class UnusableStream extends Error {}

/** What a task has learned about the streams of a model. */
class StreamRecord {
  hasStreamed = false;
  misses = 0;
  /** The flaws that its replies have without a stream too. */
  readonly harmless = new Set<string>();

  flawsOf(reply: Reply): string[] {
    return flawsOf(reply).filter((flaw) => !this.harmless.has(flaw));
  }
}

const recordsOfTasks = new WeakMap<object, Map<string, StreamRecord>>();

function recordOf(task: object, model: string): StreamRecord {
  const records = recordsOfTasks.get(task) ?? new Map<string, StreamRecord>();
  const record = records.get(model) ?? new StreamRecord();
  recordsOfTasks.set(task, records.set(model, record));
  return record;
}

/** Returns the streamed reply. If that is unusable, it withdraws the text, and returns a reply without a stream. */
export async function wholeReply(job: Job, topic: string, model: Model, call: CallOptions): Promise<Reply> {
  const { task, withdraw, warn } = job.adapterTools();
  const name = `${model.modelId} of ${model.provider}`;
  const record = recordOf(task, name);
  const emit = (text = "") => text.match(EMITTED_PART)?.forEach((part) => job.emit(topic, part));
  const generate = async () => {
    const reply = await model.doGenerate(call);
    for (const { type, text } of reply.content) if (type === "text") emit(text);
    return reply;
  };
  if (!record.hasStreamed && record.misses >= MAX_MISSES) return generate();

  let flaws: string[];
  try {
    const reply = await readStream(withUsage(model), call, emit);
    flaws = record.flawsOf(reply);
    record.hasStreamed ||= flaws.length === 0;
    if (flaws.length === 0) return reply;
  } catch (error) {
    const cannotStream = (error as Error | undefined)?.name === "AI_UnsupportedFunctionalityError" || rejectsMode(error);
    if (!(error instanceof UnusableStream) && !cannotStream) throw error;
    flaws = [messageOf(error)];
  }
  withdraw();
  const problem = `the stream of the model ${name} is unusable: ${job.mask(flaws.join("; "))}`;
  warn(`a call is repeated without a stream, because ${problem}`, `stream ${name}`);
  try {
    const reply = await generate();
    for (const flaw of flawsOf(reply)) record.harmless.add(flaw);
    if (flaws.some((flaw) => !record.harmless.has(flaw))) record.misses++;
    return reply;
  } catch (error) {
    if (!rejectsMode(error)) throw error;
    record.harmless.add(NO_USAGE); // The server only streams, so no other reply has more.
    throw new Error(problem, { cause: error });
  }
}

/** Reports whether a server has rejected a call because of `stream` or `stream_options`. */
const rejectsMode = (error: unknown) => isRejection(error) && /\bstream/i.test(messageOf(error));

/** The provider for OpenAI-compatible servers asks for the usage of a stream only with a setting that no call can pass. */
function withUsage(model: Model): Model {
  const { config = {} } = model as { config?: { includeUsage?: boolean } };
  const isCompatible = "includeUsage" in config || model.constructor.name.includes("OpenAICompatible");
  if (!isCompatible || config.includeUsage !== undefined) return model;
  return Object.create(model, { config: { value: { ...config, includeUsage: true } } }) as Model;
}

/** Version 2 of the model interface has no raw reason. */
const reasonOf = ({ finishReason = {} }: Reply) =>
  typeof finishReason === "string" ? { unified: finishReason, raw: undefined } : finishReason;

/** Returns what makes a reply doubtful if it was streamed. */
function flawsOf(reply: Reply): string[] {
  const { unified = "", raw } = reasonOf(reply);
  const counts = [reply.usage?.inputTokens, reply.usage?.outputTokens];
  const flaws = counts.some((count) => (typeof count === "object" ? count.total : count)) ? [] : [NO_USAGE];
  return KNOWN_REASONS.includes(unified) ? flaws : [...flaws, `it has the unknown finish reason "${raw}"`];
}

async function readStream(model: Model, call: CallOptions, emit: (text?: string) => void): Promise<Reply> {
  const reply: Reply = { content: [], warnings: [] };
  const blocks = new Map<string, Part>();
  for await (const part of (await model.doStream(call)).stream) {
    const { type, ...fields } = part;
    const kind = /^(text|reasoning)-(start|delta|end)$/.exec(type)?.[1];
    if (type === "error") throw toFailure(unwrap(part.error));
    if (type === "text-delta") emit(part.delta);
    if (kind) addToBlock(reply.content, blocks, kind, part);
    else if (type === "finish" || type === "stream-start") Object.assign(reply, fields);
    else if (type === "response-metadata") reply.response = { ...reply.response, ...fields };
    else if (!TRANSPORT.test(type) && !part.preliminary) reply.content.push(part);
  }
  const { unified = "interrupted", raw } = reasonOf(reply);
  if (unified === "interrupted" || (!KNOWN_REASONS.includes(unified) && !raw))
    throw new UnusableStream("it has ended without a finish reason");
  return reply;
}

/** A connection that breaks is no fault of the stream's format, so it fails the try as it does without a stream. */
function toFailure(error: unknown): unknown {
  const isRetryable = (error as { isRetryable?: unknown } | undefined)?.isRetryable === true;
  return statusOf(error) || isRetryable ? error : new UnusableStream(messageOf(error));
}

function addToBlock(content: Part[], open: Map<string, Part>, type: string, part: Part): void {
  const key = `${type} ${part.id}`;
  const block = open.get(key) ?? { type, text: "" };
  if (!open.has(key)) content.push(block);
  block.text += part.delta ?? "";
  for (const field of ["providerMetadata", "citations"]) block[field] = part[field] ?? block[field];
  if (part.type.endsWith("-end")) open.delete(key);
  else open.set(key, block);
}
