// Streams tokens from workflows to followers for `make bench-output`: node outputbench.mjs holdfast|stream|dbos ADDRESS.
// It answers each line of standard input, a Request, with one line.
import { strictEqual } from "node:assert";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

/**
 * @typedef {{parallel: number, ms: number}} Request So many workflows stream for `ms`.
 * @typedef {{index: number, time: number}} Token
 * @typedef {(count: number, receive: (token: Token) => void) => Promise<void>} System Starts one workflow, and follows it.
 */

const TOKEN_INTERVAL = 20;
const BATCH_INTERVAL = 50;
const address = process.argv[3];

/**
 * Produces tokens at a fixed rate. Each has the time at which it was due, so an overloaded process cannot hide its delay.
 * @param {number} count
 * @param {(token: Token) => void} emit
 */
async function generate(count, emit) {
  const start = performance.now() + 500 + Math.random() * 100; // The followers connect meanwhile.
  for (let index = 0; index < count; index++) {
    const time = start + index * TOKEN_INTERVAL;
    if (time > performance.now()) await sleep(time - performance.now());
    emit({ index, time });
  }
}

/**
 * Batches as the libraries do: one write at a time, the first at once, and then at most one per interval.
 * @param {number} count
 * @param {(tokens: Token[]) => Promise<unknown>} write
 */
async function generateBatches(count, write) {
  /** @type {Token[]} */
  const waiting = [];
  let writing = Promise.resolve();
  let next = 0;
  const flush = async () => {
    if (next > performance.now()) await sleep(next - performance.now());
    next = performance.now() + BATCH_INTERVAL;
    await write(waiting.splice(0));
  };
  await generate(count, (token) => {
    if (waiting.push(token) === 1) writing = writing.then(flush);
  });
  await writing;
}

/**
 * Starts a worker for a workflow of one step.
 * @param {(count: number, job: any) => Promise<void>} step
 */
function startWorkflow(step) {
  const { Holdfast } = createRequire(import.meta.url)("../../clients/js");
  const queue = new Holdfast({ servers: address }).queue("JOBS");
  /** @type {typeof step} */
  const handler = (count, job) => job.step("answer", () => step(count, job));
  const workflow = queue.workflow("answer", handler);
  void queue.work({ concurrency: 1000 });
  return workflow;
}

/** @returns {Promise<System>} */
async function holdfast() {
  const workflow = startWorkflow((count, job) => generate(count, (token) => job.emit("token", token)));
  return async (count, receive) => {
    for await (const event of (await workflow.enqueue(count)).follow()) {
      if (event.kind === "line") receive(event.value);
    }
  };
}

/** @returns {Promise<System>} */
async function stream() {
  const { connect } = await import("@nats-io/transport-node");
  const { jetstreamManager } = await import("@nats-io/jetstream");
  const manager = await jetstreamManager(await connect({ servers: address }));
  await manager.streams.add({ name: "TOKENS", subjects: ["tokens.*"] });
  const js = manager.jetstream();
  const workflow = startWorkflow((count, job) =>
    generateBatches(count, (tokens) => js.publish(`tokens.${job.seq}`, JSON.stringify(tokens))),
  );
  return async (count, receive) => {
    const handle = await workflow.enqueue(count);
    const consumer = await js.consumers.get("TOKENS", { filter_subjects: `tokens.${handle.seq}` });
    for await (const message of await consumer.consume()) {
      /** @type {Token[]} */
      const tokens = message.json();
      tokens.forEach(receive);
      if (tokens.at(-1)?.index === count - 1) break;
    }
    await consumer.delete();
    await handle.result();
  };
}

/** @returns {Promise<System>} */
async function dbos() {
  const { DBOS } = await import("@dbos-inc/dbos-sdk");
  const workflow = DBOS.registerWorkflow(
    (/** @type {number} */ count) =>
      DBOS.runStep(() => generateBatches(count, (tokens) => DBOS.writeStream("tokens", tokens)), { name: "answer" }),
    { name: "answer" },
  );
  DBOS.setConfig({ name: "bench", systemDatabaseUrl: address, logLevel: "error" });
  await DBOS.launch();
  return async (count, receive) => {
    const handle = await DBOS.startWorkflow(workflow)(count);
    for await (const tokens of DBOS.readStream(handle.workflowID, "tokens")) tokens.forEach(receive);
  };
}

console.log = console.error; // Standard output is for the replies.
/** @type {Record<string, () => Promise<System>>} */
const systems = { holdfast, stream, dbos };
const system = await systems[process.argv[2]]();

/** @param {Request} request */
async function measure({ parallel, ms }) {
  /** @type {number[]} */
  const delays = [];
  const count = Math.ceil(ms / TOKEN_INTERVAL);
  const follow = async () => {
    let received = 0;
    await system(count, ({ index, time }) => {
      strictEqual(index, received++);
      delays.push(performance.now() - time);
    });
    strictEqual(received, count);
  };
  await Promise.all(Array.from({ length: parallel }, follow));
  return { jobs: delays.length, median_ms: delays.sort((a, b) => a - b)[delays.length >> 1] };
}

for await (const line of createInterface({ input: process.stdin })) {
  process.stdout.write(`${JSON.stringify(await measure(JSON.parse(line)))}\n`);
}
process.exit(0);
