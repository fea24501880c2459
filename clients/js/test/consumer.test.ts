// The thread's half of a worker, against a scripted server on virtual time.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { headers } from "@nats-io/nats-core";
import { Consumer } from "../src/thread/consumer.js";
import type { InboxListener, Link } from "../src/thread/link.js";
import type { Reply } from "../src/transport.js";
import { decodeFields, encodeFields, toBytes } from "../src/wire.js";
import { virtualTime } from "./clock.js";

async function setUp(t: TestContext) {
  const advance = virtualTime(t);
  const server = {
    pulls: [] as number[],
    replies: [] as string[],
    stops: [] as string[],
    warnings: [] as string[],
    reachable: true,
    answer: (() => "") as (body: string) => string,
  };
  let listener: InboxListener;
  const link: Link = {
    connected: true,
    request({ subject, data }): Promise<Reply> {
      if (!server.reachable) return Promise.resolve({ failure: "no_reply", detail: "timeout" });
      if (!subject.endsWith(".many")) {
        return Promise.resolve({ data: toBytes('{"consumer":"workers","ack_wait":30e9}'), coalesced: false });
      }
      const bodies = decodeFields(data).filter((_, i) => i % 3 === 2);
      server.replies.push(...bodies);
      return Promise.resolve({ data: encodeFields(bodies.map(server.answer)), coalesced: true });
    },
    inbox(given) {
      listener = given;
      const request = (_: string, __: number, body: string) =>
        server.pulls.push((JSON.parse(body) as { batch: number }).batch);
      return { request, close: () => Promise.resolve() };
    },
    ping: () => Promise.resolve(server.reachable),
    problem: () => Promise.resolve(undefined),
    close: () => Promise.resolve(),
  };
  const timeouts = new Map([["slow", "10s"]]);
  const config = {
    queue: "Q",
    tenantToken: undefined,
    service: undefined,
    timeouts,
    concurrency: 4,
    grace: 25_000,
    name: "w",
  };
  const consumer = new Consumer(link, config, (event) => {
    if (event.op === "stop") server.stops.push(event.cause);
    if (event.op === "problem") server.warnings.push(event.message);
  });
  const done = consumer.run();
  await advance(0);
  const deliver = (count: number, task = "t") => {
    const fields = Array.from({ length: count }, (_, i) => [
      `q.${task}`,
      `$JS.ACK.Q.workers.1.${i}.${i}.0.0`,
      "",
      "",
    ]).flat();
    const coalesced = headers();
    coalesced.set("Holdfast-Jobs", String(count));
    listener.message({ subject: `inbox.${server.pulls.length}`, headers: coalesced, data: encodeFields(fields) });
    return advance(0);
  };
  const finish = (lease: number, body = "+ACK") => {
    consumer.leases.finish({ leases: [lease], headers: [""], bodies: [body] });
    return advance(0);
  };
  const outcomes = () => server.replies.filter((body) => body !== "+WPI");
  return { server, consumer, done, advance, deliver, finish, outcomes, reconnect: () => listener.connectionChanged() };
}

test("it pulls only for free slots, and returns jobs beyond them", async (t) => {
  const { server, deliver, finish, outcomes } = await setUp(t);
  await deliver(5);
  assert.deepEqual([server.pulls, outcomes()], [[4], ["+SNOOZE 0s"]]);
  for (const lease of [0, 1, 2, 3]) await finish(lease);
  assert.deepEqual(server.pulls, [4, 1, 1, 2]);
});

test("an outcome is repeated until it is answered, and replaced if its result is too large", async (t) => {
  const { server, deliver, finish, advance, outcomes } = await setUp(t);
  const answers = ["-ERR again", "-ERR too large"];
  server.answer = () => answers.shift() ?? "";
  await deliver(1);
  await finish(0, "+ACK 1");
  await advance(1000);
  assert.match(outcomes().join("|"), /^\+ACK 1\|\+ACK 1\|\+TERM .*handler succeeded[^|]*$/);
});

test("a lost lease is no failure for a repeated snooze", async (t) => {
  const { server, consumer, deliver, advance } = await setUp(t);
  const answers = ["-ERR again", "-ERR lease lost"];
  server.answer = () => answers.shift() ?? "";
  await deliver(1);
  const answer = consumer.leases.ask(0, "", "+SNOOZE 1s");
  await advance(1000);
  assert.equal(await answer, "");
});

test("a handler that ignores its timeout is failed 15 s later, and keeps its slot", async (t) => {
  const { server, consumer, deliver, finish, advance, outcomes } = await setUp(t);
  await deliver(1, "slow");
  await advance(10_100);
  assert.deepEqual([server.stops, outcomes()], [["timeout"], []]);
  await advance(15_000);
  assert.match(server.replies.at(-1)!, /^-NAK .*timeout/);
  const count = server.replies.length;
  await advance(10_000);
  assert.equal(consumer.leases.running, 1);
  await finish(0);
  assert.equal(server.replies.length, count);
});

test("a job whose lease cannot be renewed is stopped before the lease ends", async (t) => {
  const { server, deliver, advance } = await setUp(t);
  await deliver(1);
  server.reachable = false;
  await advance(19_500);
  assert.deepEqual(server.stops, []);
  await advance(1000);
  assert.deepEqual(server.stops, ["unrenewed"]);
});

test("the end of an outage is logged if its start was", async (t) => {
  const { server, advance, reconnect } = await setUp(t);
  reconnect();
  await advance(1000);
  assert.deepEqual(server.warnings, []);
  server.reachable = false;
  reconnect();
  await advance(5000);
  server.reachable = true;
  await advance(5000);
  assert.deepEqual(server.warnings, [
    "waiting for the server: timeout",
    "the server is available, and the worker continues",
  ]);
});

test("a shutdown waits for the grace period, and then returns the rest", async (t) => {
  const { server, consumer, done, deliver, finish, advance, outcomes } = await setUp(t);
  await deliver(2);
  consumer.stop();
  await advance(24_000);
  await finish(0);
  assert.deepEqual([server.stops, server.pulls], [[], [4]]);
  await advance(4000);
  await done;
  assert.deepEqual([server.stops, outcomes()], [["shutdown"], ["+ACK", "+SNOOZE 0s"]]);
});
