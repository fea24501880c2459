// The adapter for the AI SDK, with the real SDK and provider against a mock on loopback.
import assert from "node:assert/strict";
import { test } from "node:test";
import { hasToolCall, NoObjectGeneratedError, Output, stepCountIs, tool, ToolLoopAgent, type ToolSet } from "ai";
import { z } from "zod";
import { runAgent, toolJob } from "../src/ai.js";
import { LEASE_LOST } from "../src/codec/wire.js";
import { type Ask, type Job, type JobHandle, PermanentError, RetryError, StepFailedError } from "../src/index.js";
import { collect, openAsks, setUp, tokensOf } from "./harness.js";
import * as support from "./support-agent.mjs";

const { modelAt, startModel } = support;
const anyInput = z.looseObject({});

/** Answers each open ask, and returns those and the job's result. */
async function finish<Args, Result>(
  env: ReturnType<typeof setUp>,
  job: JobHandle<Args, Result>,
  decide: (ask: Ask) => unknown = () => true,
) {
  const asked: Ask[] = [];
  while ((await job.info()).state !== "done") {
    await env.jobs.advance("1m");
    for (const ask of await collect(env.queue.asks())) {
      asked.push(ask);
      assert.equal(await ask.answer(decide(ask)), "stored");
    }
    assert.ok(env.server.now < 3_600_000, "the job does not end");
  }
  return { asked, result: await job.result() };
}

/** Runs an agent with these tools and further settings on a test client. Its model follows the script. */
async function start(script: support.Script, settings: (job: Job) => { tools?: ToolSet; [setting: string]: unknown }) {
  const env = setUp();
  const mock = await startModel({ m: script });
  const flow = env.queue.workflow("w", async (_: void, job) => {
    const model = modelAt(mock.url, "m");
    return (await runAgent(job, { model, prompt: "Go", stopWhen: stepCountIs(9), ...settings(job) })).text;
  });
  const toolResults = () =>
    mock.requests.at(-1)!.messages.flatMap(({ role, content }) => (role === "tool" ? [content] : []));
  return { env, mock, job: await flow.enqueue(), toolResults };
}

test("an agent that is killed after every append repeats no saved call, and sends the same messages", async () => {
  const env = setUp();
  const { server } = env;
  const events: string[] = [];
  const [ask, end] = [server.ask.bind(server), server.finish.bind(server)];
  let killedRun = 0;
  server.ask = async (lease, headers, body) => {
    const { runs } = server.jobs[0]!;
    if (runs === killedRun) return LEASE_LOST;
    const answer = await ask(lease, headers, body);
    if (!body.startsWith("+JOURNAL")) return answer;
    killedRun = runs;
    events.push(...support.savedBy(body), "killed");
    return LEASE_LOST;
  };
  server.finish = (job, outcome) => (job.runs === killedRun ? undefined : end(job, outcome));

  const mock = await support.startFaultyModel();
  const note = (step: string) => events.push(`began ${step}`);
  const agent = support.newSupport(mock.url, note, (sub, prompt) => runAgent(toolJob(), sub, { prompt }));
  const notify = ({ name }: Ask) => note(`${name}:notify`);
  const flow = env.queue.workflow(
    "w",
    async (prompt: string, job) => (await runAgent(job, agent, { prompt, notify, topic: "token" })).text,
  );
  const job = await flow.enqueue(support.PROMPT);
  const { asked, result } = await finish(env, job, ({ question }) => support.decide((question as { args: unknown }).args));

  assert.deepEqual([result, await tokensOf(job)], [support.ANSWER, support.ANSWER]);
  assert.deepEqual(
    asked.map(({ name, question }) => [name, question]),
    [
      ["support/research:support-2-1/researcher/approve:researcher-1-0", { tool: "purchase", args: { amount: 5 } }],
      ["support/approve:support-3-0", { tool: "refund", args: { amount: 20 } }],
      ["support/approve:support-3-1", { tool: "refund", args: { amount: 99 } }],
    ],
  );
  assert.deepEqual(Object.values(mock.faults).flat(), []);
  await support.checkRun(mock.requests, events);
  assert.match(env.logged.join("\n"), /^.*a call is repeated without a stream, because .* without a finish reason\.$/);
});

