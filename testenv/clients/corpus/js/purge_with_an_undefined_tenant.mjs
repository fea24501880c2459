// A purge rejects an undefined tenant, and covers every tenant if the key is left out.
// Output:
// invalid
// 2
import { Holdfast } from "@holdfast-mq/client";

const queue = new Holdfast().queue(process.env.QUEUE);
for (const tenant of ["acme", "globex"]) await queue.task("t").enqueue(undefined, { tenant });
console.log(await queue.purge({ tenant: undefined }).catch((error) => error.code));
console.log(await queue.purge());
