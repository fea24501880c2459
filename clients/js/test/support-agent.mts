// An agent with parallel tools, an image, a tool's error, a sub-agent and approvals, and a mock of its model on loopback.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { type ModelMessage, tool, ToolLoopAgent } from "ai";
import { z } from "zod";

globalThis.AI_SDK_LOG_WARNINGS = false;

/** What a model says in each turn: a text, or calls as `[tool, arguments]`. */
export type Script = (string | [string, object][])[];

const SCRIPTS: Record<string, Script> = {
  support: [
    [
      ["lookup", { order: 7 }],
      ["screenshot", {}],
      ["flaky", { attempt: 0 }],
    ],
    [
      ["flaky", { attempt: 1 }],
      ["research", { task: "Find the policy" }],
    ],
    [
      ["refund", { amount: 20 }],
      ["refund", { amount: 99 }],
    ],
    "You get 20 back.",
  ],
  researcher: [[["purchase", { amount: 5 }]], "Refunds are allowed."],
};
export const PROMPT = "Refund order 7";
export const ANSWER = "You get 20 back.";

export interface ChatRequest {
  model: string;
  stream?: boolean;
  messages: { role: string; content: unknown }[];
  tools?: unknown;
}

const turnOf = ({ messages }: ChatRequest) => messages.filter(({ role }) => role === "assistant").length + 1;

function reply(request: ChatRequest, script: Script, response: ServerResponse, breaks: boolean): void {
  const turn = turnOf(request);
  const said = script[turn - 1]!;
  const words = typeof said === "string" ? said.split(/(?= )/) : [];
  const calls = (typeof said === "string" ? [] : said).map(([name, args], index) => ({
    index,
    id: `${request.model}-${turn}-${index}`,
    type: "function",
    function: { name, arguments: JSON.stringify(args) },
  }));
  const end = { finish_reason: calls.length > 0 ? "tool_calls" : "stop" };
  const usage = { prompt_tokens: 3, completion_tokens: 2 };
  if (!request.stream) {
    const message = { role: "assistant", content: words.join(""), tool_calls: calls };
    return void response
      .setHeader("content-type", "application/json")
      .end(JSON.stringify({ choices: [{ message, ...end }], usage }));
  }
  const event = (choice: object) => `data: ${JSON.stringify({ choices: [choice], usage })}\n\n`;
  response.setHeader("content-type", "text/event-stream");
  if (breaks) return void response.end(event({ delta: { content: "Withdrawn" } }));
  const deltas = [...words.map((content) => ({ content })), ...calls.map((call) => ({ tool_calls: [call] }))];
  response.end(`${deltas.map((delta) => event({ delta })).join("")}${event({ delta: {}, ...end })}data: [DONE]\n\n`);
}

