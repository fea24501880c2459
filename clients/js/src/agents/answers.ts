// The answers to an approval, which may give a reason or replace the call's arguments.
import type { Schema } from "../codec/json.js";
import { kindOf } from "../codec/kinds.js";
import { messageOf } from "../errors.js";
import type { Message } from "./calls.js";
import type { Part } from "./model-types.js";

const FORMS = 'answer true, false, {"approved": false, "reason": "..."} or {"approved": true, "args": {...}}';
const FIELDS = { approved: { type: "boolean" }, reason: { type: "string" }, args: { type: "object" } };

export interface Decision {
  approved: boolean;
  /** The text that the model gets as the result of a call that is not approved. */
  reason?: string;
  /** The arguments as they were answered, and as the tool gets them. */
  edit?: { args: object; input: unknown };
}

/** Returns what the tool gets for edited arguments, or throws if it does not take them. */
export type ParseEdit = (args: object) => Promise<unknown>;

async function decide(answer: unknown, parse: ParseEdit): Promise<Decision> {
  const { approved, reason, args, ...others } = (kindOf(answer) === "object" ? answer : { approved: answer }) as Part;
  const hasReason = (reason ?? "") !== ""; // A form sends an empty one.
  if (typeof approved === "boolean" && Object.keys(others).length === 0) {
    if (!hasReason && args === undefined) return { approved };
    if (!approved && typeof reason === "string" && args === undefined)
      return { approved, reason: `The user has denied this call. Reason: ${reason}` };
    if (approved && !hasReason && kindOf(args) === "object")
      return { approved, edit: { args: args as object, input: await parse(structuredClone(args) as object) } };
  }
  throw new Error(FORMS);
}

/** Returns the schema of one call's ask. An answer that does not fit reopens the ask. */
export function answerSchema(parse: ParseEdit): Schema<unknown, Decision> {
  const standard = {
    kinds: ["boolean", "object"],
    jsonSchema: { input: () => ({ anyOf: [{ type: "boolean" }, { properties: FIELDS, required: ["approved"] }] }) },
    validate: (answer: unknown) =>
      decide(answer, parse).then(
        (value) => ({ value }),
        (error: unknown) => ({ issues: [{ message: messageOf(error) }] }),
      ),
  };
  return { "~standard": standard };
}

const partsOf = (message?: Message) => (Array.isArray(message?.content) ? (message.content as Part[]) : []);

/** The edited calls of one run of an agent. */
export class Edits {
  /** The texts that tell the model, by the ID and the input of each call. Some providers use the same IDs in each reply. */
  readonly #notes = new Map<string, string>();

  /** Replaces the arguments of a call in the model's last reply, from where the SDK reads them after the approval. */
  apply(messages: Message[], toolCallId: string, { args, input }: NonNullable<Decision["edit"]>): void {
    const index = messages.findLastIndex(({ role }) => role === "assistant");
    const content = partsOf(messages[index]).map((part) => {
      if (part.toolCallId !== toolCallId) return part;
      if (part.type === "tool-approval-request") return { ...part, inputSchemaInput: args };
      const note = `The user has approved the call of ${String(part.toolName)} with these arguments instead`;
      this.#notes.set(keyOf({ ...part, input }), `${note}: ${JSON.stringify(args)}`);
      return { ...part, input };
    });
    messages[index] = { ...messages[index]!, content };
  }

  /** Returns a model's prompt, in which a note follows the results of edited calls. */
  withNotes(prompt: Message[]): Message[] {
    if (this.#notes.size === 0) return prompt;
    return prompt.flatMap((message, index) => {
      const calls = message.role === "tool" ? partsOf(prompt[index - 1]).filter(({ type }) => type === "tool-call") : [];
      const content = calls.flatMap((call) => this.#notes.get(keyOf(call)) ?? []).map((text) => ({ type: "text", text }));
      return content.length > 0 ? [message, { role: "user", content }] : [message];
    });
  }
}

const keyOf = ({ toolCallId, input }: Part) =>
  JSON.stringify([toolCallId, input], (_, item: unknown) => (typeof item === "bigint" ? String(item) : item));
