// What a token without access to payloads can read.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { inspect, options, sees } from "./page.mjs";

/** @typedef {Awaited<ReturnType<typeof import("./page.mjs").open>>} Session */

/**
 * Stores a running, a done and a dead job and workflow, which have "secret" in every value.
 * @param {Session} session
 */
async function fill({ nc, js, addQueue }) {
  await addQueue("PRIVATE", "--ack-wait", "1h");
  const journal = ['+JOURNAL {"at":0,"count":4}', '{"kind":"step","name":"quote","state":"done"}\t"secret"',
    '{"kind":"step","name":"book","state":"retrying"}\t{"message":"secret","fields":{"a":"secret"}}',
    `{"kind":"quarantined","name":"chat","error":"secret"}\t"${btoa("secret")}"`, "secret", "+WPI"].join("\n");
  const stack = " HTTP 404 secret\nTraceback (most recent call last):\n  File secret";
  let count = 0;
  for (const workflow of [false, true]) {
    for (const end of ["+WPI", "+ACK secret", `+TERM${workflow ? stack.replace("404", "500") : stack}`]) {
      const { seq } = await js.publish("private.a", "secret", options({
        "X-Card": "secret", "Holdfast-Labels": '{"card":"secret"}', "Holdfast-Batch": "b", "Holdfast-Id": `private-${++count}`,
      }));
      const job = await nc.request("$JS.API.CONSUMER.MSG.NEXT.PRIVATE.workers", '{"batch":1,"holdfast_workflows":true}', { noMux: true, timeout: 30_000 });
      for (const to of [{ name: "approve" }, { topic: "chat" }]) {
        await nc.request("$JS.API.JOB.SIGNAL.PRIVATE", JSON.stringify({ seq, ...to, value: btoa("secret") }), options({}));
      }
      const lines = btoa('{"lines":[{"topic":"log","value":"secret"}]}');
      const saved = options({ "X-Holdfast-Output": lines, "Holdfast-Progress": "secret", ...(!workflow && { "Holdfast-Checkpoint": btoa("secret") }) });
      assert.doesNotMatch((await nc.request(job.reply ?? "", workflow ? journal : "+WPI", saved)).string(), /^-ERR/);
      assert.equal((await nc.request(job.reply ?? "", end, options({}))).string(), "");
    }
  }
}

/**
 * Opens each tab of the queue that a page shows.
 * @param {Session} session
 */
async function visitEveryTab({ page }) {
  const tabs = await page.locator(".tabs button").all();
  assert.ok(tabs.length >= 7);
  for (const tab of tabs) {
    await tab.click();
    await page.getByText(/^(Loading|Counting the reasons)…$/).first().waitFor({ state: "detached" });
    assert.deepEqual(await page.getByRole("alert").allTextContents(), [], await tab.innerText());
    await sees(page, "--admin-hide-payloads=false");
  }
}

/**
 * @param {Session} admin
 * @param {Session} support
 */
export async function hiddenPayloads(admin, support) {
  await fill(admin);
  while ((await admin.jsm.streams.info("PRIVATE_DEAD")).state.messages < 2) await sleep(10);
  const home = support.page.url();
  await admin.page.goto(`${home}#/queue?stream=PRIVATE&tab=dead&text=SECRET`);
  for (const status of [404, 500]) await sees(admin.page.getByLabel("Reasons"), new RegExp(`^HTTP ${status} secret$`));

  /** @type {(session: Session, route: string) => Promise<import("playwright-core").APIResponse>} */
  const read = ({ page }, route) => page.request.get(`${home}console/api/${route}&account=$G&stream=PRIVATE`);
  const secret = /secret|c2VjcmV0/;
  const revealing = ["jobs?", "jobs?batch=b", "jobs?job=4", "records?", "records?job=5", "letters?", "letters?job=6", "reasons?", "messages?",
    "messages?stream=PRIVATE_DEAD", "messages?stream=PRIVATE_HISTORY", "children?batch=b", "relatives?parent=6&failure=3", "find?id=private-6",
    ...[1, 2, 3, 4, 5, 6].map((seq) => `job?seq=${seq}`)];
  for (const route of [...revealing, "output?seq=3"]) assert.match(await (await read(admin, route)).text(), secret, route);
  for (const route of [...revealing, "cluster?", "queues?", "queue?", "series?", "tasks?", "workers?", "tenants?", "limits?", "workflow?batch=b", "matches?", "job?seq=99"]) {
    const response = await read(support, route);
    assert.equal(response.status(), 200, route);
    assert.doesNotMatch(await response.text(), secret, route);
  }
  for (const route of ["payload?seq=1", "output?seq=3", "letters?error=s", ...["jobs", "matches", "records", "letters", "reasons"].flatMap((list) => [`${list}?text=s`, `${list}?label=card=s`])]) {
    const response = await read(support, route);
    assert.equal(response.status(), 403, route);
    assert.match(await response.text(), /--admin-hide-payloads/, route);
  }
  const [{ id }] = (await (await read(admin, "reasons?")).json()).groups;
  assert.deepEqual((await (await read(support, `letters?group=${id}`)).json()).messages, []);

  await support.page.goto(`${home}#/queue?stream=PRIVATE&tab=dead`);
  for (const text of ["support@example.com", "saved state are hidden", "the text is hidden by --admin-hide-payloads"]) await sees(support.page, text);
  assert.equal(await support.page.getByRole("search").getByLabel(/error/i).count(), 0);
  await visitEveryTab(support);
  await support.page.goto(`${home}#/job?stream=PRIVATE&seq=6`);
  for (const text of ["Step quote", "The setting --admin-hide-payloads hides them"]) await sees(support.page, text);
  await inspect(support.page, "hidden-payloads");
  await support.close();
}