/** Serves the API Chat Completions. The first requests of a turn, such as `support 2`, get its `faults`. */
export async function startModel(scripts = SCRIPTS, faults: Record<string, (number | "broken")[]> = {}) {
  const requests: ChatRequest[] = [];
  const server = createServer((incoming, response) => {
    void text(incoming).then(
      (body) => {
        const request = JSON.parse(body) as ChatRequest;
        requests.push(request);
        const fault = faults[`${request.model} ${turnOf(request)}`]?.shift();
        if (typeof fault !== "number") return reply(request, scripts[request.model]!, response, fault === "broken");
        response.writeHead(fault, fault === 429 ? { "retry-after": "2" } : {});
        response.end(JSON.stringify({ error: { message: `status ${fault}` } }));
      },
      () => response.destroy(),
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  server.unref().on("connection", (socket) => socket.unref());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, requests, faults };
}

export const startFaultyModel = () =>
  startModel(SCRIPTS, { "support 2": [429], "researcher 1": [429], "support 4": ["broken"] });

export const modelAt = (baseURL: string, name: string, fetch?: typeof globalThis.fetch) =>
  createOpenAICompatible({ name: "mock", baseURL, fetch })(name);

type Agent = ReturnType<typeof newResearcher>;

/** Gets the end of the name of each step whose work begins. */
type Note = (step: string) => void;

function notingModel(url: string, name: string, note: Note) {
  return modelAt(url, name, (target, options) => {
    const turn = turnOf(JSON.parse(options!.body as string) as ChatRequest);
    note(`${name}/model${turn > 1 ? `#${turn}` : ""}`);
    return fetch(target, options);
  });
}

const payment = (name: string, note: Note) =>
  tool({
    inputSchema: z.object({ amount: z.number() }),
    needsApproval: true,
    execute: ({ amount }, { toolCallId }) => {
      note(`${name}:${toolCallId}`);
      return { paid: amount };
    },
  });

const newResearcher = (url: string, note: Note) =>
  new ToolLoopAgent({
    id: "researcher",
    model: notingModel(url, "researcher", note),
    tools: { purchase: payment("purchase", note) },
  });

export function newSupport(url: string, note: Note, delegate: (agent: Agent, prompt: string) => Promise<{ text: string }>) {
  const researcher = newResearcher(url, note);
  const lookup = tool({
    inputSchema: z.object({ order: z.number() }),
    execute: ({ order }, { toolCallId }) => {
      note(`lookup:${toolCallId}`);
      return { order, at: new Date(0), $: "price" };
    },
  });
  const screenshot = tool({
    inputSchema: z.object({}),
    execute: (_, { toolCallId }) => {
      note(`screenshot:${toolCallId}`);
      return Buffer.alloc(300_000, "holdfast");
    },
    toModelOutput: ({ output }) => ({
      type: "content",
      value: [{ type: "image-data", mediaType: "image/png", data: output.toString("base64") }],
    }),
  });
  const flaky = tool({
    inputSchema: z.object({ attempt: z.number() }),
    execute: ({ attempt }, { toolCallId }) => {
      note(`flaky:${toolCallId}`);
      if (attempt === 0) throw new RangeError("use attempt 1");
      return "fine";
    },
  });
  const research = tool({
    inputSchema: z.object({ task: z.string() }),
    execute: async ({ task }) => (await delegate(researcher, task)).text,
  });
  const tools = { lookup, screenshot, flaky, research, refund: payment("refund", note) };
  return new ToolLoopAgent({ id: "support", instructions: "Help.", model: notingModel(url, "support", note), tools });
}

export const decide = (args: unknown) => (args as { amount: number }).amount !== 99;

/** Runs an agent as an application does without Holdfast. */
async function runPlainly(agent: Agent | ReturnType<typeof newSupport>, prompt: string): Promise<{ text: string }> {
  for (const messages: ModelMessage[] = [{ role: "user", content: prompt }]; ;) {
    const result = await agent.generate({ messages });
    const content = result.content.flatMap((part) =>
      part.type === "tool-approval-request"
        ? ({ type: "tool-approval-response", approvalId: part.approvalId, approved: decide(part.toolCall.input) } as const)
        : [],
    );
    if (content.length === 0) return result;
    // The messages pass through the browser of the person who approves.
    const added = JSON.stringify(result.responseMessages ?? result.response.messages);
    messages.push(...(JSON.parse(added) as ModelMessage[]), { role: "tool", content });
  }
}

/** Shortens the image, so that a failure stays readable. */
const digest = ({ model, messages, tools }: ChatRequest) =>
  JSON.stringify({ model, messages, tools }).replace(
    /[\w+/=]{1000,}/g,
    (image) => `${image.length} ${createHash("sha256").update(image).digest("hex")}`,
  );

/**
 * Compares an interrupted run with one without Holdfast. `events` has a line `began STEP` for the start of each call,
 * `saved STEP` for each finished step, and `killed` for each kill.
 */
export async function checkRun(requests: ChatRequest[], events: string[]): Promise<void> {
  const plain = await startModel();
  const calls: string[] = [];
  await runPlainly(
    newSupport(plain.url, (step) => calls.push(step), runPlainly),
    PROMPT,
  );
  assert.deepEqual([...new Set(requests.map(digest))], plain.requests.map(digest));
  assert.match(digest(plain.requests.at(-1)!), /400000 \w{64}.*use attempt 1.*Refunds are allowed.*paid.*denied/s);

  const began = events.flatMap((event) => /^began (?!.*:notify)(.*)/.exec(event)?.[1] ?? []);
  assert.deepEqual(new Set(began), new Set(calls));
  for (const [index, event] of events.entries()) {
    const step = /^began (.*)/.exec(event)?.[1];
    if (!step) continue;
    const saves = (line: string) => line.startsWith("saved ") && (line.endsWith(`/${step}`) || line === `saved ${step}`);
    assert.ok(
      events.findIndex(saves) > index,
      `${step} began although it was saved, or was never saved:\n${events.join("\n")}`,
    );
  }
  // No other call runs beside a payment, so no kill finds one in flight.
  const payments = began.filter((step) => /^(purchase|refund):/.test(step));
  assert.deepEqual(payments, ["purchase:researcher-1-0", "refund:support-3-0"]);
  assert.ok(events.filter((event) => event === "killed").length >= 19);
}

/** Returns the events for an append that the server has accepted. */
export function savedBy(body: string): string[] {
  const names = [...body.matchAll(/^\{"kind":"step","name":"([^"]+)","state":"done"/gm)];
  return names.map(([, name]) => `saved ${name}`);
}
