// Loads a Node library for the job benchmark: node jobbench.mjs holdfast|bullmq|graphile ADDRESS [CONNECTIONS].
// ../bench/peerbench/doc.go describes the protocol. It is in this directory to share its packages, tsc and ESLint.
import { randomBytes, randomInt } from "node:crypto";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

/**
 * @typedef {{op: string, jobs: number, ms: number, parallel: number, workers: number, callers: number, payload: number,
 *   mixed: boolean, documents: boolean, url: string}} Request
 * @typedef {string | object} Payload
 * @typedef {{jobs?: number, median_ms?: number, delays_ms?: number[], versions?: string}} Reply
 * @typedef {object} System A job library with its server.
 * @property {(request: Request) => Promise<string>} reset Removes all jobs, and returns the versions.
 * @property {(payload: Payload) => Promise<unknown>} enqueue
 * @property {(payloads: Payload[]) => Promise<unknown>} enqueueMany
 * @property {{jobsPerCall: number, callers: number}} bulk
 * @property {(concurrency: number, handle: (payload: string) => void, workers: number) => Promise<() => Promise<unknown>>} work
 *   Starts handlers, and returns the function that stops them.
 * @property {() => Promise<number>} unfinished
 */

const load = createRequire(import.meta.url);
const node = `Node ${process.versions.node}`;

/**
 * Ends the program after an error of a worker.
 * @param {unknown} error
 */
function fail(error) {
  console.error(error);
  process.exit(1);
}

/** @returns {Promise<System>} */
async function holdfast() {
  const { Holdfast } = load("../../clients/js");
  /** @type {(payload: string) => void} */
  let handler = () => {};
  /** @param {string} servers */
  const connect = (servers) => {
    const client = new Holdfast({ servers });
    const queue = client.queue("JOBS");
    return { client, queue, task: queue.task("bench", async (/** @type {Payload} */ payload) => handler(String(payload))) };
  };
  let app = connect(process.argv[3]);
  return {
    async reset(request) {
      await app.client.close();
      if (request.op === "open") app = connect(request.url);
      return "";
    },
    enqueue: (payload) => app.task.enqueue(payload),
    enqueueMany: (all) => app.task.enqueueMany(all.map((args) => ({ args }))),
    bulk: { jobsPerCall: 1000, callers: 4 },
    async work(concurrency, handle) {
      handler = handle;
      const stop = new AbortController();
      const working = app.queue.work({ concurrency, signal: stop.signal }).catch(fail);
      return () => {
        stop.abort();
        return working;
      };
    },
    unfinished: () => Promise.reject(new Error("the benchmark counts Holdfast's jobs itself")),
  };
}

/** @returns {Promise<System>} */
async function bullmq() {
  const { Queue, Worker } = await import("bullmq");
  const { Redis } = await import("ioredis");
  const connect = () => new Redis(`redis://${process.argv[3]}`, { maxRetriesPerRequest: null });
  const redis = connect();
  const connection = connect().setMaxListeners(0);
  const queue = new Queue("bench", { connection: redis, defaultJobOptions: { removeOnComplete: true } });
  return {
    async reset() {
      await queue.waitUntilReady();
      await redis.flushall();
      const server = /redis_version:(\S+)/.exec(await redis.info("server"))?.[1];
      return `BullMQ ${load("bullmq/package.json").version} on Redis ${server} and ${node}`;
    },
    enqueue: (payload) => queue.add("job", payload),
    enqueueMany: (all) => queue.addBulk(all.map((data) => ({ name: "job", data }))),
    bulk: { jobsPerCall: 250, callers: 8 },
    async work(concurrency, handle, count) {
      const start = () => new Worker(queue.name, async (job) => handle(job.data), { connection, concurrency });
      const workers = Array.from({ length: count }, start);
      await Promise.all(workers.map((worker) => worker.on("error", fail).waitUntilReady()));
      return () => Promise.all(workers.map((worker) => worker.close()));
    },
    unfinished: () => queue.getJobCountByTypes("waiting", "active", "delayed", "failed"),
  };
}

