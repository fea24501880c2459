// No confirmed message is lost to a `receive` whose value the handler never gets.
import assert from "node:assert/strict";
import { test } from "node:test";
import "../src/runtime/context.js";
import { Holdfast, type Job } from "../src/index.js";
import { TestClient } from "../src/testing.js";
import type { FakeServer } from "../src/testing/server.js";

/** Runs a workflow that gets messages after 90 minutes, and returns its result and the messages of the dead letters. */
async function play(handler: (job: Job, server: FakeServer) => Promise<unknown>, messages: unknown[] = ["hello"]) {
  const holdfast = new Holdfast({ logger: { warn() {}, error() {} } });
  const jobs = new TestClient(holdfast);
  const server = holdfast.client.fake as FakeServer;
  const flow = holdfast.queue("Q").workflow("w", (_: void, job) => handler(job, server));
  const handle = await flow.enqueue();
  await jobs.advance("90m");
  for (const message of messages) await handle.send("chat", message);
  const result = await handle.result();
  return [result, server.jobs.slice(1).map(({ journal }) => journal.unread())];
}

const races: Record<string, (text: Promise<unknown>, nap: Promise<unknown>) => Promise<unknown>> = {
  race: (text, nap) => Promise.race([text, nap]),
  any: (text, nap) => Promise.any([nap, text]),
  then: (text, nap) => Promise.race([nap.then(() => undefined), text.then((value) => value)]),
  "by hand": (text, nap) => new Promise((resolve) => [text, nap].forEach((member) => void member.then(resolve))),
};

for (const [name, race] of Object.entries(races)) {
  test(`the loser of a race leaves the message to the next receive: ${name}`, async () => {
    const got = await play(async (job) => {
      const seen = [];
      for (const turn of [0, 1, 2])
        seen.push(await race(job.receive(`text-${turn}`, "chat"), job.sleep(`nap-${turn}`, "1h")));
      return seen.map(String);
    });
    assert.deepEqual(got, [["undefined", "hello", "undefined"], []]);
  });
}

test("the message of a loser that is never awaited becomes a dead letter", async () => {
  const got = await play(async (job) => {
    await Promise.race([job.waitForAny("text", { topics: ["chat"] }), job.step("quick", () => 1)]);
    await job.sleep("pause", "2h");
    return "idle";
  });
  assert.deepEqual(got, ["idle", [{ chat: 1 }]]);
});

test("a loser gets its message when it is awaited or raced again", async () => {
  for (const again of [(text: Promise<unknown>) => text, (text: Promise<unknown>) => Promise.race([text])]) {
    const got = await play(async (job) => {
      const text = job.receive("text", "chat");
      await Promise.race([text, job.sleep("nap", "1h")]);
      await job.sleep("remind", "1h");
      const value = await again(text);
      return value;
    });
    assert.deepEqual(got, ["hello", []]);
  }
});

test("a loser that has another listener gets its message", async () => {
  const listeners = [async (text: Promise<unknown>) => await text, (text: Promise<unknown>) => text.then((value) => value)];
  for (const listen of listeners) {
    const got = await play(async (job) => {
      const text = job.receive("text", "chat");
      const seen: unknown[] = [];
      void listen(text).then((value) => seen.push(value));
      await Promise.race([text, job.sleep("nap", "1h")]);
      await job.sleep("pause", "1h");
      return seen;
    });
    assert.deepEqual(got, [["hello"], []]);
  }
});

test("receives that are awaited together get successive messages", async () => {
  const handler = (job: Job) => Promise.all([job.receive("a", "chat"), job.sleep("nap", "1h"), job.receive("b", "chat")]);
  assert.deepEqual(await play(async (job) => (await handler(job)).map(String), [1, 2]), [["1", "undefined", "2"], []]);
});

test("a message that is taken while the handler returns is unread again", async () => {
  const handler = (job: Job, server: FakeServer) =>
    new Promise((resolve) => {
      const ask = server.ask.bind(server);
      server.ask = (lease, headers, body) => {
        if (body.includes('"take"')) resolve("ended");
        return ask(lease, headers, body);
      };
      void job.receive("text", "chat");
    });
  assert.deepEqual(await play(handler, [1, 2]), ["ended", [{ chat: 2 }]]);
});
