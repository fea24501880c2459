// Runs an agent of the AI SDK in a workflow.
import type * as Sdk from "ai" with { "resolution-mode": "import" };
import type { Model } from "./agents/model-types.js";
import { LimitReached } from "./agents/rounds.js";
import { type AgentOptions, AgentRun, scopes } from "./agents/run.js";
import { checkSettings, durableSettings, type Settings, unsupported, withSavedCallbacks } from "./agents/settings.js";
import type { Job } from "./api/job.js";
import { markPermanent, PermanentError } from "./errors.js";

export type { AgentOptions };

/** A job may have 64 open asks, which its parallel agents share. */
const APPROVALS_AT_ONCE = 32;
/** The errors that the SDK derives from the arguments and the saved replies, so that each further attempt would repeat them. */
const REPEATING =
  /^AI_(NoObjectGenerated|NoOutputGenerated|ToolChoiceViolation|MissingToolResults|InvalidPrompt|InvalidArgument|TypeValidation)Error$/;

interface Conversation {
  /** The given messages and all new ones, including the approvals. Pass them as `messages` to continue. */
  messages: Sdk.ModelMessage[];
}

interface Agent {
  generate(call: never): PromiseLike<unknown>;
}

type Without<Union, Key extends string> = Union extends unknown ? Omit<Union, Key> : never;
type Generate<Tools extends Sdk.ToolSet> = typeof Sdk.generateText<Tools>;

interface ApprovalRequest {
  type: string;
  approvalId: string;
  isAutomatic?: boolean;
  signature?: string;
  toolCall: { toolCallId: string; toolName: string; input: unknown; providerExecuted?: boolean };
}

interface Result {
  content: ApprovalRequest[];
  steps: object[];
  totalUsage: object;
  /** From version 7 on. The messages of `response` are then only those of the last step. */
  responseMessages?: Sdk.ModelMessage[];
  response: { messages: Sdk.ModelMessage[] };
}

/** Version 7 is an ES module, which Node cannot require while it is still importing the application. */
// eslint-disable-next-line @typescript-eslint/no-require-imports
const loadSdk = () => require("ai") as typeof Sdk;

/**
 * Takes the place of `agent.generate(call)` in a workflow. Each call of the model or of a tool is a step, and each tool call
 * that needs approval opens an ask. With a `topic`, the model's text is streamed to the job's output.
 *
 * @returns The result of `generate`, whose steps and usage cover the whole run, across its approvals.
 * @throws {StepFailedError} If the model has failed for good, or a tool has thrown a `PermanentError`.
 * @example
 * const support = queue.workflow("support", async (prompt: string, job) => (await runAgent(job, agent, { prompt })).text);
 */
export function runAgent<Given extends Agent>(
  job: Job,
  agent: Given,
  call: Parameters<Given["generate"]>[0] & AgentOptions,
): Promise<Awaited<ReturnType<Given["generate"]>> & Conversation>;
/** Takes the place of `generateText(settings)` or `streamText(settings)` in a workflow. */
export function runAgent<Tools extends Sdk.ToolSet, Output extends Sdk.Output.Output = Sdk.Output.Output<string, string>>(
  job: Job,
  settings: Without<Parameters<Generate<NoInfer<Tools>>>[0], "tools" | "output"> & {
    tools?: Tools;
    output?: Output;
  } & AgentOptions,
): Promise<
  Omit<Awaited<ReturnType<Generate<Tools>>>, "output"> & { output: Sdk.InferGenerateOutput<Output> } & Conversation
>;
export async function runAgent(job: Job, first: object, second?: object): Promise<unknown> {
  if (typeof job?.nestingStep !== "function" || typeof first !== "object" || first === null)
    throw new PermanentError("write runAgent(job, agent, { prompt }), or runAgent(job, { model, tools, prompt })");
  const agent = "generate" in first ? settingsOf(first) : undefined;
  const { name, topic, notify, approvalTimeout, modelTimeout, ...call } = { ...(!agent && first), ...second } as Settings &
    AgentOptions;
  const run = new AgentRun(job, await job.savedCalls(), inputOf(call), {
    name: name ?? (agent?.id as string | undefined),
    topic,
    notify,
    approvalTimeout,
    modelTimeout,
  });
  checkSettings(run, { ...agent, ...call });
  try {
    return await Promise.race([run.failure, converse(run, agent, call)]);
  } catch (error) {
    // The error of a sub-agent is that of a tool, which the model sees.
    if (!run.parent && error instanceof Error && REPEATING.test(error.name)) markPermanent(error);
    throw error;
  }
}

/** Returns the job in whose `runAgent` the calling tool runs. The tool may make any durable call, and run a sub-agent. */
export function toolJob(): Job {
  const scope = scopes.getStore();
  if (!scope) throw new PermanentError("toolJob was called outside a tool of runAgent");
  return scope.run.job;
}

