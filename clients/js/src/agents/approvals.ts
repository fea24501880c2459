// Decides whether a call needs approval. What the job has saved for the call takes precedence over the code.
import type { AgentRun } from "./run.js";

type Callback = (...args: unknown[]) => unknown;
type Status = string | { type: string } | undefined;

/** The last argument of a function that gets a call. A rule for all tools gets `toolCall`. */
interface CallEvent {
  toolCallId: string;
  toolCall?: { toolCallId: string; toolName: string };
}

const evaluate = (setting: unknown, args: unknown[]) =>
  typeof setting === "function" ? (setting as Callback)(...args) : setting;

/** Returns a tool's `needsApproval`. */
export function boundFlag(run: AgentRun, tool: string, flag: unknown): Callback {
  return async (...args) => {
    const { toolCallId } = args.at(-1) as CallEvent;
    await run.calls.accept(tool, toolCallId);
    const isNeeded = Boolean(await evaluate(flag, args));
    const { isAsked, hasBegun, isDenied } = run.calls.state(tool, toolCallId);
    return isAsked || (isNeeded && !hasBegun && !isDenied);
  };
}

/** Returns the `toolApproval` of one tool, or of all. The SDK evaluates it again after an approval, when it may still deny. */
export function boundRule(run: AgentRun, rule: unknown, name = ""): Callback {
  return async (...args) => {
    const event = args.at(-1) as CallEvent;
    const { toolCallId, toolName } = event.toolCall ?? { ...event, toolName: name };
    await run.calls.accept(toolName, toolCallId);
    const status = (await evaluate(rule, args)) as Status;
    const type = typeof status === "string" ? status : status?.type;
    const { isAsked, hasBegun, isDenied } = run.calls.state(toolName, toolCallId);
    if (isAsked && !run.hasAsked(toolCallId)) return "user-approval";
    if (hasBegun) return type === "approved" ? status : undefined;
    return isDenied || type === "denied" ? run.once(run.calls.label("deny", toolCallId), () => status) : status;
  };
}

/** Returns a tool's `execute`. A deploy may have removed the rule that has denied a call. */
export function unlessDenied(run: AgentRun, tool: string, execute: Callback): Callback {
  return (...args) => {
    const { toolCallId } = args.at(-1) as CallEvent;
    if (run.calls.state(tool, toolCallId).isDenied) throw new Error("This call was denied.");
    return execute(...args);
  };
}
