// An integer that a number would round arrives as a bigint, and each run starts with an empty AsyncLocalStorage.
// Output:
// bigint 1798761600123456789 nobody
import { AsyncLocalStorage } from "node:async_hooks";
import { execFileSync } from "node:child_process";
import { Holdfast } from "@holdfast-mq/client";

const holdfast = new Holdfast();
const queue = holdfast.queue(process.env.QUEUE);
const user = new AsyncLocalStorage();
const describe = queue.task("describe", (time) => `${typeof time} ${time} ${user.getStore() ?? "nobody"}`);
execFileSync("holdfast", ["queue", "add", queue.name]);
execFileSync("holdfast", ["job", "add", queue.name, "describe", "1798761600123456789", "--id", "a"]);
const working = user.run("ada", () => queue.work());
console.log(await describe.job("a").result());
await Promise.all([holdfast.close(), working]);