test("a 429 waits for its Retry-After, a 400 fails at once, and maxRetries limits the tries", async () => {
  const waiting = await start(["Hi"], () => ({}));
  waiting.mock.faults["m 1"] = [429];
  await waiting.env.jobs.advance(1999);
  assert.equal(waiting.mock.requests.length, 1);
  await waiting.env.jobs.advance(1);
  assert.equal((await waiting.job.info()).result, "Hi");

  for (const [status, maxRetries, tries] of [
    [400, undefined, 1],
    [500, 1, 2],
  ] as const) {
    const { env, mock } = await start(["Hi"], () => ({ maxRetries }));
    mock.faults["m 1"] = [status, status, status];
    await assert.rejects(
      env.jobs.drain(),
      (error) => error instanceof StepFailedError && error.fields.statusCode === status,
    );
    assert.equal(mock.requests.length, tries);
  }
});

test("modelTimeout ends a try that hangs", async () => {
  const env = setUp();
  const mock = await startModel({ m: ["Hi"] });
  const signals: AbortSignal[] = [];
  const model = modelAt(mock.url, "m", (url, options) =>
    signals.push(options!.signal!) === 1 ? new Promise(() => {}) : fetch(url, options),
  );
  const flow = env.queue.workflow(
    "w",
    async (_: void, job) => (await runAgent(job, { model, prompt: "Go", modelTimeout: 200 })).text,
  );
  assert.equal(await (await flow.enqueue()).result(), "Hi");
  assert.equal(signals[0]!.aborted, true);
});

test("a replay restores what tools have changed in a context that they share", async () => {
  const seen: unknown[] = [];
  const script: support.Script = [
    [
      ["add", { item: "a" }],
      ["add", { item: "b" }],
    ],
    [["pay", {}]],
    "Paid",
  ];
  const { env, job } = await start(script, () => {
    const context = {
      cart: [] as unknown[],
      stock: new Map([["a", 1]]),
      coupon: "x" as string | undefined,
      db: new AbortController(),
    };
    const { cart, stock } = context;
    const add = tool({
      inputSchema: z.object({ item: z.string() }),
      execute: ({ item }) => {
        delete context.coupon;
        stock.set(item, 0);
        return cart.push({ item, at: new Date(0) });
      },
    });
    const pay = tool({
      inputSchema: anyInput,
      needsApproval: true,
      execute: () => seen.push(cart, stock, context.coupon, context.db.signal.aborted),
    });
    return { tools: { add, pay }, toolsContext: { add: context }, experimental_context: context };
  });
  await finish(env, job);
  const cart = ["a", "b"].map((item) => ({ item, at: new Date(0) }));
  assert.deepEqual(seen, [
    cart,
    new Map([
      ["a", 0],
      ["b", 0],
    ]),
    undefined,
    false,
  ]);
});

test("callbacks run once, and a replay cannot turn a denied call into one that needs no approval", async () => {
  for (const hasRule of [false, true]) {
    const calls: string[] = [];
    const needsApproval = (_: unknown, { toolCallId }: { toolCallId: string }) =>
      !calls.includes(toolCallId) && calls.push(toolCallId) > 0;
    // Version 7 prefers this rule, and version 6 ignores it.
    const rule: (...call: Parameters<typeof needsApproval>) => string = (...call) =>
      needsApproval(...call) ? "user-approval" : "approved";
    const { env, job, toolResults } = await start([[["pay", {}]], [["pay", {}]], "Done"], () => ({
      tools: { pay: tool({ inputSchema: anyInput, needsApproval, execute: () => calls.push("paid") }) },
      toolApproval: hasRule ? { pay: rule } : undefined,
      onStepFinish: () => calls.push("step"),
    }));
    await finish(env, job, () => false);
    assert.deepEqual(calls, ["m-1-0", "step", "m-2-0", "step", "step"]);
    assert.match(toolResults().join(), /denied.*denied/);
  }
});

