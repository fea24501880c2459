// An interval that flushes a buffer gets its next call after SIGTERM.
// Output:
// flushed
import { Holdfast } from "@holdfast-mq/client";

const queue = new Holdfast().queue(process.env.QUEUE);
const task = queue.task("t", () => {
  const interval = setInterval(() => {
    console.log("flushed");
    clearInterval(interval);
  }, 3000);
  process.kill(process.pid, "SIGTERM");
});
await task.enqueue();
await queue.work();
