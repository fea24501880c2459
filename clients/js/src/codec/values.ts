// Decides what happens to a value that JSON changes: it travels with a warning, or it is rejected.
import type { Log } from "../runtime/log.js";
import { type Change, describeChange, rejection, toJson } from "./json.js";

/** How many changes a warning names. */
const MAX_NAMED = 3;

/** The queue that values are sent to. A test client rejects what would otherwise get a warning. */
interface ValueQueue {
  readonly name: string;
  readonly log: Log;
  readonly strict: boolean;
}

/** Encodes the values of one task, or the signals and messages of one queue. It logs at most one warning for them. */
export class Values {
  constructor(
    private readonly queue: ValueQueue,
    private readonly owner: string,
  ) {}

  /**
   * Encodes arguments, a signal or a message. Their sender can still react, so any change is an error.
   *
   * @param replayed They belong to a map that has begun, and must stay acceptable unless they lose all their content.
   */
  encodeInput(value: unknown, what: string, replayed = false): string {
    if (replayed) return this.#encode(value, what, what, true);
    return toJson(value, what, (key, item, original) => {
      const change = describeChange(item, original, true);
      if (change) throw rejection(key, change.name);
    });
  }

  /** Encodes the value of finished work, which a rejection would only repeat. `subject` replaces `what` in an error. */
  encodeOutput(value: unknown, what: string, subject = what): string {
    return this.#encode(value, what, subject, false);
  }

  #encode(value: unknown, what: string, subject: string, input: boolean): string {
    let changes: Map<string, string> | undefined;
    const text = toJson(value, subject, (key, item, original) => {
      const change = describeChange(item, original, input);
      if (!change) return;
      this.#check(key, change, input);
      changes ??= new Map();
      if (changes.size === MAX_NAMED || changes.has(change.name)) return;
      changes.set(change.name, `${key} is ${change.name}, which arrives as ${change.arrival}`);
    });
    if (changes) {
      const owner = `${this.owner} in queue ${this.queue.name}`;
      const advice = "It is accepted, and further changes are not logged. Convert it to a string or plain data";
      this.queue.log.onceFor(owner, `${owner}: JSON changes ${what} (${[...changes.values()].join("; ")}). ${advice}`);
    }
    return text;
  }

  #check(key: string, { name, harm }: Change, input: boolean): void {
    if ((harm !== "minor" && this.queue.strict) || (harm === "lost" && input)) throw rejection(key, name);
  }
}