/** @returns {Promise<System>} */
async function graphile() {
  const { Logger, makeWorkerUtils, run } = await import("graphile-worker");
  const logger = new Logger(() => (level, message) => {
    if (level === "error") console.error(message);
  });
  // Its own pool would close idle connections, and open them again during a measurement.
  const { Pool } = await import("pg");
  const max = Number(process.argv[4] ?? 25);
  const pgPool = new Pool({ connectionString: process.argv[3], max, idleTimeoutMillis: 0 });
  pgPool.on("error", fail).on("connect", (client) => client.on("error", fail));
  await Promise.all(Array.from({ length: max }, () => pgPool.query("SELECT 1")));
  const shared = { pgPool, logger };
  const batching = { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 };
  const utils = await makeWorkerUtils(shared);
  await utils.migrate();
  const table = "graphile_worker._private_jobs";
  /** @param {string} sql */
  const query = async (sql) => (await pgPool.query(sql)).rows[0];
  const tables = `${table}, graphile_worker._private_job_queues`;
  let analyzed = false;
  let mixed = false;
  let seed = 1;
  /** @param {number} below */
  const draw = (below) => {
    seed = (seed * 48271) % 2147483647;
    return seed % below;
  };
  // A named queue runs one job at a time, as a key does.
  const labels = () => (mixed ? { priority: draw(10), queueName: String(draw(10_000)) } : {});
  return {
    async reset(request) {
      analyzed = false;
      mixed = request.mixed;
      await query(`TRUNCATE ${tables}`);
      const { server } = await query("SELECT split_part(current_setting('server_version'), ' ', 1) AS server");
      const { version } = load("./node_modules/graphile-worker/package.json");
      return `Graphile Worker ${version} on PostgreSQL ${server} and ${node}`;
    },
    enqueue: (payload) => utils.addJob("bench", payload),
    enqueueMany: (all) => utils.addJobs(all.map((payload) => ({ identifier: "bench", payload, ...labels() }))),
    get bulk() {
      return { jobsPerCall: 2000, callers: mixed ? 1 : 4 }; // Calls that create the same named queues can deadlock.
    },
    async work(slots, handle, workers) {
      // Small workers are compared without prefetching. Each slot of a runner then fetches its own jobs.
      const worker = slots < 100 ? { ...batching, localQueue: { size: -1 } } : batching;
      const concurrency = slots * workers;
      const taskList = { bench: (/** @type {unknown} */ payload) => handle(String(payload)) };
      const runner = await run({ ...shared, concurrency, taskList, noHandleSignals: true, preset: { worker } });
      runner.promise.catch(fail);
      return () => runner.stop();
    },
    async unfinished() {
      // The first count follows the fill. Autovacuum would have refreshed the statistics of a long-lived database.
      if (!analyzed) await query(`VACUUM ANALYZE ${tables}`);
      analyzed = true;
      return Number((await query(`SELECT count(*) FROM ${table}`)).count);
    },
  };
}

/** @type {Record<string, () => Promise<System>>} */
const systems = { holdfast, bullmq, graphile };
const system = await systems[process.argv[2]]();
/** @type {(() => Promise<unknown>) | undefined} */
let stopHandlers;

/** @type {object[]} Empty unless the queue was opened for documents. */
let documents = [];
let sent = 0;

/**
 * Returns an object with about size bytes of JSON, in the shape of ../bench/peerbench/document.go.
 * @param {number} size
 */
function newDocument(size) {
  const text = (/** @type {number} */ length) => randomBytes(length).toString("base64url").slice(0, length);
  const item = () => ({ id: text(24), quantity: randomInt(100, 1000), description: text(132) });
  return { id: text(24), items: Array.from({ length: size / 200 }, item) };
}

/**
 * Returns the next document, or the current time, padded to the requested size.
 * @param {Request} request
 */
function payload(request) {
  if (documents.length > 0) return documents[sent++ % documents.length];
  return String(performance.now()).padStart(request.payload, "0");
}

/**
 * Returns the payloads of one bulk call. Documents differ, so that a server cannot compress them away.
 * @param {Request} request
 * @param {number} length
 * @returns {Payload[]}
 */
