// One run of an agent: the names of its steps, its tools and callbacks, and its approvals.
import { AsyncLocalStorage } from "node:async_hooks";
import type { Ask } from "../api/ask.js";
import type { Job } from "../api/job.js";
import { MAX_VALUE } from "../codec/results.js";
import { byteLength, cut } from "../codec/wire.js";
import { PermanentError, RetryError } from "../errors.js";
import type { Duration } from "../runtime/duration.js";
import { processWide } from "../runtime/globals.js";
import type { SavedCalls } from "../workflow/workflow.js";
import { answerSchema, type Decision, Edits, type ParseEdit } from "./answers.js";
import { checkNotRenamed, type Message, Names, ToolCalls } from "./calls.js";
import { applyChanges, type Change, changesSince, snapshot } from "./context.js";
import { Rounds } from "./rounds.js";
import { decode, encode } from "./values.js";

/** The server's limit for a question, and a start of the arguments that stays below it even if each byte needs an escape. */
const MAX_QUESTION = 8 << 10;
const ARGS_START = 3 << 10;
/** The characters that are kept of an error's text. */
const MAX_ERROR = 8192;

/** The options that `runAgent` adds to those of the AI SDK. */
export interface AgentOptions {
  /** Begins the names of the agent's steps. The default is the agent's `id`, or else `agent`. */
  name?: string | undefined;
  /** The topic of the job's output to which the model's text is streamed. By default, nothing is streamed. */
  topic?: string | null | undefined;
  /** Announces each approval, as in `Job.ask`. A sub-agent inherits it. */
  notify?: ((ask: Ask) => unknown) | undefined;
  /** After this time a call that needs approval is denied. By default it waits for ever. A sub-agent inherits it. */
  approvalTimeout?: Duration | undefined;
  /** The longest time for one try of a model's call. A sub-agent inherits it. */
  modelTimeout?: Duration | undefined;
}

/** The try of a tool or callback in which the caller runs. */
export interface Scope {
  run: AgentRun;
  /** The names of its sub-agents. */
  agents: Names;
  /** The signal that the SDK has given the tool. */
  signal: unknown;
}

export const scopes = processWide("agentScopes", new AsyncLocalStorage<Scope>());
const agentsOfJobs = processWide("agentNames", new WeakMap<Job, Names>());

/** What is saved of a function's call. */
interface Outcome {
  value?: unknown;
  /** An `Error` with its text, or anything else that it has thrown. */
  error?: { name: string; message: string; text: string };
  thrown?: [unknown];
  changes?: Change[];
}

/** Arguments that do not fit become the start of their JSON, in which no long value hides a short one. */
function toQuestion(tool: string, input: unknown): object {
  const lacksJson = (item: unknown) => typeof item === "bigint" || (typeof item === "number" && !Number.isFinite(item));
  const json = JSON.stringify(input ?? null, (_, item: unknown) => (lacksJson(item) ? String(item) : item));
  const question = { tool, args: JSON.parse(json) as unknown };
  if (byteLength(JSON.stringify(question)) <= MAX_QUESTION) return question;
  return { tool, args: cut(shortestFirst(question.args), ARGS_START), truncated: true };
}

/** Returns JSON in which the fields of each object are sorted by their size. */
function shortestFirst(value: unknown): string {
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  if (Array.isArray(value)) return `[${value.map(shortestFirst).join()}]`;
  const fields = Object.entries(value).map(([name, item]) => `${JSON.stringify(name)}:${shortestFirst(item)}`);
  return `{${fields.sort((first, second) => first.length - second.length).join()}}`;
}

function replay({ value, error, thrown }: Outcome): unknown {
  if (thrown) throw decode(thrown[0]);
  if (!error) return decode(value);
  const { name, message, text } = error;
  throw Object.defineProperties(new Error(message), { name: { value: name }, toString: { value: () => text } });
}

/** A value that cannot be encoded, such as a cycle, is left to the step, which saves why it is lost. */
function encodeOrKeep(value: unknown): unknown {
  try {
    return encode(value);
  } catch {
    return value;
  }
}

const shorten = (text: string) => (text.length > MAX_ERROR ? `${text.slice(0, MAX_ERROR).replace(/\p{Cs}$/u, "")}…` : text);

/** Replaces a value that is too large to save by an error, with which the model can continue. */
function fitted(outcome: Outcome): Outcome {
  let size: number;
  try {
    size = byteLength(JSON.stringify(outcome));
  } catch {
    return outcome; // The step saves why it is lost.
  }
  if (size <= MAX_VALUE) return outcome;
  const message = `The tool ran, but its result of ${size} bytes exceeds the limit of 4 MiB. Ask for less data.`;
  return { error: { name: "Error", message, text: message }, changes: outcome.changes };
}

