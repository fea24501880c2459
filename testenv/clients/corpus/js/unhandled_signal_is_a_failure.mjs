// A service manager that restarts failed processes restarts a worker after a signal that the application does not handle.
// Output:
// SIGHUP SIGHUP
// SIGUSR2 SIGUSR2
// SIGTERM 0
import { spawnSync } from "node:child_process";
import { Holdfast } from "@holdfast-mq/client";

if (process.argv[2]) {
  const queue = new Holdfast().queue(process.env.QUEUE + process.argv[2]);
  await queue.task("t", () => process.kill(process.pid, process.argv[2])).enqueue();
  await queue.work();
} else {
  for (const name of ["SIGHUP", "SIGUSR2", "SIGTERM"]) {
    const { signal, status } = spawnSync("node", [process.argv[1], name], { stdio: "inherit" });
    console.log(name, signal ?? status);
  }
}
