// The peer of `holdfast work` in appbench.mjs: node appbench-forwarder.mjs ADDRESS SLOTS URL|PROGRAM [ARGUMENT...].
// It is a worker of BullMQ that passes each job to the URL or the program, and keeps the reply as the job's result.
import { execFile } from "node:child_process";
import { promisify } from "node:util";

import { Worker } from "bullmq";
import { Redis } from "ioredis";

const [address, slots, target, ...args] = process.argv.slice(2);

/** @param {string} body */
async function post(body) {
  const reply = await fetch(target, { method: "POST", body, headers: { "content-type": "application/json" } });
  if (!reply.ok) throw new Error(reply.statusText);
  return reply.text();
}

/** @param {string} input */
async function runProgram(input) {
  const running = promisify(execFile)(target, args);
  running.child.stdin?.on("error", () => running.child.kill()).end(input);
  return (await running).stdout;
}

const forward = URL.canParse(target) ? post : runProgram;
const connection = new Redis(`redis://${address}`, { maxRetriesPerRequest: null });
new Worker("bench", (job) => forward(JSON.stringify(job.data)), { connection, concurrency: Number(slots) });
