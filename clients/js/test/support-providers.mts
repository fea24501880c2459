// The providers' real clients, and a mock on loopback that gives each the same scripted reply in its own protocol.
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { createAnthropic } from "@ai-sdk/anthropic";
import { createOpenAI } from "@ai-sdk/openai";
import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { type LanguageModel, wrapLanguageModel } from "ai";

globalThis.AI_SDK_LOG_WARNINGS = false;

export const TEXT = "Do not pay.";
const WORDS = TEXT.split(/(?= )/);

export interface Scripted {
  /** The first turn calls the tool `look`. */
  callsTool?: boolean;
  reason?: "length" | "eos";
  lacksUsage?: boolean;
  /** The error of every request. With `isEvent`, a stream begins first, and has it as an event. */
  error?: { status: number; type?: string; isEvent?: boolean };
  /** How the server's streams differ from its other replies. */
  stream?: "cut" | "aborted" | "noUsage" | "rejected" | "required";
}

interface Request {
  stream?: boolean;
  stream_options?: { include_usage?: boolean };
}

interface Turn {
  words: string[];
  hasCall: boolean;
  reason: string | undefined;
  hasUsage: boolean;
}

interface Protocol {
  whole(turn: Turn): object;
  /** The last event has the finish reason. */
  events(turn: Turn, request: Request): object[];
  error(error: { message: string; type?: string }): object;
}

const chat: Protocol = {
  whole({ words, hasCall, reason, hasUsage }) {
    const call = { index: 0, id: "c1", type: "function", function: { name: "look", arguments: "{}" } };
    const message = { role: "assistant", content: words.join(""), tool_calls: hasCall ? [call] : undefined };
    const usage = { prompt_tokens: 7, completion_tokens: 3, total_tokens: 10, prompt_tokens_details: { cached_tokens: 2 } };
    const choices = [{ index: 0, message, finish_reason: reason ?? (hasCall ? "tool_calls" : "stop") }];
    return { id: "r1", model: "m", created: 1, choices, usage: hasUsage ? usage : undefined };
  },
  events(turn, request) {
    const { choices, usage, ...head } = chat.whole(turn) as { choices: [Record<string, object>]; usage: object };
    const [{ message, finish_reason }] = choices;
    return [
      ...turn.words.map((content) => ({ ...head, choices: [{ index: 0, delta: { content } }] })),
      {
        ...head,
        choices: [{ index: 0, delta: { ...message, content: "" }, finish_reason }],
        usage: request.stream_options?.include_usage ? usage : undefined,
      },
    ];
  },
  error: (error) => ({ error }),
};

const responses: Protocol = {
  whole({ words, hasCall, reason, hasUsage }) {
    const content = [{ type: "output_text", text: words.join(""), annotations: [] }];
    const call = { type: "function_call", id: "f1", call_id: "c1", name: "look", arguments: "{}", status: "completed" };
    return {
      id: "r1",
      model: "m",
      created_at: 1,
      output: [{ type: "message", id: "m1", role: "assistant", content }, ...(hasCall ? [call] : [])],
      incomplete_details: reason && { reason: reason === "length" ? "max_output_tokens" : reason },
      usage: { input_tokens: hasUsage ? 7 : 0, output_tokens: hasUsage ? 3 : 0 },
    };
  },
  events(turn) {
    const response = responses.whole(turn) as { output: object[] };
    const ofItem = (stage: string) => (item: object, output_index: number) => ({
      type: `response.output_item.${stage}`,
      output_index,
      item,
    });
    return [
      { type: "response.created", response },
      ...response.output.map(ofItem("added")),
      ...turn.words.map((delta) => ({ type: "response.output_text.delta", item_id: "m1", output_index: 0, delta })),
      ...response.output.map(ofItem("done")),
      { type: turn.reason ? "response.incomplete" : "response.completed", response },
    ];
  },
  error: ({ message, type }) => ({ type: "error", sequence_number: 1, error: { message, type, code: type } }),
};

