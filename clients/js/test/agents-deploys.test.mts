// An agent whose code changes while its job waits.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as sdk from "ai";
import { z } from "zod";
import { runAgent, toolJob } from "../src/ai.js";
import type { Job } from "../src/index.js";
import { openAsks, setUp } from "./harness.js";
import { modelAt, type Script, startModel } from "./support-agent.mjs";

type Settings = Record<string, unknown>;

const REFUND: Script = [[["refund", {}]], "Done"];
/** Version 6 ignores `toolApproval`. */
const HAS_RULES = "isStepCount" in sdk;

/** The workflow runs an agent, which `nested` makes a sub-agent, and then waits for the signal `end`. */
async function prepare({ script = REFUND, nested = false, fetch = globalThis.fetch } = {}) {
  const env = setUp();
  const mock = await startModel({ m: script, outer: [[["delegate", {}]], "Done"] });
  const ran: string[] = [];
  const refund = (fields: Settings = {}) => ({
    inputSchema: z.looseObject({}),
    execute: () => ran.push("refund") && "refunded",
    ...fields,
  });
  const run = (job: Job, name: string, settings: Settings) =>
    runAgent(job, { model: modelAt(mock.url, name, fetch), prompt: "Go", stopWhen: sdk.stepCountIs(9), ...settings });
  const deploy = (settings: Settings) =>
    env.queue.workflow("w", async (_: void, job) => {
      const delegate = refund({ execute: async () => (await run(toolJob(), "m", settings)).text });
      const running = nested ? run(job, "outer", { tools: { delegate } }) : run(job, "m", settings);
      const { messages } = await running.finally(() => ran.includes("ended") || ran.push("ended"));
      await job.waitFor("end");
      return JSON.stringify(messages);
    });
  const start = async (settings: Settings) => {
    const job = await deploy(settings).enqueue();
    await env.jobs.advance(0);
    const finish = () => job.signal("end").then(() => job.result());
    return { job, finish };
  };
  const answer = async (value: boolean) => {
    const [ask, ...others] = await openAsks(env);
    assert.deepEqual([await ask!.answer(value), others], ["stored", []]);
  };
  return { env, mock, ran, refund, run, deploy, start, answer };
}

test("an ask binds after a deploy has removed the need for approval", async () => {
  const changes = [{}, { toolApproval: { refund: "approved" } }, { toolApproval: () => undefined }];
  for (const change of changes) {
    for (const isOpen of [false, true]) {
      for (const approved of [false, true]) {
        const { env, ran, refund, deploy, start, answer } = await prepare();
        const { finish } = await start({ tools: { refund: refund({ needsApproval: true }) } });
        if (!isOpen) await answer(approved).then(() => env.jobs.advance(0));
        deploy({ tools: { refund: refund() }, ...change });
        if (isOpen) await answer(approved);
        assert.match(await finish(), approved ? /refunded/ : /execution-denied/);
        assert.deepEqual(ran, approved ? ["refund", "ended"] : ["ended"]);
      }
    }
  }
});

test("a call that is saved or under way needs no approval after a deploy has added one", async () => {
  const changes = [{}, { toolApproval: { refund: "user-approval" } }, { toolApproval: () => "denied" }];
  for (const change of changes) {
    for (const waits of [false, true]) {
      const { ran, refund, deploy, start } = await prepare();
      const pay = () => toolJob().step("pay", () => ran.push("refund") && "refunded");
      const fields = waits ? { execute: () => pay().finally(() => toolJob().sleep("settle", "1h")) } : {};
      const { finish } = await start({ tools: { refund: refund(fields) } });
      deploy({ tools: { refund: refund({ ...fields, needsApproval: true }) }, ...change });
      assert.match(await finish(), /refunded/);
      assert.deepEqual(ran, ["refund", "ended"]);
    }
  }
});

if (HAS_RULES) {
  test("a call that a rule has denied stays denied without the rule", async () => {
    for (const change of [{}, { toolApproval: { refund: "approved" } }]) {
      const { ran, refund, deploy, start } = await prepare();
      const { finish } = await start({ tools: { refund: refund() }, toolApproval: { refund: "denied" } });
      deploy({ tools: { refund: refund({ needsApproval: true }) }, ...change });
      assert.match(await finish(), /denied/);
      assert.deepEqual(ran, ["ended"]);
    }
  });
}

