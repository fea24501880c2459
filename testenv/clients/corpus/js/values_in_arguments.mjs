// Arguments with an Error, a typed array or an invalid Date are rejected, and travel once they are plain data.
// Output:
// invalid invalid invalid
// {"order":7,"cause":"declined","digest":[1,2],"due":null}
import { Holdfast } from "@holdfast-mq/client";

const holdfast = new Holdfast();
const queue = holdfast.queue(process.env.QUEUE);
const report = queue.task("report", (args) => args);
const [cause, digest, due] = [new Error("declined"), Uint8Array.of(1, 2), new Date(NaN)];
console.log(...(await Promise.all([{ cause }, { digest }, { due }].map((args) => report.enqueue(args).catch((error) => error.code)))));
const job = await report.enqueue({ order: 7, cause: cause.message, digest: [...digest], due: due.toJSON() });
const working = queue.work();
console.log(JSON.stringify(await job.result()));
await Promise.all([holdfast.close(), working]);
