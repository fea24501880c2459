// The holds that workers ask for.
import assert from "node:assert/strict";

import { confirm, inspectBoth, markup, options, press, sees } from "./page.mjs";

/** @param {Awaited<ReturnType<typeof import("./page.mjs").open>>} session */
export async function liftHolds({ page, nc, js, addQueue }) {
  await addQueue("CALLS");
  const workers = await js.consumers.get("CALLS", "workers");
  const next = async () => (await workers.next()) ?? assert.fail("no job");
  for (const tenant of ["acme", markup]) {
    await js.publish("calls.send", "{}", options({ "Holdfast-Tenant": tenant }));
    await nc.request(Reflect.get(await next(), "reply"), "+SNOOZE 0s", options({ "X-Holdfast-Hold": "tenant 1h" }));
  }
  await page.goto(new URL("#/queue?stream=CALLS", page.url()).href);
  for (const text of ["on hold", "the jobs of 2 tenants", "Held back at a worker's request"]) await sees(page, text);
  await inspectBoth(page, "holds");
  await press(page, `Lift the hold on ${markup}`);
  await confirm(page, "Lift", "Lifted the hold.");
  assert.equal((await next()).seq, 2);
  await sees(page, "the jobs of 1 tenant");
  await press(page, "Lift all holds of workers");
  await confirm(page, "Lift all", "Lifted all holds.");
  assert.equal((await next()).seq, 1);
}
