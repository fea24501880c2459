// Makes the loads of ../bench/jobs_cliffs.go with the TypeScript library: node cliffbench.mjs URL.
// It reads lines such as {"op":"run","jobs":1000}, and answers each with {} when that step is done.
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const { Holdfast } = createRequire(import.meta.url)("../../clients/js");
const DAY = 86_400_000;

const client = new Holdfast({ servers: process.argv[2] });
let ran = () => {};

/** @param {string} name */
function open(name) {
  const queue = client.queue(name);
  const task = queue.task("bench", async (/** @type {number} */ n) => {
    ran();
    return n;
  });
  return { queue, task };
}

const { queue, task } = open("JOBS");

/** @type {<T>(count: number, call: (i: number) => Promise<T>) => Promise<T[]>} */
const together = (count, call) => Promise.all(Array.from({ length: count }, (_, i) => call(i)));

/** @type {(count: number) => Promise<void>} */
const runs = (count) => new Promise((resolve) => (ran = () => void (--count === 0 && resolve())));

/** @type {(count: number, options: () => object) => Promise<unknown>} */
const store = (count, options) =>
  together(4, async () => {
    while (count > 0) {
      const length = Math.min(count, 1000);
      count -= length;
      await task.enqueueAll(Array.from({ length }, () => ({ args: 0, options: options() })));
    }
  });

/** @type {Record<string, (jobs: number) => unknown>} */
const steps = {
  work: (concurrency) => void queue.work({ concurrency }),
  run: (jobs) => Promise.all([runs(jobs), store(jobs, () => ({}))]),
  delay: (jobs) => store(jobs, () => ({ delay: Math.round(DAY + Math.random() * 30 * DAY) })),
  call: (jobs) => Promise.all([runs(jobs), together(jobs, (i) => task.enqueue(i))]),
  await: (jobs) =>
    together(jobs, async (i) => {
      if ((await (await task.enqueue(i)).result()) !== i) throw new Error(`job ${i} has another job's result`);
    }),
  watch: (jobs) => void together(jobs, (i) => task.job({ seq: i + 1 }).result()),
  queues: (count) =>
    together(count, async (i) => {
      const { queue, task } = open(`Q${i}`);
      void queue.work();
      await (await task.enqueue(i)).result();
    }),
};

for await (const line of createInterface({ input: process.stdin })) {
  const { op, jobs } = JSON.parse(line);
  await steps[op](jobs);
  console.log("{}");
}
