// A stored number names the job with that sequence, also if another job has it as its ID.
// Since: 0.4.0
// Broken: 0.5.0
// Compat: handles
// Output:
// first
import { Holdfast } from "@holdfast-mq/client";

const task = new Holdfast().queue(process.env.QUEUE).task("t");
const { seq } = await task.enqueue("first");
await task.enqueue("second", { id: String(seq) });
console.log((await new Holdfast().queue(process.env.QUEUE).job(seq).info()).args);
