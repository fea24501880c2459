// The info of a job has its large arguments while the server has them, and marks each value that it leaves out.
// Output:
// dead 5000 4000 undefined
// done true true null undefined true
import { Holdfast, PermanentError } from "@holdfast-mq/client";

const queue = new Holdfast().queue(process.env.QUEUE);
const report = queue.workflow("report", async ({ text, fails }, job) => {
  for (let page = 0; page < (fails ? 10 : 300); page++) await job.step(`page-${page}`, () => text.slice(0, 4000));
  await job.step("nothing", () => null);
  if (fails) throw new PermanentError("broken");
});
const stop = new AbortController();
const working = queue.work({ signal: stop.signal });

async function infoAtEnd(fails) {
  const handle = await report.enqueue({ text: "x".repeat(5000), fails });
  await handle.result({ timeout: "60s" }).catch(() => {});
  return handle.info();
}

const dead = await infoAtEnd(true);
console.log(dead.state, dead.args.text.length, dead.steps[9].value.length, dead.stepsTruncated);
const done = await infoAtEnd(false);
const [page, nothing] = done.steps.slice(-2);
console.log(done.state, done.argsOmitted, page.omitted, nothing.value, nothing.omitted, done.stepsTruncated);
stop.abort();
await working;
