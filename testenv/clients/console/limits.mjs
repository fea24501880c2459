// The limits of a queue's tasks.
import assert from "node:assert/strict";

import { confirm, inspectBoth, markup, options, press, sees } from "./page.mjs";

/** @param {Awaited<ReturnType<typeof import("./page.mjs").open>>} session */
export async function pauseValue({ page, nc, js, addQueue }) {
  await addQueue("CRAWLS", "--ack-wait", "10m"); // the first job keeps its slot throughout
  await nc.request("$JS.API.JOB.CONFIGURE.CRAWLS", JSON.stringify({ limits: { sites: { tasks: ["fetch"], by: "site", max_running: 1, rate: "50/s" } } }));
  for (let i = 0; i < 2; i++) await js.publish("crawls.fetch", "{}", options({ "Holdfast-Labels": JSON.stringify({ site: markup }) }));
  const workers = await js.consumers.get("CRAWLS", "workers");
  const first = (await workers.next()) ?? assert.fail("no job");
  await page.goto(new URL("#/queue?stream=CRAWLS", page.url()).href);
  for (const text of [`whose value ${markup} runs its maximum of 1`, "The ready jobs wait for a limit"]) await sees(page, text);
  await page.getByRole("link", { name: "sites", exact: true }).click();
  await press(page, `Pause the value ${markup}`);
  await confirm(page, "Pause", "Paused the value.");
  await sees(page.getByRole("table", { name: "Values" }), "paused");
  await inspectBoth(page, "limits");
  await first.ackAck();
  await press(page, `Resume the value ${markup}`);
  await confirm(page, "Resume", "Resumed the value.");
  assert.equal((await workers.next())?.seq, 2);
}