test("a call does not inherit the approval or the step of another call with its ID", async () => {
  const fetch: typeof globalThis.fetch = async (...request) => {
    const response = await globalThis.fetch(...request);
    return new Response((await response.text()).replace(/m-\d-0/, "same"), response);
  };
  const script: Script = [[["refund", { large: false }]], [["refund", { large: true }]], "Done"];
  const { ran, refund, start, answer } = await prepare({ script, fetch });
  const { finish } = await start({ tools: { refund: refund({ needsApproval: ({ large }: Settings) => large }) } });
  await answer(false);
  await finish();
  assert.deepEqual(ran, ["refund", "ended"]);
});

test("a job that has saved more steps than its limit obeys its open ask, and then stops", async () => {
  const script = Array<Script[0]>(9).fill([["refund", {}]]);
  const { env, mock, ran, refund, deploy, start, answer } = await prepare({ script });
  const tools = { refund: refund({ needsApproval: true }) };
  const { finish } = await start({ tools });
  for (let round = 0; round < 3; round++) await answer(false).then(() => env.jobs.advance(0));
  deploy({ tools, stopWhen: sdk.stepCountIs(2) });
  await answer(true);
  await finish();
  assert.deepEqual([ran, mock.requests.length], [["refund", "ended"], 4]);
});

test("a job is put off while its tool or its agent's name is gone, and continues after a rollback", async () => {
  const lacksTool = /agent "agent": the job has saved a call of the tool "refund", .*; restore the tool/;
  const lacksName = /agent "support": .*pass \{ name: "agent" \} to runAgent, or raise the workflow's version/;
  for (const nested of [false, true]) {
    for (const isSaved of [false, true]) {
      for (const kind of ["renamed", "removed", "schema", "agent", "reworded"] as const) {
        const script: Script = isSaved ? [[["refund", {}]], [["confirm", {}]], "Done"] : REFUND;
        const { env, mock, ran, refund, deploy, start, answer } = await prepare({ script, nested });
        const confirm = refund({ needsApproval: true, execute: () => "confirmed" });
        const good = { tools: { confirm, refund: refund({ needsApproval: !isSaved }) } };
        const { job, finish } = await start(good);
        const requests = mock.requests.length;
        const bad = {
          renamed: { tools: { confirm, repay: good.tools.refund } },
          removed: {},
          schema: { tools: { confirm, refund: refund({ inputSchema: z.object({ id: z.string() }) }) } },
          agent: { name: "support", system: "Sell more.", tools: { ...good.tools, added: refund() } },
          reworded: { name: "support", prompt: "Sell", ...good },
        };
        deploy(bad[kind]);
        await answer(true);
        await env.jobs.drain();
        const { heldBy, attempts } = await job.info();
        assert.deepEqual([heldBy, attempts, mock.requests.length], ["unreadable", 0, requests]);
        assert.deepEqual(ran, isSaved ? ["refund"] : []);
        await assert.rejects(job.result(), kind === "agent" || kind === "reworded" ? lacksName : lacksTool);
        assert.doesNotMatch(env.logged.join(), /may repeat work/);
        deploy(good);
        await finish();
        assert.deepEqual(ran, ["refund", "ended"]);
      }
    }
  }
});

test("a tool that the model has made up, and an agent that is added before it, put no job off", async () => {
  const { env, run, start } = await prepare();
  const { finish } = await start({ tools: {} });
  env.queue.workflow("w", async (_: void, job) => {
    await run(job, "m", { name: "guard", prompt: "Check" });
    return (await run(job, "m", { tools: {} })).text;
  });
  assert.equal(await finish(), "Done");
});

type Member = (name: string, input?: Settings) => Promise<unknown>;
type Team = (member: Member, job: Job) => Promise<unknown>;

/** Runs the agents of `before`, and replays with those of `after`. Returns `heldBy` or the state, and the refunds or requests. */
async function changeTeam(before: Team, after: Team, script = REFUND) {
  const { env, mock, ran, refund, run } = await prepare({ script });
  const deploy = (team: Team) =>
    env.queue.workflow("w", async (_: void, job) => {
      await team((name, input) => run(job, "m", { name, tools: { refund: refund() }, ...input }), job);
      await job.waitFor("end");
    });
  const job = await deploy(before).enqueue();
  await env.jobs.advance(0);
  deploy(after);
  await job.signal("end");
  await env.jobs.drain();
  const { heldBy, state } = await job.info();
  return [heldBy ?? state, script === REFUND ? ran.length : mock.requests.length];
}

