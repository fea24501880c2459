// Makes each call of a language model a step. The types are the parts that all versions of the model interface share.
import type { StepOptions } from "../codec/options.js";
import { messageOf, PermanentError, RetryError } from "../errors.js";
import type { AgentRun } from "./run.js";
import { decode, encode } from "./values.js";

const MAX_RETRY_AFTER = 3_600_000;
/** The statuses from 400 to 499 with which another try may succeed. */
const TRANSIENT = [408, 409, 429];
/** The errors of a request that the provider cannot even build. */
const INVALID = ["AI_InvalidPromptError", "AI_InvalidArgumentError", "AI_UnsupportedFunctionalityError"];
/** The parts of a stream that are no content. */
const TRANSPORT = /^(tool-input-\w+|raw|ping)$/;
/** Splits a text into parts that fit a line of output, even if each character needs an escape. */
const EMITTED_PART = /.{1,8192}/gsu;

interface CallOptions {
  abortSignal?: AbortSignal;
  responseFormat?: { type: string };
}

interface Part {
  type: string;
  id?: string;
  text?: string;
  delta?: string;
  [field: string]: unknown;
}

interface Reply {
  content: Part[];
  finishReason?: { unified?: string; raw?: string };
  warnings?: unknown;
  request?: unknown;
  response?: { id?: string; modelId?: string; timestamp?: Date };
}

export interface Model {
  readonly specificationVersion: string;
  readonly provider: string;
  readonly modelId: string;
  readonly supportedUrls: unknown;
  doGenerate(options: CallOptions): PromiseLike<Reply>;
  doStream(options: CallOptions): PromiseLike<{ stream: AsyncIterable<Part> }>;
}

export interface ModelStep {
  name: string;
  options: StepOptions;
  /** The topic of the text, if that is streamed. */
  topic: string | null;
}

/** Returns a model for one call of `generateText`, which needs only `doGenerate`. */
export function durableModel(run: AgentRun, model: Model, { name, options, topic }: ModelStep): Omit<Model, "doStream"> {
  const { job, calls } = run;
  const { specificationVersion, provider, modelId, supportedUrls } = model;
  const tryOnce = async (given: CallOptions) => {
    const call = { ...given, abortSignal: job.abortSignal };
    const streams = topic !== null && call.responseFormat?.type !== "json";
    const digest = await run.identify();
    try {
      const reply = await (streams ? readStream(model, call, (text) => job.emit(topic, text)) : model.doGenerate(call));
      return encode({ digest, ...withoutBodies(reply) });
    } catch (error) {
      throw classify(error);
    }
  };
  const doGenerate = async (call: CallOptions) => {
    const reply = decode(await job.step(name, () => tryOnce(call), options)) as Reply;
    for (const { type, toolName, toolCallId, providerExecuted } of reply.content) {
      if (type === "tool-call" && !providerExecuted) calls.add(toolName as string, toolCallId as string);
    }
    return reply;
  };
  return { specificationVersion, provider, modelId, supportedUrls, doGenerate };
}

/** A request repeats the whole conversation, and headers may hold secrets. */
function withoutBodies(reply: Reply): Reply {
  const { id, modelId, timestamp = new Date() } = reply.response ?? {};
  return { ...reply, request: undefined, response: { id, modelId, timestamp } };
}

async function readStream(model: Model, call: CallOptions, emit: (text: string) => void): Promise<Reply> {
  const reply: Reply = { content: [], warnings: [] };
  const blocks = new Map<string, Part>();
  for await (const part of (await model.doStream(call)).stream) {
    const { type, ...fields } = part;
    const kind = /^(text|reasoning)-(start|delta|end)$/.exec(type)?.[1];
    if (type === "error") throw part.error;
    if (type === "text-delta") for (const text of part.delta?.match(EMITTED_PART) ?? []) emit(text);
    if (kind) addToBlock(reply.content, blocks, kind, part);
    else if (type === "finish" || type === "stream-start") Object.assign(reply, fields);
    else if (type === "response-metadata") reply.response = { ...reply.response, ...fields };
    else if (!TRANSPORT.test(type) && !part.preliminary) reply.content.push(part);
  }
  // A provider reports the reason "other" if its stream has ended without one.
  const { unified = "other", raw } = reply.finishReason ?? {};
  if (unified === "error" || (unified === "other" && raw === undefined && typeof reply.finishReason !== "string"))
    throw new Error("the model's stream has ended before its reply");
  return reply;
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

interface ApiError {
  name?: string;
  statusCode?: number;
  responseHeaders?: Record<string, string>;
  cause?: ApiError;
}

/** Returns the error that gives a failed try its outcome. */
function classify(error: unknown): unknown {
  const { name = "", statusCode = 0, responseHeaders, cause } = (error ?? {}) as ApiError;
  const isRejected = statusCode >= 400 && statusCode < 500 && !TRANSIENT.includes(statusCode);
  if (isRejected) return Object.assign(new PermanentError(messageOf(error), { cause: error }), { statusCode });
  if (INVALID.includes(name)) return new PermanentError(messageOf(error), { cause: error });
  // The error of a gateway has that of the request as its cause.
  const after = retryAfter(responseHeaders ?? cause?.responseHeaders ?? {});
  if (!(after > 0)) return error;
  const retry = new RetryError(messageOf(error), { after: Math.min(after, MAX_RETRY_AFTER), cause: error });
  return Object.assign(retry, { statusCode });
}

/** Returns milliseconds, or NaN. */
function retryAfter({ "retry-after-ms": millis, "retry-after": after = "" }: Record<string, string>): number {
  return Number(millis) || Number(after) * 1000 || Date.parse(after) - Date.now();
}
