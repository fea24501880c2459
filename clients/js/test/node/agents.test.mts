// An agent on a real node, whose worker is killed after every append. This program is also that worker.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { writeSync } from "node:fs";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Ask, Holdfast, Transcript } from "@holdfast-mq/client";
import { runAgent, toolJob } from "@holdfast-mq/client/ai";
import { TestNode } from "@holdfast-mq/client/testing";
import * as support from "../support-agent.mjs";
import { observeReplies } from "./internals.js";

const holdfast = new Holdfast();
const queue = holdfast.queue("AGENTS");
const flow = queue.workflow<string, string>("support", { backoff: "100ms" });

function work(modelUrl: string): void {
  const print = (event: string) => writeSync(1, `${event}\n`);
  observeReplies((body, answer) => {
    if (!body.startsWith("+JOURNAL") || answer.startsWith("-ERR")) return;
    for (const event of [...support.savedBy(body), "killed"]) print(event);
    process.kill(process.pid, "SIGKILL");
  });
  const note = (step: string) => print(`began ${step}`);
  const agent = support.newSupport(modelUrl, note, (sub, prompt) => runAgent(toolJob(), sub, { prompt }));
  const notify = ({ name }: Ask) => note(`${name}:notify`);
  flow.handle(async (prompt, job) => (await runAgent(job, agent, { prompt, notify, topic: "token" })).text);
  void queue.work();
}

if (process.env.MOCK_MODEL) work(process.env.MOCK_MODEL);
else {
  test("an agent whose process is killed after every append repeats no saved call", { timeout: 300_000 }, async (t) => {
    const node = await TestNode.start(holdfast);
    t.after(() => node.close());
    const mock = await support.startFaultyModel();
    const env = { PATH: process.env.PATH, NATS_URL: node.url, MOCK_MODEL: mock.url };
    execFileSync(process.env.HOLDFAST_BINARY!, ["queue", "add", queue.name, "--ack-wait=2s"], { env });
    const job = await flow.enqueue(support.PROMPT);

    const events: string[] = [];
    const over = new AbortController();
    const signal = AbortSignal.any([over.signal, t.signal]);
    const supervise = async () => {
      while (!signal.aborted) {
        const worker = spawn(process.execPath, [process.argv[1]!], { env, stdio: ["ignore", "pipe", "inherit"] });
        const stop = () => worker.kill("SIGKILL");
        signal.addEventListener("abort", stop);
        const [output, [, cause]] = (await Promise.all([text(worker.stdout), once(worker, "exit")])) as [string, unknown[]];
        signal.removeEventListener("abort", stop);
        assert.equal(cause, "SIGKILL");
        events.push(...output.split("\n"));
      }
    };
    const outcomes: string[] = [];
    const approve = async () => {
      for (; !signal.aborted; await sleep(100)) {
        for await (const ask of queue.asks<{ args: unknown }>())
          outcomes.push(await ask.answer(support.decide(ask.question.args)));
      }
    };
    const [result] = await Promise.all([job.result().finally(() => over.abort()), supervise(), approve()]);

    const transcript = new Transcript();
    for await (const event of job.follow({ topics: ["token"] })) transcript.add(event);
    assert.deepEqual([result, transcript.text("token")], [support.ANSWER, support.ANSWER]);
    assert.deepEqual([outcomes, Object.values(mock.faults).flat()], [["stored", "stored", "stored"], []]);
    await support.checkRun(mock.requests, events);
    t.diagnostic(`${events.filter((event) => event === "killed").length} kills`);
  });
}
