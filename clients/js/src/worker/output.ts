// Turns a handler's calls of emit and log into lines, each with its scope.
import { LOG_TOPIC } from "../codec/output.js";
import { byteLength, CANCELLED, cut, LEASE_LOST } from "../codec/wire.js";
import { invalid, messageOf } from "../errors.js";
import { platform } from "../runtime/platform.js";
import { StepTry } from "../workflow/scope.js";
import { joinLine, readLevel } from "./log-arguments.js";
import { GAP, OutputBuffer } from "./output-buffer.js";
import type { Run } from "./run.js";

const MAX_VALUE = 64 << 10;
const MAX_KEYS = 10_000;
const KEY_LENGTH = 12;
const NO_HISTORY =
  'its output and log are not stored, because the queue has no history; run "holdfast queue edit --history"';

export function checkTopic(topic: string): void {
  if (typeof topic === "string" && /^[^\s\p{Cc}\p{Cs}]+$/u.test(topic) && byteLength(topic) <= 255) return;
  throw invalid(`the topic ${JSON.stringify(topic)} must have 1 to 255 bytes, without spaces or control characters`);
}

/** Outside Node, only the test client runs handlers, and it takes keys of any length. */
const toKey = (text: string) => platform.sha256?.(text).slice(0, KEY_LENGTH) ?? text;

function shorten(text: string): string {
  if (text.length < MAX_VALUE && byteLength(JSON.stringify(text)) <= MAX_VALUE) return text;
  let kept = cut(text, MAX_VALUE - 16);
  while (byteLength(JSON.stringify(`${kept}…`)) > MAX_VALUE) kept = cut(kept, Math.floor(byteLength(kept) * 0.9));
  return `${kept}…`;
}

export class Output {
  readonly buffer: OutputBuffer;
  /** How often a workflow has emitted each value outside its steps, by the key of the first time. */
  readonly #repeats = new Map<string, number>();
  #keyCount = 0;
  readonly #storedKeys: Set<string>;

  constructor(
    private readonly run: Run,
    private readonly isWorkflow: boolean,
  ) {
    const { leases, clock, delivery, headers } = run;
    if (leases.lacksHistory) run.warn(NO_HISTORY);
    this.#storedKeys = new Set(headers["Holdfast-Journal-Emitted"]?.match(/.{12}/g));
    this.buffer = new OutputBuffer({
      clock,
      maxPayload: leases.maxPayload ?? Infinity,
      flush: async (header) => {
        const answer = await leases.ask(delivery.lease, header, "+WPI", false).catch(() => LEASE_LOST);
        if (answer === CANCELLED && !this.buffer.closed) run.stop("cancelled");
        return answer;
      },
      overflowed: () => run.warn("a job emits faster than the server stores, so lines are dropped; emit less, or pause"),
    });
  }

  emit(topic: string, value: unknown): void {
    if (this.buffer.closed) return;
    const step = StepTry.current(this.run);
    if (step?.ended) {
      const problem = `step "${step.name}" has emitted after its function ended, so the value is dropped`;
      return this.run.warn(`${problem}; await the whole stream inside the step`, "late output");
    }
    const json = this.#encode(topic, value);
    if (json === undefined) return;
    const fields = `"topic":${JSON.stringify(topic)},"value":${json}`;
    if (step) {
      if (!this.#add(`{${fields},"step":${JSON.stringify(step.name)}}`)) return;
      step.withdraw ??= () => this.buffer.add(JSON.stringify({ type: "void", step: step.name }), false);
    } else if (this.isWorkflow) {
      const key = this.#newKey(topic, json);
      if (key) this.#add(`{${fields},"once":${JSON.stringify(key)}}`);
    } else {
      this.#add(`{${fields}}`);
    }
  }

  log(text: unknown, second: unknown, details: unknown[]): void {
    const level = readLevel(second ?? "info");
    if (!level) {
      const problem = "the second argument of job.log is not a level, so it is appended to the text";
      this.run.warn(`${problem}; the levels are debug, info, warn and error`);
    }
    const step = StepTry.current(this.run);
    if (!step && this.run.replaying) return;
    const value = shorten(joinLine(level ? [text, ...details] : [text, second, ...details]));
    this.#add(JSON.stringify({ topic: LOG_TOPIC, value, level: level ?? "info", time: Date.now(), step: step?.name }));
  }

  #encode(topic: string, value: unknown): string | undefined {
    try {
      checkTopic(topic);
      if (topic === LOG_TOPIC) throw invalid('the topic "log" is reserved; use job.log, or another topic');
    } catch (error) {
      return void this.#drop("topic", messageOf(error));
    }
    const what = `a value of the topic "${topic}"`;
    try {
      const json = this.run.values.encodeOutput(value ?? null, what);
      if (byteLength(json) <= MAX_VALUE) return json;
      this.#drop("size", `${what} exceeds 64 KiB; emit it in parts, or emit a reference`);
    } catch (error) {
      this.#drop("JSON", messageOf(error));
    }
    return undefined;
  }

  /** Returns the key of a value outside a workflow's steps, unless it need not be sent. */
  #newKey(topic: string, json: string): string | undefined {
    if (++this.#keyCount > MAX_KEYS) {
      return void this.#drop("keys", "a workflow can emit 10,000 values outside its steps; emit inside a step, or restart");
    }
    const first = toKey(`${topic}\n1\n${json}`);
    const count = (this.#repeats.get(first) ?? 0) + 1;
    this.#repeats.set(first, count);
    const key = count === 1 ? first : toKey(`${topic}\n${count}\n${json}`);
    return this.#storedKeys.has(key) ? undefined : key;
  }

  #add(line: string): boolean {
    const fits = this.buffer.accepts(line);
    if (fits) this.buffer.add(line);
    else this.#drop("size", "it is too large for the server's max_payload; emit it in parts");
    return fits;
  }

  #drop(kind: string, cause: string): void {
    this.buffer.add(GAP);
    this.run.warn(`a line of output is dropped: ${cause}`, `output ${kind}`);
  }
}
