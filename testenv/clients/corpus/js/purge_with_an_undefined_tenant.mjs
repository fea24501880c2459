// An undefined condition of a purge is none.
// Output:
// 2
import { Holdfast } from "@holdfast-mq/client";

const queue = new Holdfast().queue(process.env.QUEUE);
for (const tenant of ["acme", "globex"]) await queue.task("t").enqueue(undefined, { tenant });
console.log(await queue.purge({ tenant: undefined }));
