// An ask takes one answer, and only while it is open.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { answerShape } from "../src/codec/shape.js";
import { type Ask, LinkSigner, PermanentError, type StepFailedError } from "../src/index.js";
import { collect, openAsks, setUp } from "./harness.js";

const DAY = 86_400;

test("of twenty answers one counts, and none reaches the ask of the next round", async () => {
  const env = setUp();
  const paid: number[] = [];
  const flow = env.queue.workflow("pay", async (invoice: number, job) => {
    if (await job.ask("approve", { invoice }, { timeout: "1d" })) await job.step("pay", () => paid.push(invoice));
    return job.restart(invoice + 1);
  });
  await flow.enqueue(1);
  const [first] = await openAsks(env);
  const outcomes = await Promise.all(Array.from({ length: 20 }, () => first!.answer(true)));
  assert.deepEqual(outcomes, ["stored", ...Array<string>(19).fill("duplicate")]);
  const [second] = await openAsks(env);
  assert.equal(await env.queue.answer(first!.id, true), "duplicate");
  await env.jobs.advance("1d");
  assert.equal(await second!.answer(true), "closed");
  const questions = (await openAsks(env)).map(({ question }) => question);
  assert.deepEqual([paid, questions], [[1], [{ invoice: 3 }]]);
});

test("notify runs once with the open ask, which it may answer", async () => {
  const env = setUp();
  const notified: [Ask, Ask[], string][] = [];
  const notify = async (ask: Ask) => notified.push([ask, await collect(env.queue.asks()), await ask.answer("yes")]);
  const flow = env.queue.workflow("w", async (_: void, job) => {
    const answer = await job.ask("q", { n: 1 }, { timeout: "1h", notify, schema: z.string() });
    await job.sleep("later", "1d");
    return answer;
  });
  const job = await flow.enqueue(undefined, { tenant: "acme" });
  assert.equal(await job.result(), "yes");
  const [[ask, listed, outcome]] = notified as [[Ask, Ask[], string]];
  assert.deepEqual([notified.length, listed, outcome], [1, [ask], "stored"]);
  assert.deepEqual([ask.name, ask.question, ask.queue, ask.task, ask.seq, ask.tenant], ["q", { n: 1 }, "Q", "w", 1, "acme"]);
  assert.equal(ask.deadline!.getTime() - ask.asked.getTime(), 3_600_000);
  assert.deepEqual((await job.info()).steps[1], { name: "q", kind: "ask", state: "done", value: "yes" });
  assert.deepEqual(env.logged, []);
});

test("a link answers with its value, and outlasts the deadline by 30 days", async () => {
  const env = setUp();
  await env.queue
    .workflow("w", (_: void, job) => Promise.all([job.ask("a", 1, { timeout: "2d" }), job.ask("b", 2)]))
    .enqueue();
  const signer = new LinkSigner("https://jobs.example.com", "s".repeat(32));
  for (const [index, ask] of (await openAsks(env)).entries()) {
    const { pathname, searchParams } = new URL(await ask.link(signer, { ok: true }, { redirect: "https://example.com" }));
    assert.deepEqual([pathname, searchParams.get("value")], [`/v1/queues/Q/asks/${ask.id}`, '{"ok":true}']);
    const days = (Number(searchParams.get("expires")) - Number(searchParams.get("issued"))) / DAY;
    assert.equal(Math.round(days), [32, 396][index]);
    await assert.rejects(ask.link(signer, undefined), /an answer needs a value/);
  }
});

test("tenants see and answer only their own asks", async () => {
  const env = setUp();
  const flow = env.queue.workflow("w", (_: void, job) => job.ask("q", job.tenant));
  for (const tenant of ["a", "b"]) await flow.enqueue(undefined, { tenant });
  const [ofA] = await openAsks(env);
  const [ofB, ...others] = await collect(env.queue.asks({ tenant: "b" }));
  assert.deepEqual([ofB!.question, others], ["b", []]);
  assert.equal(await env.queue.answer(ofA!.id, true, { tenant: "b" }), "closed");
  assert.equal(await env.queue.answer(ofB!.id, true, { tenant: "b" }), "stored");
  await assert.rejects(collect(env.queue.asks({ tenant: undefined })), /every tenant/);
  await assert.rejects(env.queue.answer(ofA!.id, true, { tenant: undefined }), /every tenant/);
  await assert.rejects(env.queue.answer("approve", true), /use the ID of an ask/);
});

