// The events of a job's output, and the lines that they add up to.
import { LOG_TOPIC, type LogLevel } from "../codec/output.js";

/** A value of `job.emit`, or in the topic `log` a text of `job.log`. */
export interface OutputLine {
  kind: "line";
  position: number;
  topic: string;
  value: unknown;
  /** The innermost step that has emitted it. */
  step?: string | undefined;
  /** Only a log line has a level, a time in Unix milliseconds, and an attempt. */
  level?: LogLevel | undefined;
  time?: number | undefined;
  attempt?: number | undefined;
}

/** An event of `JobHandle.follow`. It is plain data, so you can pass it on as JSON. */
export type OutputEvent =
  | OutputLine
  /** A try has failed. Drop the values from `since` on that have this `step`, or with `all` any step. Log lines stay. */
  | { kind: "void"; position: number; step?: string | undefined; since: number; all: boolean }
  /** Lines are missing here. With `reset`, drop all that you have, because the oldest stored line follows. */
  | { kind: "gap"; position: number; reset: boolean; reason?: string | undefined }
  /** The last event. If the output is `incomplete`, use the job's result instead. */
  | { kind: "end"; position: number; state: "done" | "dead" | "cancelled"; incomplete: boolean };

/**
 * Collects the output of a job, without the lines of its failed tries.
 *
 * @example
 * const transcript = new Transcript();
 * for await (const event of handle.follow({ after: transcript.position })) {
 *   transcript.add(event);
 *   show(transcript.text("token"));
 * }
 */
export class Transcript {
  /** The lines that count, oldest first. */
  lines: OutputLine[] = [];
  /** The `after` with which to continue. */
  position = 0;
  /** Lines are missing, or are not those of the run that has finished the job. */
  incomplete = false;
  ended = false;

  add(event: OutputEvent): void {
    this.position = event.position;
    this.ended = event.kind === "end";
    if (event.kind === "line") {
      this.lines.push(event);
    } else if (event.kind === "void") {
      const inScope = (line: OutputLine) => line.topic !== LOG_TOPIC && (event.all || line.step === event.step);
      this.lines = this.lines.filter((line) => line.position < event.since || !inScope(line));
    } else if (event.kind === "gap") {
      this.incomplete = true;
      if (event.reset) this.lines = [];
    } else {
      this.incomplete ||= event.incomplete;
    }
  }

  values(topic: string): unknown[] {
    return this.lines.filter((line) => line.topic === topic).map(({ value }) => value);
  }

  /** Joins the values of a topic that are strings, such as a model's tokens. */
  text(topic: string): string {
    const strings = this.values(topic).filter((value) => typeof value === "string");
    return strings.join("");
  }
}
