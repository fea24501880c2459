// The thread's half of a worker, against a scripted server on virtual time.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { headers } from "@nats-io/nats-core";
import { decodeFields, encodeFields, toBytes } from "../src/codec/wire.js";
import type { InboxListener, Link } from "../src/transport/link.js";
import type { Reply } from "../src/transport/transport.js";
import { Consumer } from "../src/worker/thread/consumer.js";
import { Exchange } from "../src/worker/thread/exchange.js";
import { LoopReporter } from "../src/worker/thread/loop.js";
import { virtualTime } from "./clock.js";

async function setUp(t: TestContext, exitOnHang = true) {
  const advance = virtualTime(t);
  const server = {
    pulls: [] as number[],
    /** Whether each pull leases ahead. */
    ahead: [] as boolean[],
    roundTrip: 0,
    replies: [] as string[],
    unstarted: 0,
    stops: [] as string[],
    warnings: [] as string[],
    /** The requests in each write. Like nats.js, the link writes in a microtask. */
    writes: [] as string[][],
    declared: '{"consumer":"workers","ack_wait":30e9}',
    reachable: true,
    servesPulls: true,
    answer: (() => "") as (body: string) => string,
  };
  const unwritten: string[] = [];
  const write = (request: string) =>
    unwritten.push(request) === 1 && queueMicrotask(() => server.writes.push(unwritten.splice(0)));
  let listener: InboxListener;
  const link: Link = {
    connected: true,
    offline: "",
    flush: () => Promise.resolve(),
    request({ subject, data }): Promise<Reply> {
      if (!server.reachable) return Promise.resolve({ failure: "no_reply", detail: "timeout" });
      if (!subject.endsWith(".many")) {
        return Promise.resolve({ data: toBytes(server.declared), coalesced: false });
      }
      const bodies = decodeFields(data).filter((_, i) => i % 3 === 2);
      write("replies");
      server.replies.push(...bodies);
      server.unstarted += decodeFields(data).filter((field) => field.includes("X-Holdfast-Unstarted: true")).length;
      const reply = { data: encodeFields(bodies.map(server.answer)), coalesced: true };
      return server.roundTrip
        ? new Promise((resolve) => setTimeout(resolve, server.roundTrip, reply))
        : Promise.resolve(reply);
    },
    inbox(given) {
      listener = given;
      const request = (_: string, token: number, body: string) => {
        const { batch, expires } = JSON.parse(body) as { batch: number; expires: number };
        const status = { subject: `inbox.${token}`, headers: headers(408, "Request Timeout"), data: new Uint8Array() };
        write("pull");
        server.pulls.push(batch);
        server.ahead.push(body.includes('"holdfast_ahead":true'));
        setTimeout(() => server.servesPulls && listener.message(status), expires / 1e6);
      };
      return { request, close: () => Promise.resolve() };
    },
    ping: () => Promise.resolve(server.reachable),
    problem: () => Promise.resolve(undefined),
    close: () => Promise.resolve(),
  };
  const timeouts = new Map([["slow", "10s"]]);
  const exchange = new Exchange();
  const loop = new LoopReporter();
  /** The application's thread. The handler of the lease `blocker` blocks it. */
  const app = { blocker: NaN, blocked: false, log: [] as string[], exited: false };
  const config = {
    queue: "Q",
    tenantToken: undefined,
    service: undefined,
    timeouts,
    failureTasks: new Map(),
    taskOptions: new Map(),
    concurrency: 4,
    grace: 25_000,
    name: "w",
    healthListen: undefined,
    keepHealthPort: false,
    exitOnHang,
    earlierSubprocesses: [],
    worker: 1,
    exchange: exchange.memory,
    loop: loop.cells,
  };
  const emergency = { log: (line: string) => app.log.push(line), exit: () => (app.exited = true) };
  const unblock = () => {
    app.blocked = false;
    loop.leave();
    loop.pulse();
  };
  const consumer = new Consumer(link, config, emergency, (event) => {
    if (event.op === "pulse" && !app.blocked) loop.pulse();
    for (let i = 0; event.op === "jobs" && i < event.fields.length / 4 && !app.blocked; i++) {
      exchange.claim(event.firstLease + i);
      app.blocked = event.firstLease + i === app.blocker;
      if (app.blocked) loop.enter(1, app.blocker);
    }
    if (event.op === "stop") server.stops.push(event.cause);
    if (event.op === "unread") server.warnings.push(`${event.subject}: ${event.unread.outcome}`);
    if (event.op === "problem") server.warnings.push(event.message);
  });
  const done = consumer.run();
  await advance(0);
  const deliver = (count: number, task = "t", header = "") => {
    const fields = Array.from({ length: count }, (_, i) => [
      `q.${task}`,
      `$JS.ACK.Q.workers.1.${i}.${i}.0.1000`,
      header,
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
  return {
    server,
    app,
    exchange,
    unblock,
    consumer,
    done,
    advance,
    deliver,
    finish,
    outcomes,
    decline: (token: number) =>
      listener.message({ subject: `inbox.${token}`, headers: headers(404, "No Messages"), data: new Uint8Array() }),
    reconnect: () => listener.connectionChanged(),
  };
}

test("it pulls only for free slots, and returns jobs beyond them", async (t) => {
  const { server, deliver, finish, outcomes } = await setUp(t);
  await deliver(5);
  assert.deepEqual([server.pulls, outcomes()], [[4], ["+SNOOZE 0s"]]);
  assert.equal(server.unstarted, 1);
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
  assert.match(outcomes().join("|"), /^\+ACK 1\|\+ACK 1\|\+ACK not stored: its 1 bytes[^|]*$/);
});

test("a workflow's success reports its unread messages, or is replaced if its result is too large", async (t) => {
  const { server, deliver, finish, outcomes } = await setUp(t);
  const answers = ['+UNREAD {"outcome":"done","topics":{"chat":2}}', "-ERR too large"];
  server.answer = () => answers.shift() ?? "";
  await deliver(2);
  await finish(0, "+DONE {}");
  assert.deepEqual(server.warnings, ["q.t: done"]);
  await finish(1, "+DONE {}\n123");
  assert.match(outcomes().slice(2).join("|"), /^\+DONE {}\nnot stored: its 3 bytes[^|]*$/);
});

test("a lost lease is no failure for a repeated snooze", async (t) => {
  const { server, consumer, deliver, advance } = await setUp(t);
  const answers = ["-ERR again", "-ERR lease lost"];
  server.answer = () => answers.shift() ?? "";
  await deliver(1);
  const answer = consumer.leases.ask(0, "", "+SNOOZE 1s", true);
  await advance(1000);
  assert.equal(await answer, "");
});

test("the job of an abandoned handler gets the known cause of its timeout", async (t) => {
  const { consumer, deliver, advance, outcomes } = await setUp(t);
  await deliver(1, "slow");
  await advance(11_000);
  consumer.leases.explainTimeout(0, "outside any durable call");
  await advance(16_000);
  assert.deepEqual(outcomes(), ["-NAK HoldfastError: outside any durable call"]);
});

test("a handler that ignores its timeout is abandoned 15 s later", async (t) => {
  const { server, consumer, deliver, finish, advance, outcomes } = await setUp(t);
  await deliver(1, "slow");
  await advance(10_100);
  assert.deepEqual([server.stops, outcomes()], [["timeout"], []]);
  await advance(15_000);
  assert.match(server.replies.at(-1)!, /^-NAK .*timed out.*did not stop/);
  assert.match(server.warnings.join(), /job 0 of task slow .*abandoned/);
  const count = server.replies.length;
  await advance(10_000);
  assert.deepEqual([consumer.leases.running, consumer.problem], [0, undefined]);
  await finish(0);
  assert.equal(server.replies.length, count);
});

for (const [header, task, returns] of [
  ["Holdfast-Key: k", "slow", false],
  ["Holdfast-Key: k", "slow", true],
  ["Holdfast-Tenant: acme", "t", false],
] as const) {
  test(`an abandoned handler with ${header} keeps its lease ${returns ? "until it returns" : "for a minute"}`, async (t) => {
    const { server, consumer, deliver, finish, advance, outcomes } = await setUp(t);
    await deliver(1, task, `${header}\r\n`);
    await advance(task === "slow" ? 0 : 5000);
    if (task !== "slow") server.answer = () => "-ERR cancelled";
    await advance(task === "slow" ? 26_000 : 20_000);
    const renewals = server.replies.length;
    await advance(57_000);
    assert.deepEqual([outcomes(), consumer.leases.running], [[], 0]);
    assert.ok(server.replies.length - renewals >= 11);
    await (returns ? finish(0) : advance(3000));
    assert.match(outcomes().join(), /^-NAK [^,]*, and its handler did not stop within 15 s$/);
  });
}

for (const [after, expected] of [
  [57_000, /^\+ACK$/],
  [62_000, /^-NAK [^|]*was cancelled[^|]*\|\+ACK$/],
] as const) {
  test(`the handler of a purged job reports its success ${after} ms after it was abandoned`, async (t) => {
    const { server, deliver, finish, advance, outcomes } = await setUp(t);
    server.answer = () => "-ERR cancelled";
    await deliver(1);
    await advance(20_000 + after);
    await finish(0);
    await advance(10_000);
    assert.match(outcomes().join("|"), expected);
  });
}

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
    "waiting for the server: the queue has no leader, or it does not answer (timeout)",
    "the worker is ready again",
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
  assert.equal(server.unstarted, 0);
});

test("unanswered pulls fail readiness, but not liveness", async (t) => {
  const { server, consumer, advance } = await setUp(t);
  server.servesPulls = false;
  await advance(20_000);
  assert.match(consumer.problem!, /no leader/);
  assert.equal(consumer.fault, undefined);
  server.servesPulls = true;
  await advance(5000);
  assert.deepEqual([consumer.problem, server.warnings.length], [undefined, 2]);
});

test("a handler that outlasts an outage is not abandoned", async (t) => {
  const { server, deliver, finish, advance, outcomes } = await setUp(t);
  await deliver(1);
  server.reachable = false;
  await advance(60_000);
  server.reachable = true;
  await finish(0);
  assert.deepEqual(outcomes(), ["+ACK"]);
});

test("ten abandoned handlers stop the pulls until one returns, and at last end the worker", async (t) => {
  const { server, consumer, done, deliver, finish, advance } = await setUp(t);
  const abandon = (count: number) => deliver(count, "slow").then(() => advance(25_200));
  for (const count of [4, 4, 2]) await abandon(count);
  assert.match(consumer.fault!, /10 abandoned/);
  const pulls = server.pulls.length;
  await advance(20_000);
  assert.equal(server.pulls.length, pulls);
  await finish(0);
  assert.deepEqual([consumer.problem, server.pulls.slice(pulls)], [undefined, [4]]);
  await abandon(1);
  await Promise.all([assert.rejects(done, /abandoned.*restart/), advance(61_000)]);
  assert.match(consumer.fault!, /has stopped/);
});

test("a blocked event loop holds neither outcomes nor waiting jobs, and the worker then pulls fewer", async (t) => {
  const { server, app, exchange, unblock, deliver, finish, advance, outcomes } = await setUp(t);
  app.blocker = 1;
  await deliver(4);
  exchange.put(0, "+ACK 1");
  await advance(700);
  assert.deepEqual(outcomes(), ["+ACK 1", "+SNOOZE 0s", "+SNOOZE 0s"]);
  assert.equal(server.unstarted, 2);
  await advance(12_000);
  const pulls = server.pulls.length;
  unblock();
  await finish(1);
  await advance(100);
  assert.deepEqual(server.pulls.slice(pulls), [1]);
  await advance(2000);
  assert.deepEqual(server.pulls.slice(pulls), [1, 1, 2]);
});

for (const exitOnHang of [true, false]) {
  test(`a hung event loop fails only its own job (exitOnHang: ${exitOnHang})`, async (t) => {
    const { app, unblock, consumer, deliver, advance, outcomes } = await setUp(t, exitOnHang);
    app.blocker = 1;
    await deliver(2, "slow");
    await advance(26_000);
    assert.match(outcomes().join("|"), /^-NAK [^|]*did not stop[^|]*\|\+SNOOZE 0s$/);
    for (const text of [consumer.fault!, app.log.join()]) assert.match(text, /abandoned handler of job 1 of task slow/);
    await advance(5000);
    assert.equal(app.exited, exitOnHang);
    unblock();
    await advance(100);
    assert.equal(consumer.problem, undefined);
  });
}

test("a job may block the event loop within its own timeout, whatever the timeouts of others", async (t) => {
  const { app, consumer, deliver, advance, outcomes } = await setUp(t);
  app.blocker = 1;
  await deliver(1, "slow");
  await deliver(1);
  await advance(60_000);
  assert.deepEqual([outcomes(), consumer.problem, app.exited], [[], undefined, false]);
});

test("a handler that was abandoned after a lost lease still reports its success", async (t) => {
  const { server, deliver, finish, advance, outcomes } = await setUp(t);
  server.answer = () => "-ERR lease lost";
  await deliver(1);
  await advance(21_000);
  await finish(0);
  assert.match(outcomes().join("|"), /^-NAK .*lost its lease.*\|\+ACK$/);
});

test("a reply and the pull for its slot share a write", async (t) => {
  const { server, deliver, finish } = await setUp(t);
  await deliver(4);
  await finish(0);
  assert.deepEqual(server.writes, [["pull"], ["replies", "pull"]]);
});

test("a worker that has stopped reports nothing about its closed connection", async (t) => {
  const { server, consumer, done, advance, reconnect } = await setUp(t);
  server.reachable = false;
  reconnect(); // Its declare is still under way at the end.
  consumer.stop();
  await done;
  await advance(60_000);
  assert.deepEqual(server.warnings, []);
});

test("a declare that is rejected after the start does not end the worker", async (t) => {
  const { server, done, advance, reconnect } = await setUp(t);
  let failure = "";
  done.catch((error: Error) => (failure = error.message));
  server.declared = '{"error":{"err_code":10077,"description":"a limit is reached"}}';
  reconnect();
  await advance(5000);
  assert.equal(failure, "");
  assert.match(server.warnings.join(), /a limit is reached.*the worker keeps trying/);
});

/** Returns a worker with four slots that has run many quick jobs, over a round trip of 100 ms. */
async function warmUp(t: TestContext) {
  const worker = await setUp(t);
  const { server, consumer, advance, deliver, finish } = worker;
  server.roundTrip = 100;
  worker.reconnect();
  await advance(0);
  let served = server.pulls.length - 1;
  let finished = 0;
  /** The jobs that the open pulls ask for, ordinarily or ahead. */
  const asked = (ahead: boolean) =>
    server.pulls.reduce((sum, batch, i) => (i >= served && server.ahead[i] === ahead ? sum + batch : sum), 0);
  const serve = async () => {
    const jobs = asked(false) + asked(true);
    assert.ok(asked(false) === 0 || asked(true) === 0);
    served = server.pulls.length;
    await deliver(jobs);
    assert.ok(consumer.leases.running <= 4);
    return jobs;
  };
  for (let round = 0; round < 20; round++) {
    for (let left = await serve(); left > 0; left--) {
      t.mock.timers.tick(1);
      await finish(finished++);
    }
    await advance(200);
  }
  assert.equal(server.unstarted, 0);
  const declineAll = () => {
    for (const open = server.pulls.length; served < open;) worker.decline(++served);
  };
  return { ...worker, asked, serve, declineAll, nextLease: finished };
}

test("quick handlers lease ahead", async (t) => {
  const { asked } = await warmUp(t);
  assert.equal(asked(false), 0);
  assert.ok(asked(true) > 4 && asked(true) <= 36);
});

test("waiting jobs go back while a handler blocks the event loop", async (t) => {
  const { server, app, advance, serve, nextLease } = await warmUp(t);
  app.blocker = nextLease;
  const jobs = await serve();
  await advance(200);
  assert.equal(server.unstarted, 0);
  await advance(100);
  assert.equal(server.unstarted, jobs - 4);
});

test("waiting jobs go back at once on a stop", async (t) => {
  const { server, consumer, advance, serve } = await warmUp(t);
  const jobs = await serve();
  consumer.stop();
  await advance(0);
  assert.equal(server.unstarted, jobs - 4);
});

test("waiting jobs go back at once on a hold", async (t) => {
  const { server, consumer, advance, serve, nextLease } = await warmUp(t);
  const jobs = await serve();
  void consumer.leases.ask(nextLease, "X-Holdfast-Hold: queue 1s\r\n", "+WPI", false);
  await advance(0);
  assert.equal(server.unstarted, jobs - 4);
});

test("pulls are ordinary once the server has declined", async (t) => {
  const { consumer, asked, declineAll } = await warmUp(t);
  declineAll();
  assert.deepEqual([asked(false), asked(true), consumer.problem], [4, 0, undefined]);
});

test("jobs that are leased ahead go back if half a lease has passed since their pull", async (t) => {
  const { server, consumer, advance, serve } = await warmUp(t);
  consumer.leases.ackWait = 4000;
  await advance(2000);
  const jobs = await serve();
  assert.deepEqual([server.unstarted, consumer.leases.running], [jobs, 0]);
});

test("no job of a pull from before a freeze starts", async (t) => {
  const { server, consumer, deliver } = await setUp(t);
  t.mock.timers.setTime(Date.now() + 16_000);
  await deliver(4);
  assert.deepEqual([server.unstarted, consumer.leases.running], [4, 0]);
  await deliver(4);
  assert.deepEqual([server.unstarted, consumer.leases.running], [4, 4]);
});