test("an ask rejects the kinds of JSON that its schema rules out", async () => {
  for (const [schema, takes] of [
    [undefined, "a boolean, such as true"],
    [z.object({}).nullable(), 'an object or null, such as {"name":"value"}'],
    [z.union([z.enum(["a"]), z.boolean()]), 'a string or a boolean, such as "text"'],
    [z.coerce.string(), undefined],
    [z.preprocess(String, z.string()), undefined],
  ] as const) {
    const env = setUp();
    await env.queue.workflow("w", (_: void, job) => job.ask("q", null, { schema: schema as never })).enqueue();
    const answer = (await openAsks(env))[0]!.answer(7);
    if (takes) await assert.rejects(answer, (error: Error) => error.message.includes(`takes ${takes}, but`));
    else assert.equal(await answer, "stored");
  }
});

test("a quarantined answer is not announced once the deadline has passed", async () => {
  const env = setUp();
  let notices = 0;
  const options = { timeout: "1h", schema: z.int(), notify: () => notices++ } as const;
  const job = await env.queue.workflow("w", (_: void, job) => job.ask("q", null, options)).enqueue();
  const [ask] = await openAsks(env);
  assert.equal(await ask!.answer(1.5), "stored");
  env.server.now += 3_600_000;
  assert.deepEqual([await job.result(), notices], [null, 1]);
});

test("an answer that fails the schema is quarantined, and the ask is announced again", async () => {
  const env = setUp();
  let notices = 0;
  const options = { schema: z.string().max(2), notify: () => notices++ };
  const job = await env.queue.workflow("w", (_: void, job) => job.ask("q", null, options)).enqueue();
  for (const value of ["false", "x".repeat((4 << 20) - 2), "no"])
    assert.equal(await (await openAsks(env))[0]!.answer(value), "stored");
  assert.deepEqual([await job.result(), notices], ["no", 3]);
  const kept = env.server.jobs[0]!.journal.lines.filter((line) => line.includes("quarantined"));
  assert.deepEqual(
    kept.map((line) => atob(JSON.parse(line.split("\t")[2]!) as string).length),
    [7, 16 << 10],
  );
  assert.match(env.logged.join(), /an answer does not fit its ask/);
});

test("an ask that loses a race closes, in any number of rounds", async () => {
  const env = setUp();
  const flow = env.queue.workflow("w", async (_: void, job) => {
    for (let round = 0; round < 70; round++) await Promise.race([job.ask(`q${round}`, round), job.waitFor(`skip${round}`)]);
    return job.waitFor("end");
  });
  const job = await flow.enqueue();
  for (let round = 0; round < 70; round++) {
    const [ask, ...others] = await openAsks(env);
    assert.deepEqual([ask!.question, others], [round, []]);
    await job.signal(`skip${round}`);
    await env.jobs.advance(0);
    assert.equal(await ask!.answer(true), "closed");
  }
  assert.deepEqual(await openAsks(env), []);
});

test("a loser that is awaited again opens again, and keeps an answer that was stored meanwhile", async () => {
  for (const isEarly of [false, true]) {
    const env = setUp();
    const flow = env.queue.workflow("w", async (_: void, job) => {
      const approval = job.ask("q", null, { schema: z.string() });
      await Promise.race([approval, job.waitFor("nudge")]);
      await job.sleep("pause", "1h");
      return await approval;
    });
    const job = await flow.enqueue();
    const [ask] = await openAsks(env);
    await job.signal("nudge");
    if (!isEarly) await env.jobs.advance("1h");
    assert.equal(await ask!.answer("yes"), "stored");
    assert.equal(await job.result(), "yes");
  }
});

test("an ask closes when its notify fails for good, and every run sees that failure", async () => {
  const env = setUp();
  const notify = () => Promise.reject(new PermanentError("no address"));
  const flow = env.queue.workflow("w", async (_: void, job) => {
    const step = await job.ask("q", null, { notify }).catch((error: StepFailedError) => error.step);
    await job.waitFor("go");
    return step;
  });
  const job = await flow.enqueue();
  assert.deepEqual(await openAsks(env), []);
  await job.signal("go");
  assert.equal(await job.result(), "q:notify");
});

test("an answer or the timeout ends the retries of notify", async () => {
  for (const answer of [true, undefined]) {
    const env = setUp();
    let tries = 0;
    const notify = () => Promise.reject(new Error(`mail is down in try ${++tries}`));
    const flow = env.queue.workflow("w", async (_: void, job) => {
      const approved = await job.ask("q", null, { timeout: "1h", notify });
      await job.sleep("rest", "7d");
      return approved ?? "late";
    });
    const job = await flow.enqueue();
    await env.jobs.advance("3599s");
    const before = tries;
    if (answer) assert.equal(await (await openAsks(env))[0]!.answer(answer), "stored");
    await env.jobs.advance("169h");
    assert.deepEqual([(await job.info()).result, tries], [answer ?? "late", before]);
  }
});

