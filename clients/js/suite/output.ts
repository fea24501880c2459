// The suite's task that streams, and its follower.
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { type Job, type JobHandle, Transcript } from "@holdfast-mq/client";

export async function stream(
  args: Record<"steps" | "count" | "bytes" | "ms" | "fail", number>,
  job: Job,
): Promise<string[]> {
  const attempt = async () => {
    const tag = randomUUID().slice(0, 8);
    for (let i = 0; i < args.count; i++) {
      job.emit("token", `${tag}:${i}:${"x".repeat(args.bytes)}`);
      if (args.ms > 0) await sleep(args.ms);
    }
    if (Math.random() < args.fail) throw new Error("the stream broke");
    return tag;
  };
  if (args.steps === 0) return [await attempt()];
  const tags: string[] = [];
  for (let step = 0; step < args.steps; step++) {
    tags.push(await job.step(`step-${step}`, attempt));
    job.emit("saved", tags.at(-1));
  }
  return tags;
}

export interface FollowCommand {
  topics?: string[];
  reconnect?: number;
  until?: number;
}

export async function follow(handle: JobHandle, { topics, reconnect, until }: FollowCommand): Promise<object> {
  const transcript = new Transcript();
  let [gap, state, left] = [false, "", until || Infinity];
  while (!transcript.ended && left > 0) {
    let events = 0;
    for await (const event of handle.follow({ topics, after: transcript.position })) {
      transcript.add(event);
      if (event.kind === "gap") gap = true;
      if (event.kind === "end") state = event.state;
      if (event.kind === "line" && --left === 0) break;
      if (event.position > 0 && ++events === reconnect) break;
    }
  }
  const lines = transcript.lines.map(({ topic, value, level, attempt }) => ({ topic, value, level, attempt }));
  return { lines, gap, incomplete: transcript.incomplete, state };
}
