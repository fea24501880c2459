// Once a worker has stopped, another server can take the port of its probe.
// Output:
// maintenance
import { once } from "node:events";
import { createServer } from "node:http";
import { Holdfast } from "@holdfast-mq/client";

const server = createServer((_, response) => response.end("maintenance")).listen(0, "127.0.0.1");
await once(server, "listening");
const { port } = server.address();
await once(server.close(), "close");

const queue = new Holdfast().queue(process.env.QUEUE);
const job = await queue.task("t", () => {}).enqueue();
const worker = queue.worker({ healthListen: `127.0.0.1:${port}` });
await job.result();
await worker.stop();

await once(server.listen(port, "127.0.0.1").unref(), "listening");
console.log(await (await fetch(`http://127.0.0.1:${port}`)).text());
server.close().closeAllConnections();