/** The adapter builds an equal agent from the settings, which would bypass the `generate` of any other class. */
function settingsOf(agent: object): Settings {
  const { settings } = agent as { settings?: Settings };
  let definitions = 0;
  for (let owner: object | null = agent; owner; owner = Reflect.getPrototypeOf(owner)) {
    if (Object.hasOwn(owner, "generate")) definitions++;
  }
  if (settings?.model && definitions === 1) return settings;
  throw unsupported(`the method generate of ${agent.constructor.name}`, "pass a ToolLoopAgent, or its settings");
}

function inputOf({ prompt, messages }: Settings): Sdk.ModelMessage[] {
  return typeof prompt === "string"
    ? [{ role: "user", content: prompt }]
    : ((prompt ?? messages ?? []) as Sdk.ModelMessage[]);
}

/** Continues the conversation after each round of approvals, as an application does without Holdfast. */
async function converse(run: AgentRun, agent: Settings | undefined, call: Settings): Promise<Result & Conversation> {
  const messages = [...(run.input as Sdk.ModelMessage[])];
  let result: Result | undefined;
  for (let next = call; ; next = { ...call, prompt: undefined, messages: [...messages] }) {
    try {
      result = await generate(run, agent, next).finally(() => run.calls.checkAccepted());
    } catch (error) {
      if (!result || !(error instanceof LimitReached)) throw error;
      if ("stoppedBy" in result) result.stoppedBy = "stop-condition";
      const last = error.lastMessage as Sdk.ToolModelMessage;
      if (last.content[0]?.type === "tool-result") messages.push(result.responseMessages ? last : withPlainOutputs(last));
      return withConversation(run, result, messages);
    }
    messages.push(...(result.responseMessages ?? result.response.messages.map(withPlainOutputs)));
    const requests = result.content.filter(({ type, isAutomatic }) => type === "tool-approval-request" && !isAutomatic);
    run.rounds.add(result);
    if (requests.length === 0)
      return next === call ? Object.assign(result, { messages }) : withConversation(run, result, messages);
    const content: Sdk.ToolApprovalResponse[] = [];
    while (requests.length > 0) {
      const batch = requests.splice(0, APPROVALS_AT_ONCE);
      content.push(...(await Promise.all(batch.map((request) => respond(run, messages, request)))));
    }
    messages.push({ role: "tool", content });
  }
}

/** Gives the result of a later round the messages of all rounds. */
function withConversation(run: AgentRun, result: Result, messages: Sdk.ModelMessage[]): Result & Conversation {
  const added = messages.slice(run.input.length);
  if (result.responseMessages) Object.defineProperty(result, "responseMessages", { value: added });
  else result.response.messages = added;
  return Object.assign(result, { messages });
}

/** Version 6 leaves dates in the outputs of tools, and then rejects those messages as its input. */
function withPlainOutputs(message: Sdk.ModelMessage): Sdk.ModelMessage {
  return message.role === "tool" ? (JSON.parse(JSON.stringify(message)) as Sdk.ModelMessage) : message;
}

async function respond(
  run: AgentRun,
  messages: Sdk.ModelMessage[],
  request: ApprovalRequest,
): Promise<Sdk.ToolApprovalResponse> {
  const { approvalId, toolCall } = request;
  const { edit, ...response } = await run.approve(toolCall, (args) => parseEdit(run, request, args));
  if (edit) run.edits.apply(messages, toolCall.toolCallId, edit);
  return { type: "tool-approval-response", approvalId, providerExecuted: toolCall.providerExecuted, ...response };
}

async function parseEdit(run: AgentRun, { toolCall, signature }: ApprovalRequest, args: object): Promise<unknown> {
  if (toolCall.providerExecuted || signature)
    throw new Error("a call that is signed or that the provider runs cannot be edited; deny it with a reason instead");
  const result = await loadSdk()
    .asSchema(run.inputSchemas.get(toolCall.toolName) as Sdk.FlexibleSchema)
    .validate?.(args);
  if (result && !result.success) throw result.error;
  return result ? result.value : args;
}

async function generate(run: AgentRun, agent: Settings | undefined, call: Settings): Promise<Result> {
  const { gateway, generateText, ToolLoopAgent } = loadSdk();
  const { abortSignal } = run.job;
  const resolve = (id: string) => (globalThis.AI_SDK_DEFAULT_PROVIDER ?? gateway).languageModel(id) as unknown as Model;
  if (!agent)
    return (await generateText({ ...durableSettings(run, call, resolve), abortSignal } as never)) as unknown as Result;
  const prepare = agent.prepareCall as ((settings: Settings) => PromiseLike<Settings | undefined>) | undefined;
  const prepareCall = async (settings: Settings) => durableSettings(run, (await prepare?.(settings)) ?? settings, resolve);
  const durable = new ToolLoopAgent({ ...withSavedCallbacks(run, agent), prepareCall } as never);
  return (await durable.generate({ ...withSavedCallbacks(run, call), abortSignal } as never)) as unknown as Result;
}
