// Turns the settings of an agent or of generateText into durable ones, and rejects those that cannot be.
import { PermanentError } from "../errors.js";
import { boundFlag, boundRule, unlessDenied } from "./approvals.js";
import type { Model } from "./model-types.js";
import { durableModel } from "./model.js";
import { LimitReached } from "./rounds.js";
import type { AgentRun } from "./run.js";

/** The SDK's versions differ in their types, so these name only what the adapter reads. */
export type Settings = Record<string, unknown>;
type Callback = (...args: unknown[]) => unknown;
type PrepareStep = (step: NextStep) => PromiseLike<{ model?: Model | string } | undefined>;

interface NextStep {
  model: Model;
  steps: object[];
  stepNumber: number;
  messages: unknown[];
}

/** The argument of a callback, or the last one of a tool's function. */
interface Event {
  toolCallId?: string;
  toolCall?: { toolCallId: string };
  abortSignal?: unknown;
  context?: unknown;
  experimental_context?: unknown;
  runtimeContext?: unknown;
}

const STREAMS_TO_OUTPUT = "name a topic, and read the text with job.follow";
/** The remedy for each setting that cannot be made durable. */
const UNSUPPORTED: Record<string, string> = {
  abortSignal: "cancel the job instead",
  timeout: "use the option modelTimeout, and the job's timeout",
  experimental_steering: "send messages to the job, and receive them between two calls of runAgent",
  experimental_toolCallers: "let the model call the tools itself",
  experimental_transform: STREAMS_TO_OUTPUT,
  onChunk: STREAMS_TO_OUTPUT,
  includeRawChunks: STREAMS_TO_OUTPUT,
  streamRetries: "a broken stream is retried anyway",
};
const BODIES = ["requestBody", "responseBody"];
/** Marks the tool with which a model waits for other tools that run in the background. */
const BACKGROUND_TOOLS = Symbol.for("vercel.ai.tool.asyncToolExecution");

/** The functions that may have side effects. The SDK does not await `onWarning`. */
const LISTENER = /^(experimental_)?on(?!Warning)[A-Z]/;
/** The functions that decide about a call. A replay that decided otherwise could run a call that was denied. */
const DECIDER = /^(experimental_)?(repairToolCall|toolApproval|needsApproval)$/;

/** The functions that are steps already. */
const steps = new WeakSet<Callback>();

export const unsupported = (what: string, remedy: string) =>
  new PermanentError(`runAgent cannot make ${what} durable; ${remedy}`);

const toolsOf = (settings: Settings) => Object.entries((settings.tools ?? {}) as Record<string, Settings>);

export function checkSettings(run: AgentRun, settings: Settings): void {
  const isOwnSignal = (value: unknown) => value === run.job.abortSignal || value === run.parent?.signal;
  for (const [name, remedy] of Object.entries(UNSUPPORTED)) {
    if (settings[name] !== undefined && !isOwnSignal(settings[name])) throw unsupported(`the setting ${name}`, remedy);
  }
  const included = (settings.include ?? settings.experimental_include ?? {}) as Settings;
  const body = BODIES.find((name) => included[name]);
  if (body) throw unsupported(`the setting include.${body}`, "log the bodies in a middleware of the model");
  const [waitTool] = toolsOf(settings).find(([, tool]) => BACKGROUND_TOOLS in tool) ?? [];
  if (waitTool) throw unsupported(`the background calls of the tool ${waitTool}`, "remove that tool");
}

/** Returns a function that runs as a step. Any other value stays. What a listener returns is not saved. */
function asStep(run: AgentRun, label: string, value: unknown, { owner = {}, isListener = false } = {}): unknown {
  if (typeof value !== "function" || steps.has(value as Callback)) return value;
  const step: Callback = (...args) => {
    const event = (args.at(-1) ?? {}) as Event;
    const id = event.toolCallId ?? event.toolCall?.toolCallId;
    const context = event.context ?? event.experimental_context ?? event.runtimeContext;
    const call = () => lastOf((value as Callback).apply(owner, args));
    const work = isListener ? async () => void (await call()) : call;
    return run.once(id === undefined ? label : run.calls.label(label, id), work, context, event.abortSignal);
  };
  steps.add(step);
  return step;
}

/** A tool may yield preliminary results before its final one. */
async function lastOf(result: unknown): Promise<unknown> {
  if (!(Symbol.asyncIterator in Object(result))) return result;
  let last: unknown;
  for await (last of result as AsyncIterable<unknown>);
  return last;
}

/** Turns the listeners and deciders of an agent, a call or a tool into steps. */
export function withSavedCallbacks(run: AgentRun, owner: Settings, prefix = ""): Settings {
  const saved = { ...owner };
  for (const [name, value] of Object.entries(owner)) {
    const isListener = LISTENER.test(name);
    if (isListener || DECIDER.test(name)) saved[name] = asStep(run, prefix + name, value, { owner, isListener });
  }
  return saved;
}

function durableTool(run: AgentRun, name: string, tool: Settings): Settings {
  run.inputSchemas.set(name, tool.inputSchema);
  const saved = withSavedCallbacks(run, tool, `${name}.`);
  const execute = asStep(run, name, tool.execute, { owner: tool }) as Callback | undefined;
  return {
    ...saved,
    needsApproval: boundFlag(run, name, saved.needsApproval),
    execute: execute && unlessDenied(run, name, execute),
  };
}

/** Returns the settings for one call of `generateText`. `resolve` returns the model that a string names. */
export function durableSettings(run: AgentRun, given: Settings, resolve: (id: string) => Model): Settings {
  checkSettings(run, given);
  const settings = withSavedCallbacks(run, given);
  const { toolApproval, maxRetries } = settings;
  if (settings.tools)
    settings.tools = Object.fromEntries(toolsOf(settings).map(([name, tool]) => [name, durableTool(run, name, tool)]));
  if (typeof toolApproval === "function") settings.toolApproval = boundRule(run, toolApproval);
  if (typeof toolApproval === "object" && toolApproval !== null) {
    const rules = Object.entries(toolApproval as Settings).map(([name, rule]) => [
      name,
      rule && boundRule(run, asStep(run, `${name}.toolApproval`, rule), name),
    ]);
    settings.toolApproval = Object.fromEntries(rules);
  }
  const { rounds } = run;
  const timeout = run.options.modelTimeout;
  const options = { timeout, attempts: maxRetries === undefined ? undefined : Number(maxRetries) + 1 };
  const prepare = (settings.prepareStep ?? settings.experimental_prepareStep) as PrepareStep | undefined;
  // The model is wrapped last, because the agent's own function may choose another one.
  const prepareStep = async (step: NextStep) => {
    await run.calls.checkAccepted();
    const followsApprovals = step.steps.length === 0 && rounds.steps.length > 0;
    if (followsApprovals && (await rounds.mustStop(settings.stopWhen, []))) throw new LimitReached(step.messages.at(-1));
    const steps = [...rounds.steps, ...step.steps];
    const prepared = await prepare?.({ ...step, steps, stepNumber: steps.length });
    const chosen = prepared?.model ?? step.model;
    const model = typeof chosen === "string" ? resolve(chosen) : chosen;
    return { ...prepared, model: durableModel(run, model, run.name("model"), options) };
  };
  // Without a condition, each round has the SDK's single step.
  const stopWhen = settings.stopWhen && (({ steps }: { steps: object[] }) => rounds.mustStop(settings.stopWhen, steps));
  return { ...settings, prepareStep, stopWhen, maxRetries: 0 };
}
