// The subprocesses of a handler that outlasts the grace period end with the worker, unless they are detached.
// Output:
// ordinary: ended
// detached: runs
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Holdfast } from "@holdfast-mq/client";

if (process.argv[2] === "worker") {
  const queue = new Holdfast().queue(process.env.QUEUE);
  const task = queue.task("t", async () => {
    const shell = spawn("sh", ["-c", "sleep 60 & echo $!; wait"]);
    const detached = spawn("sleep", ["60"], { detached: true, stdio: "ignore" });
    console.log(Number(await once(shell.stdout, "data")), detached.pid);
    process.kill(process.pid, "SIGTERM");
    await once(shell, "exit");
  });
  await task.enqueue();
  await queue.work({ grace: 0 });
} else {
  const [ordinary, detached] = execFileSync("node", [process.argv[1], "worker"], { encoding: "utf8" })
    .split(" ")
    .map(Number);
  const runs = (pid) => existsSync(`/proc/${pid}/cmdline`) && readFileSync(`/proc/${pid}/cmdline`).length > 0;
  for (let i = 0; i < 100 && runs(ordinary); i++) await sleep(50);
  for (const [name, pid] of Object.entries({ ordinary, detached })) {
    console.log(`${name}: ${runs(pid) && process.kill(pid) ? "runs" : "ended"}`);
  }
}
