// Writes that are pending at SIGTERM finish: one behind a timer, then one in a thread, then one in an HTTP request.
// Output:
// timer
// thread
// request
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { Holdfast } from "@holdfast-mq/client";

const slowServer = new Worker(
  `const server = require("http").createServer((_, response) => setTimeout(() => response.end("request"), 1500));
  server.listen(0, "127.0.0.1", () => require("worker_threads").parentPort.postMessage(server.address().port));`,
  { eval: true },
);
const [port] = await once(slowServer, "message");
slowServer.unref();

async function writeBehind() {
  console.log(await sleep(2000, "timer"));
  const thread = new Worker('setTimeout(() => require("worker_threads").parentPort.postMessage("thread"), 1500)', {
    eval: true,
  });
  console.log(...(await once(thread, "message")));
  console.log(await (await fetch(`http://127.0.0.1:${port}`)).text());
}

const queue = new Holdfast().queue(process.env.QUEUE);
const task = queue.task("t", () => {
  void writeBehind();
  process.kill(process.pid, "SIGTERM");
});
await task.enqueue();
await queue.work();