const messages: Protocol = {
  whole: ({ words, hasCall, reason, hasUsage }) => ({
    type: "message",
    id: "r1",
    model: "m",
    content: [
      { type: "text", text: words.join("") },
      ...(hasCall ? [{ type: "tool_use", id: "c1", name: "look", input: {} }] : []),
    ],
    stop_reason: reason === "length" ? "max_tokens" : (reason ?? (hasCall ? "tool_use" : "end_turn")),
    usage: { input_tokens: hasUsage ? 7 : 0, output_tokens: hasUsage ? 3 : 0 },
  }),
  events(turn) {
    const { content, stop_reason, ...message } = messages.whole(turn) as Record<string, unknown> & { content: object[] };
    return [
      { type: "message_start", message },
      { type: "content_block_start", index: 0, content_block: { type: "text", text: "" } },
      ...turn.words.map((text) => ({ type: "content_block_delta", index: 0, delta: { type: "text_delta", text } })),
      { type: "content_block_stop", index: 0 },
      ...content.slice(1).flatMap((content_block) => [
        { type: "content_block_start", index: 1, content_block },
        { type: "content_block_stop", index: 1 },
      ]),
      { type: "message_delta", delta: { stop_reason }, usage: message.usage },
      { type: "message_stop" },
    ];
  },
  error: ({ message, type = "unheard_of" }) => ({ type: "error", error: { message, type } }),
};

const PROTOCOLS: Record<string, Protocol> = { "/chat/completions": chat, "/responses": responses, "/messages": messages };

const compatible = (baseURL: string) => createOpenAICompatible({ name: "mock", baseURL })("m");

export const PROVIDERS: Record<string, (baseURL: string) => LanguageModel> = {
  compatible,
  wrapped: (baseURL) => wrapLanguageModel({ model: compatible(baseURL), middleware: {} }),
  chat: (baseURL) => createOpenAI({ baseURL, apiKey: "none" }).chat("m"),
  responses: (baseURL) => createOpenAI({ baseURL, apiKey: "none" }).responses("m"),
  anthropic: (baseURL) => createAnthropic({ baseURL, apiKey: "none" })("m"),
};

/** Returns the status, and the body or the events. */
function replyTo(request: Request, protocol: Protocol, script: Scripted): [number, object] {
  const { callsTool = false, reason, lacksUsage, error, stream } = script;
  const turn = {
    words: WORDS,
    hasCall: callsTool && !JSON.stringify(request).includes('"c1"'),
    reason,
    hasUsage: !lacksUsage,
  };
  const failure = protocol.error({ message: "The provider says no.", type: error?.type });
  if (error && !(error.isEvent && request.stream)) return [error.status, failure];
  if (stream === (request.stream ? "rejected" : "required"))
    return [400, protocol.error({ message: "Unsupported value of 'stream'.", type: "invalid_request_error" })];
  if (!request.stream) return [200, protocol.whole(turn)];
  if (stream === "aborted") return [200, protocol.events({ ...turn, words: ["Do"], reason: "abort" }, request)];
  const events = protocol.events({ ...turn, hasUsage: turn.hasUsage && stream !== "noUsage" }, request);
  const start = events.slice(0, events.findIndex((event) => JSON.stringify(event).includes('"Do"')) + 1);
  return [200, error ? [...start, failure] : stream === "cut" ? start : events];
}

export async function startProvider(script: Scripted) {
  const requests: Request[] = [];
  const server = createServer((incoming, response) => {
    void json(incoming).then((request) => {
      requests.push(request as Request);
      const [status, body] = replyTo(request as Request, PROTOCOLS[incoming.url!]!, script);
      const events = Array.isArray(body) && body.map((event) => `data: ${JSON.stringify(event)}\n\n`).join("");
      response.writeHead(status, { "content-type": events ? "text/event-stream" : "application/json" });
      response.end(events || JSON.stringify(body));
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  server.unref().on("connection", (socket) => socket.unref());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, requests };
}
