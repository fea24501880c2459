import "../src/runtime/context.js";
import { type Ask, Holdfast, type JobHandle, type Queue, Transcript } from "../src/index.js";
import { TestClient } from "../src/testing.js";
import type { FakeServer } from "../src/testing/server.js";

/** Returns a queue on a test client, with its server and the lines that it logs. */
export function setUp() {
  const logged: string[] = [];
  const log = (text: string) => void logged.push(text);
  const holdfast = new Holdfast({ logger: { warn: log, error: log } });
  const jobs = new TestClient(holdfast);
  return { holdfast, jobs, logged, queue: holdfast.queue("Q"), server: holdfast.client.fake as FakeServer };
}

/** Makes a queue on a test client treat changed values as it does with a server. */
export function acceptChangedValues(holdfast: Holdfast, name: string): Queue {
  const queue = holdfast.queue(name);
  Object.defineProperty(holdfast.client.queues.get(name), "strict", { value: false });
  return queue;
}

export async function collect<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const all: Item[] = [];
  for await (const item of items) all.push(item);
  return all;
}

/** Runs the jobs that are ready, and returns the asks that are then open. */
export async function openAsks({ jobs, queue }: { jobs: TestClient; queue: Queue }): Promise<Ask[]> {
  await jobs.advance(0);
  return collect(queue.asks());
}

/** Returns the text that a follower is left with at the job's end. */
export async function tokensOf(job: Pick<JobHandle, "follow">): Promise<string> {
  const transcript = new Transcript();
  for await (const event of job.follow({ topics: ["token"] })) transcript.add(event);
  return transcript.text("token");
}
