// Measures an ordinary Node application for `make bench-applications`: node appbench.mjs holdfast|bullmq|dbos ADDRESS [once].
// It reads one request from standard input, and replies with the milliseconds per operation. Every system has its default
// settings. With "once", it only enqueues one job. ../bench/benchmarks.md describes the operations.
import { execFileSync, spawn } from "node:child_process";
import { randomBytes, randomInt, randomUUID } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { openSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { Socket } from "node:net";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

import { z } from "zod";

/**
 * @typedef {{op: string, jobs: number, payload: number, parallel: number, ms: number}} Request
 * @typedef {object} System It lacks the operations for which it is no peer.
 * @property {string} versions
 * @property {() => Promise<unknown>} enqueue
 * @property {() => Promise<unknown>} result Enqueues a job, and waits for its result.
 * @property {() => Promise<unknown>} work Starts a worker.
 * @property {(target: string[]) => string[]} forwarder
 *   The command line of a worker that passes each job to a URL, or to a program.
 * @property {() => Promise<{send: () => Promise<unknown>, finish: () => Promise<unknown>}>} startWorkflow
 *   The workflow waits for a message before each of its steps.
 * @property {() => Promise<unknown>} close
 */

const lineBytes = 155;
const workerSlots = 10;
// A message comes after its workflow has begun to wait.
const messageMillis = 30;
const load = createRequire(import.meta.url);
const [name, address, isScript] = process.argv.slice(2);

/** @type {Request} */
const request = isScript
  ? { op: "start", jobs: 1, payload: 1000, parallel: 1, ms: 0 }
  : JSON.parse((await once(createInterface({ input: process.stdin }), "line"))[0]);

const Order = z.object({
  id: z.uuid(),
  placed: z.iso.datetime(),
  lines: z.array(z.object({
    sku: z.string(),
    title: z.string(),
    quantity: z.int().positive(),
    price: z.object({ cents: z.int(), currency: z.string() }),
    tags: z.array(z.string()),
    note: z.string().nullable(),
  })),
  gift: z.boolean(),
});
const order = {
  id: randomUUID(),
  placed: new Date().toISOString(),
  lines: Array.from({ length: request.payload / lineBytes }, () => ({
    sku: randomBytes(6).toString("hex"),
    title: randomBytes(16).toString("hex"),
    quantity: randomInt(1, 10),
    price: { cents: randomInt(1, 99999), currency: "EUR" },
    tags: ["new", "sale"],
    note: null,
  })),
  gift: false,
};

/** @type {number[]} */
const runs = [];
const events = new EventEmitter();

/** @param {z.infer<typeof Order>} value */
function handle(value) {
  if (runs.push(performance.now()) === request.jobs) events.emit("drained");
  return value.lines.length;
}

async function loadOrder() {
  events.emit("step", performance.now());
  return order;
}

/** @returns {Promise<Partial<System>>} */
async function holdfast() {
  const { Holdfast } = load(process.env.LIBRARY ?? "../../clients/js");
  const client = new Holdfast({ servers: address });
  const queue = client.queue(isScript ? "SCRIPT" : `Q${process.pid}`);
  const ship = queue.task("ship", { schema: Order }, handle);
  const workflow = queue.workflow("process", async (/** @type {unknown} */ _, /** @type {any} */ job) => {
    for (let i = 0; i < request.jobs; i++) {
      await job.receive(`wait-${i}`, "events");
      await job.step(`step-${i}`, loadOrder);
    }
  });
  const work = async () => void queue.work({ concurrency: workerSlots });
  return {
    enqueue: () => ship.enqueue(order),
    result: async () => (await ship.enqueue(order)).result(),
    work,
    forwarder: (target) => [
      process.env.BINARY ?? "holdfast", "work", queue.name, `--server=${address}`, `--concurrency=${request.parallel}`,
      ...(request.op === "post" ? ["--url", ...target] : ["--", ...target]),
    ],
    async startWorkflow() {
      await work();
      const job = await workflow.enqueue(null);
      return { send: () => job.send("events", 1), finish: () => job.result() };
    },
    close: () => client.close(),
  };
}

/** @returns {Promise<Partial<System>>} */
async function bullmq() {
  const { Queue, QueueEvents, Worker } = await import("bullmq");
  const { Redis } = await import("ioredis");
  const connection = new Redis(`redis://${address}`, { maxRetriesPerRequest: null });
  if (!isScript) await connection.flushall();
  const queue = new Queue("bench", { connection });
  const enqueue = () => queue.add("ship", Order.parse(order));
  /** @type {import("bullmq").QueueEvents} */
  let results;
  return {
    versions: `BullMQ ${load("bullmq/package.json").version}`,
    enqueue,
    result: async () => (await enqueue()).waitUntilFinished(results),
    async work() {
      if (request.op === "result") results = new QueueEvents(queue.name, { connection });
      await results?.waitUntilReady();
      await new Worker(queue.name, async (job) => handle(Order.parse(job.data)), { connection, concurrency: workerSlots }).waitUntilReady();
    },
    forwarder: (target) => [process.execPath, `${import.meta.dirname}/appbench-forwarder.mjs`, address, `${request.parallel}`, ...target],
    close: () => connection.quit(),
  };
}

/** @returns {Promise<Partial<System>>} */
async function dbos() {
  const { DBOS } = await import("@dbos-inc/dbos-sdk");
  const workflow = DBOS.registerWorkflow(async () => {
    for (let i = 0; i < request.jobs; i++) {
      await DBOS.recv("events");
      await DBOS.runStep(loadOrder, { name: `step-${i}` });
    }
  }, { name: "process" });
  DBOS.setConfig({ name: "bench", systemDatabaseUrl: address, systemDatabaseSchemaName: "dbos_node", logLevel: "error" });
  await DBOS.launch();
  return {
    versions: `DBOS for Node ${load("./package.json").dependencies["@dbos-inc/dbos-sdk"]}`,
    async startWorkflow() {
      const job = await DBOS.startWorkflow(workflow)();
      return { send: () => DBOS.send(job.workflowID, 1, "events"), finish: () => job.getResult() };
    },
  };
}

/**
 * Lets the request's callers repeat a call for its duration, after one call that warms up.
 * @param {() => unknown} call
 */
async function timeCalls(call) {
  await call();
  /** @type {number[]} */
  const took = [];
  const began = performance.now();
  const caller = async () => {
    do {
      const start = performance.now();
      await call();
      took.push(performance.now() - start);
    } while (performance.now() < began + request.ms);
  };
  await Promise.all(Array.from({ length: request.parallel }, caller));
  return { perCall: (performance.now() - began) / took.length, median: took.sort((a, b) => a - b)[took.length >> 1] };
}

/**
 * Enqueues the request's jobs, starts a worker, and returns the milliseconds per job.
 * @param {System} system
 * @param {() => unknown} startWorker
 */
async function timeBacklog(system, startWorker) {
  for (let i = 0; i < request.jobs; i++) await system.enqueue();
  await Promise.all([once(events, "drained"), startWorker()]);
  return (runs[request.jobs - 1] - runs[0]) / (request.jobs - 1);
}

/**
 * Times a worker in another process, which passes each job to the target.
 * @param {System} system
 * @param {string[]} target
 */
function timeForwarder(system, ...target) {
  const [program, ...args] = system.forwarder(target);
  return timeBacklog(system, async () => {
    const worker = spawn(program, args, { stdio: "ignore" });
    events.once("drained", () => worker.kill("SIGKILL"));
    await once(worker, "exit");
    if (runs.length < request.jobs) throw new Error(`the worker exited after ${runs.length} jobs`);
  });
}

/** @type {Record<string, (system: System) => Promise<number>>} */
const operations = {
  enqueue: async (system) => (await timeCalls(system.enqueue)).perCall,
  start: async () => (await timeCalls(() => execFileSync(process.execPath, [import.meta.filename, name, address, "once"]))).median,
  async result(system) {
    await system.work();
    return (await timeCalls(system.result)).median;
  },
  run: (system) => timeBacklog(system, system.work),
  async post(system) {
    const server = createServer(async (body, reply) => reply.end(`${handle(Order.parse(await json(body)))}`));
    await once(server.listen(0, "127.0.0.1"), "listening");
    process.env.HOLDFAST_WEBHOOK_SECRET = `whsec_${randomBytes(32).toString("base64")}`;
    const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
    return timeForwarder(system, `http://127.0.0.1:${port}/`);
  },
  // The program reports its run by writing one byte of its input to a named pipe.
  async spawn(system) {
    const pipe = `${tmpdir()}/appbench-${randomUUID()}`;
    execFileSync("mkfifo", [pipe]);
    new Socket({ fd: openSync(pipe, "r+") }).on("data", (/** @type {Buffer} */ bytes) => bytes.forEach(() => handle(order)));
    return timeForwarder(system, "dd", `of=${pipe}`, "bs=1", "count=1", "status=none", "conv=nocreat").finally(() => rmSync(pipe));
  },
  async wake(system) {
    const { send, finish } = await system.startWorkflow();
    let total = 0;
    for (let i = 0; i < request.jobs; i++) {
      await sleep(messageMillis);
      const began = performance.now();
      const [[at]] = await Promise.all([once(events, "step"), send()]);
      total += at - began;
    }
    await finish();
    return total / request.jobs;
  },
};

console.log = console.error; // Standard output is for the reply.
/** @type {Record<string, () => Promise<Partial<System>>>} */
const systems = { holdfast, bullmq, dbos };
const system = /** @type {System} */ (await systems[name]());
if (isScript) {
  await system.enqueue();
  await system.close();
} else {
  const reply = { median_ms: await operations[request.op](system), versions: system.versions };
  process.stdout.write(`${JSON.stringify(reply)}\n`);
}
