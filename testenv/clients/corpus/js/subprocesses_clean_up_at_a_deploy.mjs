// A subprocess that outlasts the grace period can remove its lock, as git does. One that ignores SIGTERM still ends.
// Output:
// lock: removed
// stubborn: ended
// handler: stopped
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Holdfast } from "@holdfast-mq/client";

if (process.argv[2] === "worker") {
  const queue = new Holdfast().queue(process.env.QUEUE);
  const task = queue.task("t", async () => {
    const tidy = spawn("sh", ["-c", "trap 'sleep 0.2; rm lock; exit' TERM; touch lock; sleep 60 & echo; wait"]);
    await once(tidy.stdout, "data");
    const shell = spawn("sh", ["-c", `sh -c 'trap "" TERM; echo $$; exec sleep 60' & wait`]);
    console.log(Number(await once(shell.stdout, "data")));
    process.kill(process.pid, "SIGTERM");
    await once(tidy, "exit");
    writeFileSync("continued", "");
  });
  await task.enqueue();
  await queue.work({ grace: 0 });
} else {
  const stubborn = Number(execFileSync("node", [process.argv[1], "worker"], { encoding: "utf8" }));
  const runs = () => existsSync(`/proc/${stubborn}/cmdline`) && readFileSync(`/proc/${stubborn}/cmdline`).length > 0;
  for (let i = 0; i < 100 && runs(); i++) await sleep(50);
  console.log(`lock: ${existsSync("lock") ? "left" : "removed"}`);
  console.log(`stubborn: ${runs() ? "runs" : "ended"}`);
  console.log(`handler: ${existsSync("continued") ? "continued" : "stopped"}`);
}
