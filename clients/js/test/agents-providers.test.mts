// Compares an agent with and without Holdfast, for each provider's real client and each scripted reply.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type APICallError, generateText, stepCountIs, tool } from "ai";
import { z } from "zod";
import { runAgent } from "../src/ai.js";
import { StepFailedError } from "../src/index.js";
import { setUp, tokensOf } from "./harness.js";
import { PROVIDERS, type Scripted, startProvider, TEXT } from "./support-providers.mjs";

const failing = (status: number, type?: string): Scripted => ({ error: { status, type, isEvent: true } });

const SCRIPTS: Record<string, Scripted> = {
  "a text": {},
  "a tool call": { callsTool: true },
  "a text that reaches the limit of tokens": { reason: "length" },
  "a finish reason of the server's own": { reason: "eos" },
  "no usage": { lacksUsage: true },
  "a stream that ends early": { stream: "cut", callsTool: true },
  "a stream that is aborted": { stream: "aborted" },
  "a stream without usage": { stream: "noUsage", callsTool: true },
  "a server that rejects streams": { stream: "rejected" },
  "the status 400": { error: { status: 400, type: "invalid_request_error" } },
  "the status 429": { error: { status: 429, type: "rate_limit_error" } },
  "an event with a rejection": failing(400, "invalid_request_error"),
  "an event with a rate limit": failing(429, "rate_limit_error"),
  "an event with an unknown rejection": failing(422),
  "an event with an unknown outage": failing(503),
};

const settingsFor = (provider: string, url: string) => ({
  model: PROVIDERS[provider]!(url),
  prompt: "Go",
  tools: { look: tool({ inputSchema: z.object({}), execute: () => "seen" }) },
  stopWhen: stepCountIs(3),
});

type Result = Pick<Awaited<ReturnType<typeof generateText>>, "text" | "finishReason" | "totalUsage">;

const summarize = ({ text, finishReason, totalUsage, steps }: Result & { steps: { text: string }[] }) => ({
  text,
  finishReason,
  usage: JSON.stringify(totalUsage),
  allText: steps.map((step) => step.text).join(""),
});

/** Runs the agent in `count` jobs of one task, and returns the last one's outcome. */
async function runDurably(provider: string, url: string, topic: string | undefined, count = 1) {
  const env = setUp();
  const flow = env.queue.workflow("w", async (_: void, job) => {
    try {
      return summarize(await runAgent(job, { ...settingsFor(provider, url), topic, maxRetries: 1 }));
    } catch (error) {
      assert.ok(error instanceof StepFailedError);
      const message = /The provider says no\.$/.exec(error.message)?.[0] ?? error.message;
      return { message, statusCode: error.fields.statusCode, isRetryable: !error.message.includes("PermanentError") };
    }
  });
  for (let number = 1; number < count; number++) await (await flow.enqueue()).result();
  const job = await flow.enqueue();
  return { outcome: await job.result(), tokens: await tokensOf(job), logged: env.logged };
}

for (const provider of Object.keys(PROVIDERS)) {
  for (const [name, script] of Object.entries(SCRIPTS)) {
    test(`${provider}: ${name} has the same outcome with and without Holdfast`, async () => {
      const { url, requests } = await startProvider(script);
      const expected = await generateText({ ...settingsFor(provider, url), maxRetries: 0 }).then(
        summarize,
        ({ message, statusCode, isRetryable }: APICallError) => ({ message, statusCode, isRetryable }),
      );
      assert.equal("text" in expected ? expected.text : expected.statusCode, script.error?.status ?? TEXT);
      const plainRequests = requests.splice(0);

      const silent = await runDurably(provider, url, undefined);
      assert.deepEqual([silent.outcome, silent.tokens], [expected, ""]);
      const tries = "isRetryable" in expected && expected.isRetryable ? 2 : 1;
      assert.deepEqual(requests.splice(0), Array<unknown>(tries).fill(plainRequests).flat());

      const streamed = await runDurably(provider, url, "token");
      assert.deepEqual([streamed.outcome, streamed.tokens], [expected, "allText" in expected ? expected.allText : ""]);
      assert.ok(requests[0]!.stream);
    });
  }
}

test("a task stops paying twice for a server whose streams are never usable", async () => {
  const cases: [string, Scripted, string][] = [
    ["compatible", {}, "ssss"],
    ["anthropic", {}, "ssss"],
    ["compatible", { lacksUsage: true }, "spsss"],
    ["compatible", { reason: "eos" }, "spsss"],
    ["compatible", { stream: "cut" }, "spsppp"],
    ["wrapped", {}, "spsppp"],
  ];
  for (const [provider, script, expected] of cases) {
    const { url, requests } = await startProvider(script);
    const { tokens, logged } = await runDurably(provider, url, "token", 4);
    assert.deepEqual([requests.map(({ stream }) => (stream ? "s" : "p")).join(""), tokens], [expected, TEXT]);
    assert.equal(logged.filter((line) => line.includes("is unusable")).length, Number(expected.includes("p")));
  }
});

test("a server that only streams needs no usage", async () => {
  const { url } = await startProvider({ stream: "required", lacksUsage: true });
  assert.equal((await runDurably("compatible", url, "token")).tokens, TEXT);
});
