// Makes each call of a language model a step.
import type { StepOptions } from "../codec/options.js";
import { classify } from "./model-errors.js";
import type { CallOptions, Model, Reply } from "./model-types.js";
import type { AgentRun } from "./run.js";
import { wholeReply } from "./stream.js";
import { decode, encode } from "./values.js";

/** Returns a model for one call of `generateText`, which needs only `doGenerate`. */
export function durableModel(run: AgentRun, model: Model, name: string, options: StepOptions): Omit<Model, "doStream"> {
  const { job, calls } = run;
  const { topic } = run.options;
  const { specificationVersion, provider, modelId, supportedUrls } = model;
  const tryOnce = async (given: CallOptions) => {
    const call = { ...given, prompt: run.edits.withNotes(given.prompt), abortSignal: job.abortSignal };
    const streams = typeof topic === "string" && call.responseFormat?.type !== "json";
    const digest = await run.identify();
    try {
      const reply = await (streams ? wholeReply(job, topic, model, call) : model.doGenerate(call));
      return encode({ digest, ...withoutBodies(reply), content: calls.withSeparateIds(reply.content) });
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
