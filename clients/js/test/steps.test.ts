// The timeout of a step, and the steps of tools, which may wait.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Job, RetryError, type StepFailedError } from "../src/index.js";
import { openAsks, setUp, tokensOf } from "./harness.js";

const hang = () => new Promise<never>(() => {});
const aborted = (signal: AbortSignal) => new Promise((resolve) => signal.addEventListener("abort", resolve));

test("a try that exceeds its timeout fails, and nothing that its function does later counts", async () => {
  const { queue } = setUp();
  const ran: string[] = [];
  const flow = queue.workflow("w", (_: void, job) => {
    const work = async () => {
      const isFirst = ran.push("try") === 1;
      job.emit("token", isFirst ? "first" : "second");
      if (isFirst) await aborted(job.abortSignal);
      return job.step("inner", () => ran.push("inner") && isFirst);
    };
    return job.step("call", work, { timeout: 20, backoff: "1s" });
  });
  const job = await flow.enqueue();
  assert.equal(await job.result(), false);
  assert.deepEqual([ran.filter((name) => name === "inner"), await tokensOf(job)], [["inner"], "second"]);
  assert.match((await job.info()).errors[0]!.text, /step "call" failed in try 1: .*exceeded its timeout of 20 ms/);
});

test("a step that always hangs fails after its attempts, and leaves the job's signal alone", async () => {
  const { queue, jobs } = setUp();
  const flow = queue.workflow("w", async (timeout: number, job) => {
    const code = await job.step("call", hang, { timeout, attempts: 2 }).catch((error: StepFailedError) => error.fields.code);
    return [code, job.abortSignal.aborted];
  });
  assert.deepEqual(await (await flow.enqueue(5)).result(), ["timeout", false]);
  await flow.enqueue(0);
  await assert.rejects(jobs.drain(), /step "call": timeout must be more than 0/);
});

test("a cancel reaches a step with a timeout, and its output stays", async () => {
  const { queue, jobs } = setUp();
  const flow = queue.workflow("w", (_: void, job) => {
    const stream = async () => {
      job.emit("token", "so far");
      await Promise.all([aborted(job.abortSignal), handle.cancel()]);
      job.abortSignal.throwIfAborted();
    };
    return job.step("stream", stream, { timeout: "1h" });
  });
  const handle = await flow.enqueue();
  await jobs.drain();
  assert.deepEqual([(await handle.info()).state, await tokensOf(handle)], ["cancelled", "so far"]);
});

test("a tool's step may wait: its code before the wait repeats, and its steps and later code do not", async () => {
  const env = setUp();
  const ran: string[] = [];
  const child = env.queue.task("child", (n: number) => n * 2);
  const flow = env.queue.workflow("w", async (_: void, job) => {
    const tool = async () => {
      ran.push("before");
      await job.step("inner", () => ran.push("inner"));
      const values = [await job.waitFor("go"), await job.map("children", child, [1, 2])];
      ran.push("after");
      return values;
    };
    const values = await job.nestingStep("tool", tool);
    await job.sleep("pause", "1h");
    await job.step("last", () => ran.push("last"));
    return values;
  });
  const job = await flow.enqueue();
  await env.jobs.advance(0);
  assert.equal((await job.info()).heldBy, "signal");
  await job.signal("go");
  assert.deepEqual(await job.result(), [true, [2, 4]]);
  assert.deepEqual(ran, ["before", "inner", "before", "before", "after", "last"]);
  assert.deepEqual(env.logged, []);
});

test("a job is not suspended while one tool works and another waits", async () => {
  const env = setUp();
  let finished = 0;
  const work = () => new Promise((resolve) => setTimeout(resolve, 100)).then(() => ++finished);
  const flow = env.queue.workflow("w", (_: void, job) =>
    Promise.all([job.nestingStep("a", () => job.nestingStep("b", () => job.ask("q", null))), job.nestingStep("c", work)]),
  );
  const job = await flow.enqueue();
  const [ask] = await openAsks(env);
  assert.deepEqual([ask!.name, finished], ["a/b/q", 1]);
  await ask!.answer(true);
  assert.deepEqual([await job.result(), env.logged], [[true, 1], []]);
});

test("the next try of a tool keeps its saved calls and its open ask, and a tool that ends closes its ask", async () => {
  const env = setUp();
  const ran: string[] = [];
  const flow = env.queue.workflow("w", async (_: void, job) => {
    const answer = await job.nestingStep("tool", async () => {
      void job.ask("ignored", null);
      const answer = job.ask("q", null);
      await job.step("inner", () => ran.push("inner"));
      if (ran.push("try") === 2) throw new RetryError("busy", { after: 0 });
      return answer;
    });
    return [answer, await job.waitFor("end")];
  });
  const job = await flow.enqueue();
  const asks = await openAsks(env);
  assert.deepEqual(
    asks.map(({ name }) => name),
    ["tool/ignored", "tool/q"],
  );
  await asks[1]!.answer(true);
  assert.deepEqual(await openAsks(env), []);
  await job.signal("end");
  assert.deepEqual([await job.result(), ran.filter((name) => name === "inner")], [[true, true], ["inner"]]);
});

test("an ordinary step may not wait, also inside a tool, and a mistake in a tool ends the run", async () => {
  const mistakes: [(job: Job) => Promise<unknown>, RegExp][] = [
    [(job) => job.step("s", () => job.ask("q", null)), /ask "q": it cannot wait inside step "s"/],
    [(job) => job.nestingStep("t", () => job.step("s", () => job.sleep("z", 1))), /cannot wait inside step "t\/s"/],
    [(job) => job.step("s", () => job.nestingStep("t", () => 1)), /step "t": it cannot wait inside step "s"/],
    [(job) => job.nestingStep("t", () => job.sleep("z", "soon" as never)), /sleep "t\/z": its time must be/],
  ];
  for (const [handler, message] of mistakes) {
    const { queue, jobs } = setUp();
    await queue.workflow("w", (_: void, job) => handler(job)).enqueue();
    await assert.rejects(jobs.drain(), message);
  }
});

test("a stopping worker returns a job between two steps of a tool", async () => {
  const { queue, server } = setUp();
  const flow = queue.workflow("w", (_: void, job) =>
    job.nestingStep("tool", async () => {
      const stored = server.jobs[0]!;
      const stop = () => {
        stored.run!.drain();
        return stored.runs;
      };
      return [await job.step("first", stop), await job.step("second", () => stored.runs)];
    }),
  );
  assert.deepEqual(await (await flow.enqueue()).result(), [1, 2]);
});