function payloads(request, length) {
  return documents.length > 0 ? Array.from({ length }, () => payload(request)) : Array(length).fill(payload(request));
}

/**
 * Calls store from several callers, for size jobs at a time, until the request's count or time is reached.
 * @param {Request} request
 * @param {number} size
 * @param {number} callers
 * @param {(n: number) => Promise<unknown>} store
 * @returns {Promise<Reply>}
 */
async function fill(request, size, callers, store) {
  const end = performance.now() + request.ms;
  let jobs = 0;
  const caller = async () => {
    while (jobs < request.jobs && performance.now() < end) {
      const n = Math.min(size, request.jobs - jobs);
      jobs += n;
      await store(n);
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return { jobs };
}

/**
 * Starts handlers. The promise in the result resolves when they have been called for all jobs of the request.
 * @param {Request} request
 * @param {(payload: string) => void} handle
 * @returns {Promise<{ran: Promise<Reply>}>}
 */
async function work(request, handle) {
  let jobs = 0;
  /** @type {(reply: Reply) => void} */
  let done;
  const ran = new Promise((resolve) => (done = resolve));
  const counted = (/** @type {string} */ payload) => {
    handle(payload);
    if (++jobs === request.jobs) done({ jobs });
  };
  stopHandlers = await system.work(request.parallel, counted, request.workers);
  return { ran };
}

/**
 * Enqueues while handlers work.
 * @param {Request} request
 * @returns {Promise<Reply>}
 */
async function flow(request) {
  let ran = 0;
  await work(request, () => ran++);
  const { jobs = 0 } = await fill(request, 1, request.callers, () => system.enqueue(payload(request)));
  while (ran < jobs) await sleep(1);
  return { jobs };
}

/**
 * Measures the median time from the call that adds a job to the start of its handler.
 * @param {Request} request
 * @returns {Promise<Reply>}
 */
async function latency(request) {
  /** @type {number[]} */
  const took = [];
  const { ran } = await work(request, (at) => took.push(performance.now() - Number(at)));
  const added = Array.from({ length: request.jobs }, async (_, i) => {
    await sleep((i + 1) * request.ms);
    await system.enqueue(payload(request));
  });
  const [reply] = await Promise.all([ran, ...added]);
  return { ...reply, median_ms: took.sort((a, b) => a - b)[took.length >> 1] };
}

/**
 * Enqueues each job at its planned moment, and measures the time from that moment to the start of its handler.
 * @param {Request} request
 * @returns {Promise<Reply>}
 */
async function steady(request) {
  await stopHandlers?.();
  const began = performance.now() + 1000;
  /** @type {number[]} */
  const delays = [];
  const { ran } = await work(request, (text) => {
    const job = parseInt(text, 10);
    delays[job] = performance.now() - began - job * request.ms;
  });
  for (let job = 0; job < request.jobs; job++) {
    const planned = began + job * request.ms;
    while (performance.now() < planned) await sleep(Math.ceil(planned - performance.now()));
    system.enqueue(`${job} ${randomBytes(request.payload).toString("base64url")}`.slice(0, request.payload)).catch(fail);
  }
  return { ...(await ran), delays_ms: delays };
}

/**
 * @param {Request} request
 * @returns {Promise<Reply>}
 */
async function serve(request) {
  switch (request.op) {
    case "open":
    case "close":
      await stopHandlers?.();
      stopHandlers = undefined;
      documents = Array.from({ length: request.documents ? 256 : 0 }, () => newDocument(request.payload));
      return { versions: await system.reset(request) };
    case "enqueue":
      return fill(request, 1, request.parallel, () => system.enqueue(payload(request)));
    case "bulk":
      return fill(request, system.bulk.jobsPerCall, system.bulk.callers, (n) => system.enqueueMany(payloads(request, n)));
    case "run":
      return (await work(request, () => {})).ran;
    case "flow":
      return flow(request);
    case "latency":
      return latency(request);
    case "steady":
      return steady(request);
    case "count":
      return { jobs: await system.unfinished() };
    default:
      throw new Error(`unknown operation ${request.op}`);
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await serve(JSON.parse(line))));
}
process.exit(0);
