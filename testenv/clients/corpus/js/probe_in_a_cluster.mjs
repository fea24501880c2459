// The processes of node:cluster share one health port. It reports on all of them, and can outlive each worker and process.
// Output:
// both work: 200 200
// the second drains: 503 200
// the first has died: 503 200
// none works: 503 200
// it works again: 200 200
import cluster from "node:cluster";
import { once } from "node:events";
import { createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Holdfast } from "@holdfast-mq/client";

if (cluster.isWorker) {
  const holdfast = new Holdfast();
  const queue = holdfast.queue(`${process.env.QUEUE}${cluster.worker.id}`);
  const task = queue.task("t", async () => {
    void worker.stop();
    await once(process, "message");
  });
  let worker = queue.worker({ keepHealthPort: true });
  while (!(await holdfast.health()).ok) await sleep(20);
  process.on("message", (command) =>
    command === "drain" ? task.enqueue() : command === "start" && (worker = queue.worker({ keepHealthPort: true })),
  );
  process.send("ready");
} else {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = `127.0.0.1:${server.address().port}`;
  await once(server.close(), "close");
  const start = async () => {
    const worker = cluster.fork({ HOLDFAST_HEALTH_LISTEN: address });
    await Promise.race([once(worker, "message"), once(worker, "exit")]);
    return worker;
  };
  const get = (path) => fetch(`http://${address}/${path}`).catch(() => new Response("refused", { status: 599 }));
  const report = async (event, text) => {
    for (let i = 0; i < 200 && !(await (await get("readyz")).text()).includes(text); i++) await sleep(50);
    console.log(`${event}:`, (await get("readyz")).status, (await get("livez")).status);
  };
  const [first, second] = [await start(), await start()];
  await report("both work", "ok");
  second.send("drain");
  await report("the second drains", "shutting down");
  await once(first.process.kill("SIGKILL") && first, "exit");
  await report("the first has died", "shutting down");
  second.send("finish");
  await report("none works", "no worker");
  second.send("start");
  await report("it works again", "ok");
  second.process.kill("SIGKILL");
}
