// A process that only listens on a port, and has an idle connection, does not wait for its grace period at SIGTERM.
// Output:
// stopped
import { once } from "node:events";
import { createServer } from "node:http";
import { connect } from "node:net";
import { Holdfast } from "@holdfast-mq/client";

const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");
connect(server.address().port, "127.0.0.1");
const queue = new Holdfast().queue(process.env.QUEUE);
await queue.task("t", () => process.kill(process.pid, "SIGTERM")).enqueue();
setTimeout(() => process.exit(1), 30_000).unref();
await queue.work({ grace: "1h" });
console.log("stopped");
