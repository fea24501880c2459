// Calls and runs workflows for `make bench-workflows`: node workflowbench.mjs holdfast|restate|dbos ADDRESS.
// It answers each line of standard input, a Request, with one line.
import { deepStrictEqual } from "node:assert";
import { once } from "node:events";
import { request as httpRequest } from "node:http";
import { createServer } from "node:http2";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";

/**
 * @typedef {{op: "steps" | "map", jobs: number, payload: number, parallel: number, ms: number}} Request
 *   `parallel` callers run a workflow for `ms`. It has `jobs` children, or so many steps of `payload` bytes.
 * @typedef {{count: number, bytes: number}} Args
 * @typedef {Record<Request["op"], (args: Args) => Promise<unknown>>} System Both return the workflow's result, its count.
 */

const load = createRequire(import.meta.url);
const address = process.argv[3];
const text = Buffer.from(crypto.getRandomValues(new Uint8Array(1 << 16))).toString("base64");

/**
 * The body of the workflow with steps.
 * @param {Args} args
 * @param {(name: string, work: () => Promise<string>) => PromiseLike<string>} step
 */
async function runSteps({ count, bytes }, step) {
  let saved = 0;
  for (let i = 0; i < count; i++) {
    const from = Math.floor(Math.random() * (text.length - bytes));
    saved += (await step(`step-${i}`, async () => text.slice(from, from + bytes))).length / bytes;
  }
  return saved;
}

/** @type {(args: Args) => number[]} */
const ones = ({ count }) => Array(count).fill(1);
/** @type {(values: number[]) => number} */
const sum = (values) => values.reduce((a, b) => a + b, 0);

/** @returns {Promise<System>} */
async function holdfast() {
  const { Holdfast } = load("../../clients/js");
  const queue = new Holdfast({ servers: address }).queue("JOBS");
  const child = queue.task("child", async (/** @type {number} */ n) => n);
  /** @type {(name: string, handler: (args: Args, job: any) => Promise<number>) => System["map"]} */
  const declare = (name, handler) => {
    const workflow = queue.workflow(name, handler);
    return async (args) => (await workflow.enqueue(args)).result();
  };
  const steps = declare("steps", (args, job) => runSteps(args, (name, work) => job.step(name, work)));
  const map = declare("map", async (args, job) => sum(await job.map("children", child, ones(args))));
  void queue.work({ concurrency: 100 });
  return { steps, map };
}

/**
 * Uses node:http, which takes less CPU than fetch.
 * @param {string} url
 * @param {unknown} body
 */
async function post(url, body) {
  const request = httpRequest(url, { method: "POST", headers: { "content-type": "application/json" } });
  const [response] = await once(request.end(JSON.stringify(body)), "response");
  const value = await json(response);
  if (response.statusCode >= 300) throw new Error(`${url}: ${JSON.stringify(value)}`);
  return value;
}

/** @returns {Promise<System>} */
async function restate() {
  process.env.RESTATE_LOGGING = "ERROR";
  const sdk = await import("@restatedev/restate-sdk");
  /** @typedef {import("@restatedev/restate-sdk").Context} Context */
  const children = sdk.service({
    name: "children",
    handlers: { run: async (/** @type {Context} */ _, /** @type {number} */ n) => n },
  });
  /** @type {Record<Request["op"], (ctx: Context, args: Args) => Promise<number>>} */
  const handlers = {
    steps: (ctx, args) => runSteps(args, (name, work) => ctx.run(name, work)),
    map: async (ctx, args) => sum(await sdk.RestatePromise.all(ones(args).map((n) => ctx.serviceClient(children).run(n)))),
  };
  const server = createServer(sdk.createEndpointHandler({ services: [children, sdk.service({ name: "bench", handlers })] }));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  const [ingress, admin] = address.split(",");
  await post(`http://${admin}/deployments`, { uri: `http://127.0.0.1:${port}` });
  return {
    steps: (args) => post(`http://${ingress}/bench/steps`, args),
    map: (args) => post(`http://${ingress}/bench/map`, args),
  };
}

/** @returns {Promise<System>} */
async function dbos() {
  const { DBOS } = await import("@dbos-inc/dbos-sdk");
  const child = DBOS.registerWorkflow(async (/** @type {number} */ n) => n, { name: "child" });
  const steps = DBOS.registerWorkflow(
    (/** @type {Args} */ args) => runSteps(args, (name, work) => DBOS.runStep(work, { name })),
    { name: "steps" },
  );
  const map = DBOS.registerWorkflow(
    async (/** @type {Args} */ args) => {
      const handles = await Promise.all(ones(args).map((n) => DBOS.startWorkflow(child)(n)));
      return sum(await Promise.all(handles.map((handle) => handle.getResult())));
    },
    { name: "map" },
  );
  DBOS.setConfig({ name: "bench", systemDatabaseUrl: address, logLevel: "error" });
  await DBOS.launch();
  return { steps, map };
}

console.log = console.error; // Standard output is for the replies.
/** @type {Record<string, () => Promise<System>>} */
const systems = { holdfast, restate, dbos };
const system = await systems[process.argv[2]]();

/** @param {Request} request */
async function measure({ op, jobs: count, payload: bytes, parallel, ms }) {
  /** @type {number[]} */
  const took = [];
  const run = system[op];
  const end = performance.now() + ms;
  const caller = async () => {
    do {
      const start = performance.now();
      deepStrictEqual(await run({ count, bytes }), count);
      took.push(performance.now() - start);
    } while (performance.now() < end);
  };
  await Promise.all(Array.from({ length: parallel }, caller));
  return { jobs: took.length, median_ms: took.sort((a, b) => a - b)[took.length >> 1] };
}

for await (const line of createInterface({ input: process.stdin })) {
  process.stdout.write(`${JSON.stringify(await measure(JSON.parse(line)))}\n`);
}
process.exit(0);