test("an approval takes no text, shows the short fields of large arguments, and is denied after its timeout", async () => {
  const write = tool({ inputSchema: anyInput, needsApproval: true, execute: () => "written" });
  const script: support.Script = [[["write", { text: '"'.repeat(20_000), to: "eve" }]], "Sorry"];
  const { env, job, toolResults } = await start(script, () => ({ tools: { write }, approvalTimeout: "1h" }));
  const [ask] = await openAsks(env);
  assert.match(
    JSON.stringify(ask!.question),
    /^\{"tool":"write","args":"\{\\"to\\":\\"eve\\",\\"text.*","truncated":true\}$/,
  );
  await assert.rejects(ask!.answer("false"), /takes a boolean/);
  assert.equal(await job.result(), "Sorry");
  assert.deepEqual(toolResults(), ["Nobody has approved this call in time."]);
});

test("an answer may give a reason or edit the arguments, and an invalid one reopens the ask", async () => {
  const paid: unknown[] = [];
  const inputSchema = z.object({ amount: z.string().transform(Number), note: z.string().optional() });
  const pay = tool({ inputSchema, needsApproval: true, execute: (input) => paid.push(input) });
  const call = (amount: string): [string, object] => ["pay", { amount, note: "all" }];
  const { env, job, mock, toolResults } = await start([[call("1")], [call("2")], [call("3")], "Done"], () => ({
    tools: { pay },
  }));
  const answers = [
    {},
    { approved: "yes" },
    { approved: true, args: { amount: 5 } },
    { approved: true, args: null },
    { approved: true, arguments: { amount: "5" } },
    { approved: true, reason: "Fine" },
    { approved: false, args: { amount: "5" } },
    { approved: true, args: { amount: "5" } },
    { approved: false, reason: "Over budget" },
    { approved: true, reason: "" },
  ];
  await finish(env, job, () => answers.shift());
  assert.deepEqual([answers, paid], [[], [{ amount: 5 }, { amount: 3, note: "all" }]]);
  assert.deepEqual(toolResults(), ["1", "The user has denied this call. Reason: Over budget", "2"]);
  const note = 'The user has approved the call of pay with these arguments instead: {"amount":"5"}';
  for (const { messages } of mock.requests.slice(1)) assert.deepEqual(messages[3], { role: "user", content: note });
});

test("an approval covers the call that it shows, whatever IDs the model sends", async () => {
  // Each turn has the IDs of its calls. The first call of all is small, and needs no approval.
  const cases = [[["x", "x"]], [["x", "x", "x"]], [["x@2"], ["x"], ["x"]], [["x"], ["x", "x@2"]], [["x"], ["x/pay"]]];
  for (const turns of [...cases, [["x", "x#2", "x:notify"]], [["", "", ""]]]) {
    for (const approved of [2, 3]) {
      const env = setUp();
      let amount = 0;
      const script = turns.map((ids) => ids.map((): [string, object] => ["pay", { amount: ++amount }]));
      const mock = await startModel({ m: [...script, "Done"] });
      const model = modelAt(mock.url, "m", async (...request) => {
        const response = await fetch(...request);
        const idOf = (_: string, turn: number, index: number) => turns[turn - 1]![index]!;
        return new Response((await response.text()).replace(/m-(\d)-(\d)/g, idOf), response);
      });
      const paid: number[] = [];
      const pay = tool({
        inputSchema: z.object({ amount: z.number() }),
        needsApproval: ({ amount }) => amount > 1,
        execute: ({ amount }) => toolJob().step("pay", () => paid.push(amount)),
      });
      const flow = env.queue.workflow("w", async (_: void, job) => {
        return (await runAgent(job, { model, prompt: "Go", tools: { pay }, stopWhen: stepCountIs(9), notify() {} })).text;
      });
      const amountOf = ({ question }: Ask) => (question as { args: { amount: number } }).args.amount;
      const { asked } = await finish(env, await flow.enqueue(), (ask) => amountOf(ask) === approved);
      const large = [2, 3].slice(0, amount - 1);
      assert.deepEqual([asked.map(amountOf).sort(), paid], [large, large.includes(approved) ? [1, approved] : [1]]);
    }
  }
});

/** Runs an agent whose model asks for a payment in each turn, and returns what its result says about the whole run. */
async function payForEver(settings: object, answer: boolean, asAgent = false) {
  const env = setUp();
  const mock = await startModel({ m: Array<support.Script[0]>(60).fill([["pay", {}]]) });
  let paid = 0;
  const pay = tool({ inputSchema: anyInput, needsApproval: true, execute: () => ++paid });
  const all = { model: modelAt(mock.url, "m"), tools: { pay }, ...settings };
  const flow = env.queue.workflow("w", async (_: void, job) => {
    const call = { prompt: "Go" };
    const result = await (asAgent ? runAgent(job, new ToolLoopAgent(all), call) : runAgent(job, { ...all, ...call }));
    await job.sleep("replay", 1);
    const added = result.responseMessages ?? result.response.messages;
    assert.deepEqual(added, result.messages.slice(1));
    const steps = result.steps.map(({ stepNumber }) => stepNumber);
    return { steps, tokens: result.totalUsage.totalTokens, results: JSON.stringify(added).match(/"tool-result"/g)?.length };
  });
  const { result } = await finish(env, await flow.enqueue(), () => answer);
  return { ...result, requests: mock.requests.length, paid };
}

test("the limit, the steps and the usage cover the whole run, across its approvals", async () => {
  for (const asAgent of [false, true]) {
    for (const answer of [false, true]) {
      const numbers = new Set<number>();
      const prepareStep = ({ stepNumber }: { stepNumber: number }) => void numbers.add(stepNumber);
      const run = await payForEver({ stopWhen: stepCountIs(3), prepareStep }, answer, asAgent);
      assert.deepEqual(run, { steps: [0, 1, 2], tokens: 15, results: 3, requests: 3, paid: answer ? 3 : 0 });
      assert.deepEqual([...numbers], run.steps);
    }
    assert.equal((await payForEver({}, false, asAgent)).requests, 20);
  }
  const once = await payForEver({ stopWhen: [stepCountIs(9), hasToolCall("pay")] }, true);
  assert.deepEqual([once.requests, once.paid], [1, 1]);
});

test("a turn may need more approvals than a job may have open", async () => {
  const pay = tool({ inputSchema: anyInput, needsApproval: true, execute: () => "paid" });
  const { env, job, toolResults } = await start([Array(70).fill(["pay", {}]), "Done"], () => ({ tools: { pay } }));
  assert.equal((await finish(env, job)).asked.length, 70);
  assert.deepEqual(toolResults(), Array(70).fill("paid"));
});

test("each call of a tool gets its own asks, and a tool may yield its results", async () => {
  const confirm = tool({
    inputSchema: anyInput,
    async *execute() {
      yield "asking";
      yield await toolJob().ask("confirm", null, { schema: z.string() });
    },
  });
  const { env, job, toolResults } = await start([[["confirm", {}]], [["confirm", {}]], "Done"], () => ({
    tools: { confirm },
  }));
  await finish(env, job, ({ name }) => name);
  assert.deepEqual(toolResults(), ["agent/confirm:m-1-0/confirm", "agent/confirm:m-2-0/confirm"]);
  assert.throws(toolJob, /outside a tool of runAgent/);
});

test("a tool's RetryError is retried, its PermanentError ends the agent, and any other error is masked for the model", async () => {
  const errors = [
    new RetryError("busy", { after: "1s" }),
    new Error("no postgres://app:hunter2@db"),
    new PermanentError("stop"),
  ];
  const failing = tool({ inputSchema: anyInput, execute: (): Promise<string> => Promise.reject(errors.shift()!) });
  const { env, mock, toolResults } = await start([[["failing", {}]], [["failing", {}]], "Done"], () => ({
    tools: { failing },
  }));
  await assert.rejects(env.jobs.drain(), /step "agent\/failing:m-2-0" failed: PermanentError: stop/);
  assert.equal(mock.requests.length, 2);
  assert.match(toolResults().join(), /no postgres:\/\/app:(?!hunter2).*@db$/);
});

test("the model gets a result that fits, an error for a larger one, and the start of a huge error", async () => {
  const largest = '"'.repeat(((4 << 20) - '{"value":""}'.length) / 2);
  const cases: [() => Promise<string>, (text: string) => boolean][] = [
    [() => Promise.resolve(largest), (text) => text === largest],
    [() => Promise.resolve(`${largest}x`), (text) => text.includes("result of 4194305 bytes exceeds the limit of 4 MiB")],
    [() => Promise.reject(new Error("no ".repeat(2 << 20))), (text) => /^.{8192}…$/.test(text)],
  ];
  for (const [work, isExpected] of cases) {
    let calls = 0;
    const page = tool({ inputSchema: anyInput, execute: () => work().finally(() => calls++) });
    const pay = tool({ inputSchema: anyInput, needsApproval: true, execute: () => "paid" });
    const { env, job, toolResults } = await start([[["page", {}]], [["pay", {}]], "Done"], () => ({ tools: { page, pay } }));
    assert.deepEqual([(await finish(env, job)).result, calls], ["Done", 1]);
    assert.ok(isExpected(toolResults()[0] as string));
  }
});

test("a delta that exceeds a line of output is emitted in parts", async () => {
  const text = `x${"😀".repeat(20_000)}${"\u0001".repeat(20_000)}\n`;
  const { env, job } = await start([text], () => ({ topic: "token" }));
  await job.result();
  assert.ok((await tokensOf(job)) === text);
  assert.deepEqual(env.logged, []);
});

test("the models and tools that an agent chooses late are durable, and a chat continues from the messages", async () => {
  const env = setUp();
  const mock = await startModel({ late: [[["clock", {}]], "First", "Second"] });
  let ticks = 0;
  const tools = { clock: tool({ inputSchema: anyInput, execute: () => ++ticks }) };
  const agent = new ToolLoopAgent({
    model: modelAt(mock.url, "unused"),
    tools: {} as typeof tools,
    prepareCall: (settings) => ({ ...settings, tools }),
    prepareStep: () => ({ model: modelAt(mock.url, "late") }),
  });
  const flow = env.queue.workflow("w", async (_: void, job) => {
    const { messages } = await runAgent(job, agent, { prompt: "One" });
    await job.sleep("pause", "1h");
    const second = await runAgent(job, agent, { messages: [...messages, { role: "user", content: "Two" }], topic: "token" });
    await job.sleep("later", "1h");
    return second.messages.map(({ role }) => role);
  });
  const job = await flow.enqueue();
  assert.deepEqual(await job.result(), ["user", "assistant", "tool", "assistant", "user", "assistant"]);
  assert.deepEqual([ticks, mock.requests.length, await tokensOf(job)], [1, 3, "Second"]);
});

test("a structured output keeps its type, and one that does not fit is not attempted again", async () => {
  const env = setUp();
  const mock = await startModel({ good: ['{"sum":3}'], bad: ["three"] });
  const flow = env.queue.workflow("w", async (name: string, job): Promise<number> => {
    const output = Output.object({ schema: z.object({ sum: z.number() }) });
    return (await runAgent(job, { model: modelAt(mock.url, name), prompt: "Add", output })).output.sum;
  });
  assert.equal(await (await flow.enqueue("good")).result(), 3);
  const bad = await flow.enqueue("bad");
  await assert.rejects(env.jobs.drain(), (error) => NoObjectGeneratedError.isInstance(error));
  assert.equal((await bad.info()).attempts, 1);
});

test("what cannot be made durable is rejected by name before any call, also in a sub-agent", async () => {
  const background = { inputSchema: anyInput, [Symbol.for("vercel.ai.tool.asyncToolExecution")]: {} };
  const rejected: [object, string][] = [
    [{ timeout: 1000 }, "the setting timeout"],
    [{ abortSignal: new AbortController().signal }, "the setting abortSignal"],
    [{ experimental_steering: {} }, "the setting experimental_steering"],
    [{ experimental_toolCallers: {} }, "the setting experimental_toolCallers"],
    [{ onChunk() {} }, "the setting onChunk"],
    [{ include: { requestBody: true } }, "the setting include.requestBody"],
    [{ tools: { wait: background } }, "the background calls of the tool wait"],
  ];
  for (const [settings, what] of rejected) {
    const { env, mock } = await start(["Hi"], () => ({ ...settings }));
    await assert.rejects(env.jobs.drain(), { message: new RegExp(`^runAgent cannot make ${what} durable; `) });
    assert.equal(mock.requests.length, 0);
  }

  class Logging extends ToolLoopAgent {
    override generate(...call: Parameters<ToolLoopAgent["generate"]>) {
      return super.generate(...call);
    }
  }
  const { url } = await startModel({ sub: ["Found"] });
  for (const type of [ToolLoopAgent, Logging]) {
    const sub = new type({ model: modelAt(url, "sub") });
    const delegate = tool({
      inputSchema: anyInput,
      execute: async (_, { abortSignal }) => (await runAgent(toolJob(), sub, { prompt: "Find", abortSignal })).text,
    });
    const { env, toolResults } = await start([[["delegate", {}]], "Done"], () => ({ tools: { delegate } }));
    if (type === Logging) await assert.rejects(env.jobs.drain(), /cannot make the method generate of Logging durable/);
    else await env.jobs.drain().then(() => assert.deepEqual(toolResults(), ["Found"]));
  }
});