test("an answer counts although notify then fails for good, and the ask returns after that try", async () => {
  const env = setUp();
  const events: string[] = [];
  const notify = async (ask: Ask) => {
    events.push(await ask.answer(true));
    await new Promise((resolve) => setTimeout(resolve, 50));
    events.push("failed");
    throw new PermanentError("no address");
  };
  const flow = env.queue.workflow("w", async (_: void, job) => {
    const approval = job.ask("q", null, { notify }).then((answer) => job.step("pay", () => events.push(`paid ${answer}`)));
    await Promise.all([approval, job.step("other", () => new Promise((resolve) => setTimeout(resolve, 10)))]);
    await job.sleep("rest", "1h");
  });
  await (await flow.enqueue()).result();
  assert.deepEqual(events, ["stored", "failed", "paid true"]);
});

test("a quarantined answer replaces a failing notify", async () => {
  const env = setUp();
  let tries = 0;
  const notify = () => assert.ok(++tries > 1);
  const flow = env.queue.workflow("w", { backoff: "1h" }, (_: void, job) => job.ask("q", null, { schema: z.int(), notify }));
  const job = await flow.enqueue();
  for (const value of [1.5, 2]) assert.equal(await (await openAsks(env))[0]!.answer(value), "stored");
  assert.deepEqual([await job.result(), tries], [2, 2]);
});

test("a lost race ends the retries of notify", async () => {
  const env = setUp();
  let tries = 0;
  const notify = () => Promise.reject(new Error(`mail is down in try ${++tries}`));
  const flow = env.queue.workflow("w", { backoff: "1h" }, async (_: void, job) => {
    await Promise.race([job.ask("q", null, { notify }), job.sleep("limit", "1m")]);
    await job.waitFor("end");
  });
  await flow.enqueue();
  await env.jobs.advance("7d");
  assert.deepEqual([await openAsks(env), tries], [[], 1]);
});

test("the ask of a cancelled or dead job is closed, and a redrive opens it again", async () => {
  const env = setUp();
  let isBroken = true;
  const flow = env.queue.workflow("w", async (_: void, job) => {
    const check = job.waitFor("check").then(() => assert.ok(!isBroken));
    return (await Promise.all([job.ask("q", null, { schema: z.string() }), check]))[0];
  });
  const [cancelled, dead] = [await flow.enqueue(), await flow.enqueue()];
  const asks = await openAsks(env);
  await cancelled.cancel();
  await dead.signal("check");
  await assert.rejects(env.jobs.drain());
  for (const ask of asks) assert.equal(await ask.answer(true), "closed");
  isBroken = false;
  await dead.redrive();
  assert.equal(await asks[1]!.answer("again"), "stored");
  assert.equal(await dead.result(), "again");
});

test("runNow times an ask out only by its name, and closes it at once", async () => {
  const env = setUp();
  const job = await env.queue.workflow("w", (_: void, job) => job.ask("q", null, { timeout: "1d" })).enqueue();
  const [ask] = await openAsks(env);
  await assert.rejects(job.runNow(), /waits at "q", which would time out/);
  await assert.rejects(job.runNow({ wait: "earlier" }), /is over/);
  await job.runNow({ wait: "q" });
  assert.equal(await ask!.answer(true), "closed");
  assert.equal(await job.result(), null);
});

test("the limits of asks hold at their values, and mistakes name their cause", async () => {
  const env = setUp();
  const flow = env.queue.workflow("w", ([count, size, options]: [number, number, object?], job) =>
    Promise.all(Array.from({ length: count }, (_, n) => job.ask(`q${n}`, "x".repeat(size - 2), options))),
  );
  await flow.enqueue([64, 8 << 10]);
  const asks = await openAsks(env);
  assert.equal(asks.length, 64);
  await assert.rejects(asks[0]!.answer("x".repeat((4 << 20) - 1)), /an answer holds 4 MiB/);
  const mistakes: [[number, number, object?], RegExp][] = [
    [[65, 2], /may have 64 open asks/],
    [[1, (8 << 10) + 1], /"q0" cannot be saved: too large: a question holds 8 KiB/],
    [[1, 2, { timeot: 1 }], /ask "q0": unknown option "timeot"/],
    [[1, 2, { notify: "me" }], /notify must be a function/],
    [[1, 2, { schema: {} }], /must be a Standard Schema/],
  ];
  for (const [args, message] of mistakes) {
    await flow.enqueue(args);
    await assert.rejects(env.jobs.advance(0), message);
  }
});

test("an ask describes the answer that its schema takes", () => {
  const decision = z.object({ ok: z.boolean(), sizes: z.array(z.enum(["s", "l"])), note: z.string().nullable().optional() });
  assert.equal(answerShape(decision), '{"ok": boolean, "sizes": ["s" | "l"], "note"?: string | null}');
  assert.equal(answerShape(z.boolean()), undefined);
  assert.equal(answerShape({ "~standard": { validate: (value) => ({ value }) } }), undefined);
});
