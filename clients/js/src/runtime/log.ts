// The log of a client.
import { describe } from "../errors.js";

export type Warn = (message: string) => void;

const MAX_REMEMBERED = 1000;

/** Formats a log entry, so that no text in it can control a terminal or pass for another entry. */
export function toLogEntry(message: string): string {
  const escape = (character: string) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  const escaped = message.replace(/(?![\n\t])[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu, escape);
  return `holdfast: ${escaped.replace(/\n(?! {4})/g, "\n    ")}`;
}

export class Log {
  readonly #warned = new Set<string>();

  constructor(private readonly logger: Record<"warn" | "error", Warn>) {}

  /** It never throws. */
  write(level: "warn" | "error", message: string): void {
    try {
      this.logger[level](toLogEntry(message));
    } catch (thrown) {
      console.error(toLogEntry(`the logger failed: ${describe(thrown)}`));
    }
  }

  /** Logs a warning, unless it has been logged before. */
  readonly once: Warn = (message) => this.onceFor(message, message);

  /** Logs a warning, unless one with this key has been logged before. */
  onceFor(key: string, message: string): void {
    if (this.#warned.has(key)) return;
    if (this.#warned.size === MAX_REMEMBERED) this.#warned.clear();
    this.#warned.add(key);
    this.write("warn", message);
  }
}
