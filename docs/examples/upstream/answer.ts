// Streams a model's answer with the AI SDK. The provider reads OPENAI_API_KEY, and optionally OPENAI_BASE_URL.
import { openai } from "@ai-sdk/openai";
import { Holdfast, RetryError } from "@holdfast-mq/client";
import { APICallError, streamText } from "ai";

const agents = new Holdfast().queue("AGENTS");
const model = openai.chat("gpt-4o-mini");

function withHold(error: unknown): unknown {
  if (!APICallError.isInstance(error) || error.statusCode !== 429) return error;
  const after = error.responseHeaders?.["retry-after"];
  return new RetryError(error.message, { after, hold: "queue" });
}

agents.workflow("answer", ({ question }: { question: string }, job) =>
  job.step("answer", async () => {
    const result = streamText({ model, prompt: question, abortSignal: job.abortSignal, maxRetries: 0, onError: () => {} });
    let answer = "";
    for await (const part of result.stream) {
      if (part.type === "error") throw withHold(part.error);
      if (part.type === "text-delta") {
        job.emit("token", part.text);
        answer += part.text;
      }
    }
    job.abortSignal.throwIfAborted();
    return answer;
  }),
);

await agents.work();
