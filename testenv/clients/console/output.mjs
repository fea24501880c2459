// The output and the log on a job's page.
import assert from "node:assert/strict";

import { inspectBoth, markup, options, sees } from "./page.mjs";

/** @param {Omit<Awaited<ReturnType<typeof import("./page.mjs").open>>, "jsm" | "close">} session */
export async function liveOutput({ page, nc, js, addQueue }) {
  await addQueue("AGENT", "--ack-wait", "1h");
  await js.publish("agent.answer", '{"question":"Where is my parcel?"}');
  const job = await nc.request("$JS.API.CONSUMER.MSG.NEXT.AGENT.workers", "1", { noMux: true, timeout: 30_000 });
  let at = 0;
  /** @type {(reply: string, lines: object[], keep?: string[]) => Promise<void>} */
  async function emit(reply, lines, keep) {
    const text = JSON.stringify({ at, lines, keep }).replace('"BIG"', "9007199254740993");
    at += lines.length;
    assert.equal((await nc.request(job.reply ?? "", reply, options({ "X-Holdfast-Output": btoa(text) }))).string(), "");
  }
  const tokens = (/** @type {string} */ text) => text.split(/(?= )/).map((value) => ({ topic: "token", step: "draft", value }));
  const [output, log] = ["Output", "Log"].map((name) => page.getByRole("region", { name, exact: true }));

  await page.goto(`${page.url().split("#")[0]}#/job?stream=AGENT&seq=1`);
  await emit("+WPI", [{ topic: "status", value: "searching" }, { topic: "status", value: "writing" }, ...tokens("It is lost")]);
  await sees(output, /^It is lost$/);
  const failure = { topic: "log", level: "error", step: "draft", value: `the model timed out\n  at ${markup}` };
  await emit("+WPI", [failure, { type: "void", step: "draft" }, ...tokens(`It arrives on Monday. ${markup}`)], ["draft"]);
  await emit("+ACK", [{ type: "gap" }, { topic: "<i>", value: { parcel: "BIG", by: "A&B" } }, { topic: "log", value: "sent" }]);
  await sees(page, "The output is incomplete");
  assert.deepEqual(await output.locator("li > :last-child").allTextContents(),
    ["searching", "writing", `It arrives on Monday. ${markup}`, "the worker has dropped lines", '{"parcel":9007199254740993,"by":"A&B"}']);
  for (const text of ["error · attempt 1", "the model timed out", /^sent$/]) await sees(log, text);
  await inspectBoth(page, "output");
}
