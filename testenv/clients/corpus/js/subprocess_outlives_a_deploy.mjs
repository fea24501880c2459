// A subprocess that compresses the worker's log finishes its file after the exit, although a handler outlasts the grace.
// Output:
// the job has started
import { execFileSync, spawn } from "node:child_process";
import { gunzipSync } from "node:zlib";
import { Holdfast } from "@holdfast-mq/client";

if (process.argv[2] === "worker") {
  const log = spawn("gzip", { stdio: ["pipe", "inherit", "inherit"] });
  const queue = new Holdfast().queue(process.env.QUEUE);
  const task = queue.task("t", () => {
    log.stdin.write("the job has started");
    process.kill(process.pid, "SIGTERM");
    return new Promise(() => {});
  });
  await task.enqueue();
  await queue.work({ grace: 0 });
} else {
  console.log(gunzipSync(execFileSync("node", [process.argv[1], "worker"])).toString());
}