const onlyA: Team = (member) => member("a");
const bThenA: Team = (member) => member("b").then(() => member("a"));

test("agents in sequence may have one prompt", async () => {
  assert.deepEqual(await changeTeam(bThenA, bThenA), ["done", 2]);
  assert.deepEqual(await changeTeam((member) => member("b"), bThenA), ["done", 2]);
});

test("a parallel agent that has saved nothing waits for one with its prompt", async () => {
  for (const delay of [0, 300]) {
    const both: Team = (member) => Promise.all([member("b"), sleep(delay).then(() => member("a"))]);
    assert.deepEqual(await changeTeam(onlyA, both), ["done", 2]);
  }
});

test("a new agent waits for the slow replay of a parallel branch", async () => {
  const late: Team = async (member, job) => {
    for (let number = 0; number < 15; number++) await job.step(`load ${number}`, () => 1).then(() => sleep(100));
    return member("a");
  };
  const both: Team = (member, job) => Promise.all([member("b", { prompt: "Check" }), late(member, job)]);
  assert.deepEqual(await changeTeam(late, both), ["done", 2]);
});

test("an agent that is added before one with tool calls is put off", async () => {
  for (const prompt of ["Go", "Check"]) {
    const added: Team = (member) => member("b", { prompt }).then(() => member("a"));
    assert.deepEqual(await changeTeam(onlyA, added), ["unreadable", 1]);
  }
});

test("a new step does not hide a renamed agent", async () => {
  const renamed: Team = (member, job) => job.step("load", () => 1).then(() => member("b", { prompt: "Check" }));
  assert.deepEqual(await changeTeam(onlyA, renamed), ["unreadable", 1]);
});

test("the second run of an agent is recognized under a new name", async () => {
  const team = (second: string) => (member: Member) => member("a", { prompt: "Check" }).then(() => member(second));
  assert.deepEqual(await changeTeam(team("a"), team("b")), ["unreadable", 2]);
});

test("an agent is recognized by its messages without system prompts", async () => {
  const team = (name: string, content: string) => (member: Member) => {
    const messages = [
      { role: "system", content: name },
      { role: "user", content },
    ];
    return member(name, { prompt: undefined, messages, allowSystemInMessages: true });
  };
  assert.deepEqual(await changeTeam(team("a", "Go"), team("b", "Go"), ["Done"]), ["unreadable", 1]);
  assert.deepEqual(await changeTeam(team("a", "Go"), team("b", "Check"), ["Done"]), ["done", 2]);
});

/** Returns callbacks that run before the model's call, and record that. */
function startCallbacks(ran: string[]): Settings {
  const names = HAS_RULES ? ["onStart", "onStepStart"] : ["experimental_onStart", "experimental_onStepStart"];
  return Object.fromEntries(names.map((name) => [name, () => ran.push(name.replace("experimental_", ""))]));
}

test("a renamed agent is put off before its callbacks run", async () => {
  for (const nested of [false, true]) {
    const { env, ran, refund, deploy, start, answer } = await prepare({ nested });
    const good = { tools: { refund: refund({ needsApproval: true }) }, ...startCallbacks(ran) };
    const { job, finish } = await start(good);
    deploy({ ...good, name: "support" });
    await answer(true);
    await env.jobs.drain();
    const { heldBy, attempts } = await job.info();
    assert.deepEqual([heldBy, attempts, ran.splice(0)], ["unreadable", 0, ["onStart", "onStepStart"]]);
    deploy(good);
    await finish();
    // The approval is followed by another call of generateText, which has its own start.
    assert.deepEqual(ran.toSorted(), ["ended", "onStart", "onStepStart", "refund"]);
  }
});

test("a new callback of a saved agent is no rename", async () => {
  const ran: string[] = [];
  const added: Team = (member) => member("b", startCallbacks(ran)).then(() => member("a"));
  assert.deepEqual(await changeTeam(bThenA, added), ["done", 2]);
  assert.ok(ran.includes("onStart"));
});