export class AgentRun {
  readonly options: AgentOptions;
  /** The tool in which this agent runs, if it is a sub-agent. */
  readonly parent: Scope | undefined;
  /** Rejects when the step of a tool or callback fails for good. The SDK would show that to the model, or ignore it. */
  readonly failure: Promise<never>;
  readonly calls: ToolCalls;
  readonly edits = new Edits();
  /** The `inputSchema` of each tool. */
  readonly inputSchemas = new Map<string, unknown>();
  readonly rounds = new Rounds(() => this.saved.has(`${this.#prefix}/${this.#names.peek("model")}`));
  /** The names of this agent and of the others beside it. */
  readonly #agents: Names;
  readonly #name: string;
  readonly #prefix: string;
  readonly #names = new Names();
  #fail!: (error: unknown) => void;

  constructor(
    readonly job: Job,
    private readonly saved: SavedCalls,
    /** The messages with which the run begins. */
    readonly input: Message[],
    given: AgentOptions,
  ) {
    const scope = scopes.getStore();
    this.parent = scope?.run.job === job ? scope : undefined;
    const inherited = this.parent?.run.options;
    const { notify = inherited?.notify, topic } = given;
    const { approvalTimeout = inherited?.approvalTimeout, modelTimeout = inherited?.modelTimeout } = given;
    this.options = { topic, notify, approvalTimeout, modelTimeout };
    if (!agentsOfJobs.has(job)) agentsOfJobs.set(job, new Names());
    this.#agents = this.parent?.agents ?? agentsOfJobs.get(job)!;
    this.#name = given.name ?? "agent";
    this.#prefix = this.#agents.next(this.#name);
    this.calls = new ToolCalls(saved, this.#prefix);
    this.failure = new Promise((_, reject) => (this.#fail = reject));
  }

  /** Returns the name for the agent's next step with this label. */
  name(label: string): string {
    return `${this.#prefix}/${this.#names.next(label)}`;
  }

  /** Returns the digest that the agent saves with its first reply, by which a later run recognizes it under a new name. */
  async identify(): Promise<string | undefined> {
    if (this.#names.count("model") > 1) return undefined;
    return checkNotRenamed(this.saved, this.#agents, this.#name, this.input);
  }

  /** Whether this run has passed the ask of a call. */
  hasAsked(id: string): boolean {
    return this.#names.count(this.calls.label("approve", id)) > 0;
  }

  /** Calls a function of the application as a step. Every run gets its value or error, and its changes to `context`. */
  async once(label: string, work: () => unknown, context?: unknown, signal?: unknown): Promise<unknown> {
    let hasRun = false;
    const step = this.job.nestingStep(this.name(label), async () => {
      // A callback such as `onStart` runs before the first call of the model, and a renamed agent must not repeat it.
      if (!this.saved.has(`${this.#prefix}/model`)) await this.identify();
      hasRun = true;
      const before = snapshot(context);
      const outcome = await scopes.run({ run: this, agents: new Names(), signal }, () => this.#attempt(work));
      const changes = changesSince(before, context);
      return fitted(changes.length > 0 ? { ...outcome, changes } : outcome);
    });
    const outcome = (await step.catch((error: unknown) => new Promise(() => this.#fail(error)))) as Outcome;
    if (!hasRun) applyChanges(context, outcome.changes ?? []);
    return replay(outcome);
  }

  async #attempt(work: () => unknown): Promise<Outcome> {
    const { job } = this;
    const clean = (text: string) => shorten(job.mask(text));
    try {
      return { value: encodeOrKeep(await work()) };
    } catch (error) {
      if (error instanceof RetryError || error instanceof PermanentError || job.abortSignal.aborted) throw error;
      if (!(error instanceof Error)) return { thrown: [typeof error === "string" ? clean(error) : encodeOrKeep(error)] };
      return { error: { name: error.name, message: clean(error.message), text: clean(String(error)) } };
    }
  }

  /** Asks whether a tool may be called. */
  async approve(call: { toolCallId: string; toolName: string; input: unknown }, parse: ParseEdit): Promise<Decision> {
    const { notify, approvalTimeout: timeout } = this.options;
    const name = this.name(this.calls.label("approve", call.toolCallId));
    const schema = answerSchema(parse);
    const decision = await this.job.ask(name, toQuestion(call.toolName, call.input), { timeout, notify, schema });
    return decision ?? { approved: false, reason: "Nobody has approved this call in time." };
  }
}
