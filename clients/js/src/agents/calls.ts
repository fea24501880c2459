// Holds an agent to what its job has saved, whatever a deploy has changed.
import { createHash } from "node:crypto";
import { pause } from "../transport/transport.js";
import type { SavedCalls } from "../workflow/workflow.js";
import type { Part } from "./model-types.js";
import { encode } from "./values.js";

/** Captures the name of the agent, and the number of its run under that name. */
const FIRST_MODEL_STEP = /^(.*?)(?:#(\d+))?\/model$/s;
/** A parallel agent must begin before the workflow has made no call for one second. */
const POLLS = 20;
const POLL_TIME = 50;

export interface Message {
  role: string;
  content: unknown;
}

/** Numbers the repeats of a name. */
export class Names {
  readonly #counts = new Map<string, number>();

  next(name: string): string {
    const numbered = this.peek(name);
    this.#counts.set(name, this.count(name) + 1);
    return numbered;
  }

  peek(name: string): string {
    return this.count(name) === 0 ? name : `${name}#${this.count(name) + 1}`;
  }

  count(name: string): number {
    return this.#counts.get(name) ?? 0;
  }

  all(): string[] {
    return [...this.#counts.keys()];
  }
}

/** What the journal has for a call of a tool. */
interface CallState {
  isAsked: boolean;
  hasBegun: boolean;
  /** A rule of `toolApproval` has denied it. */
  isDenied: boolean;
}

/** The tool calls of one run of an agent. */
export class ToolCalls {
  readonly #ids = new Names();
  /** The tools of the last reply's calls, by their IDs, until the SDK accepts each call. */
  readonly #pending = new Map<string, string>();

  constructor(
    private readonly saved: SavedCalls,
    private readonly prefix: string,
  ) {}

  /**
   * Replaces each ID in a new reply that could make its call pass for another one, which may be approved or begun.
   * That is an ID which the reply has twice, or which extends another by a separator of names, as `a/b` extends `a`.
   */
  withSeparateIds(content: Part[]): Part[] {
    const earlier = this.#ids.all();
    const calls = content.filter(({ type }) => type === "tool-call");
    const taken = calls.filter((call) => call.providerExecuted).map((call) => String(call.toolCallId));
    const extend = (long: string, short: string) => long.startsWith(short) && /[/#:@]/.test(long.charAt(short.length));
    const clashes = (id: string) =>
      taken.includes(id) || [...earlier, ...taken].some((other) => extend(id, other) || extend(other, id));
    return content.map((part) => {
      if (part.type !== "tool-call" || part.providerExecuted) return part;
      const given = String(part.toolCallId);
      let toolCallId = given;
      for (let number = 2; clashes(toolCallId); number++) toolCallId = `${given.replace(/[^\w-]/g, "_")}_${number}`;
      taken.push(toolCallId);
      return { ...part, toolCallId };
    });
  }

  /** Records a call in the model's reply. */
  add(tool: string, id: string): void {
    this.#ids.next(id);
    this.#pending.set(id, tool);
  }

  /** Returns the label of a step or ask that belongs to a call. Some providers use the same IDs in each reply. */
  label(kind: string, id: string): string {
    const count = this.#ids.count(id);
    return count > 1 ? `${kind}:${id}@${count}` : `${kind}:${id}`;
  }

  state(tool: string, id: string): CallState {
    const has = (kind: string) => this.saved.has(`${this.prefix}/${this.label(kind, id)}`);
    return { isAsked: has("approve"), hasBegun: has(tool), isDenied: has("deny") };
  }

  /** Records that the SDK has found a tool for a call. After `repairToolCall`, that may be another one than the model's. */
  async accept(tool: string, id: string): Promise<void> {
    const called = this.#pending.get(id) ?? tool;
    this.#pending.delete(id);
    if (called !== tool && this.state(called, id).hasBegun) await this.#putOff(called);
  }

  /** Puts the job off if the SDK has passed over a saved call. */
  async checkAccepted(): Promise<void> {
    for (const [id, tool] of this.#pending) {
      const { isAsked, hasBegun } = this.state(tool, id);
      if (isAsked || hasBegun) await this.#putOff(tool);
    }
    this.#pending.clear();
  }

  /** It stays pending, so that no `catch` block runs. */
  #putOff(tool: string): Promise<never> {
    const problem = `the job has saved a call of the tool "${tool}", which is missing or rejects the call's arguments`;
    this.saved.putOff(`agent "${this.prefix}"`, `${problem}; restore the tool, and keep it until its jobs have ended`);
    return new Promise(() => {});
  }
}

/** The label of a tool's step or ask has a colon. */
function hasCalledTools(saved: SavedCalls, firstStep: string): boolean {
  const prefix = firstStep.slice(0, -"model".length);
  return saved.names().some((name) => name.startsWith(prefix) && name.includes(":", prefix.length));
}

/**
 * Returns the digest of a new agent's input. It puts the job off if the agent may repeat a saved run that does not begin.
 * That is a run with the same input, or a run of another agent that has called a tool. Such a run gets time to begin,
 * because a parallel agent may begin late.
 */
export async function checkNotRenamed(saved: SavedCalls, agents: Names, agent: string, input: Message[]): Promise<string> {
  const contents = input.filter(({ role }) => role !== "system").map(({ content }) => content);
  const digest = createHash("sha256")
    .update(JSON.stringify(encode(contents)))
    .digest("hex")
    .slice(0, 16);
  let polls = 0;
  for (const { name, value } of saved.list()) {
    const [, old, number = 1] = FIRST_MODEL_STEP.exec(name) ?? [];
    if (old === undefined) continue;
    const hasBegun = () => agents.count(old) >= Number(number);
    if (hasBegun() || !value.includes('"digest":"')) continue;
    const mayRepeat = value.includes(`"digest":"${digest}"`) || (old !== agent && hasCalledTools(saved, name));
    while (mayRepeat && !hasBegun()) {
      if (polls === POLLS) {
        const remedy = `pass { name: "${old}" } to runAgent, or raise the workflow's version and branch on job.version`;
        throw saved.putOff(`agent "${agent}"`, `it would run in place of the saved agent "${old}"; ${remedy}`);
      }
      const reached = saved.reached();
      await pause(POLL_TIME);
      polls = saved.reached() === reached ? polls + 1 : 0;
    }
  }
  return digest;
}
