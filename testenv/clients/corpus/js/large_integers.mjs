// A time in nanoseconds from another language is a number, which a handler can divide.
// Since: 0.4.0
// Broken: 0.5.0
// Compat: large-integers
// Output:
// 1798761600
import { execFileSync } from "node:child_process";
import { Holdfast } from "@holdfast-mq/client";

const holdfast = new Holdfast();
const queue = holdfast.queue(process.env.QUEUE);
const seconds = queue.task("seconds", ({ time }) => Math.floor(time / 1e9));
execFileSync("holdfast", ["queue", "add", queue.name]);
const job = [queue.name, "seconds", '{"time":1798761600123456789}', "--id", "a", "--max-attempts", "1"];
execFileSync("holdfast", ["job", "add", ...job]);
const working = queue.work();
console.log(await seconds.job("a").result().catch(String));
await Promise.all([holdfast.close(), working]);
