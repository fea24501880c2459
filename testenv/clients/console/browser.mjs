// Uses the console in Chromium. console_test.go starts the nodes and sets the variables:
// OPEN is a follower of three nodes with default settings, and PIDS are the other follower, the leader and that node.
// LOCKED and GUARDED are single nodes whose clients must authenticate; GUARDED has the tokens TOKEN and READ_ONLY_TOKEN.
// ONCALL, STATISTICS and WORKFLOWS are single nodes with default settings.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";

import { headers } from "@nats-io/transport-node";
import { chromium } from "playwright-core";

import { asks } from "./asks.mjs";
import { onCall } from "./oncall.mjs";
import { confirm, env, inspect, inspectBoth, markup, open, options, press, sees } from "./page.mjs";
import { statistics } from "./statistics.mjs";
import { timeline } from "./timeline.mjs";
import { workflows } from "./workflows.mjs";

/** @import { TestContext } from "node:test" */

// A stream's name may not contain ">", "/", "." or spaces.
const queue = `<img&src="x"#?%41`;
const subject = "mail.<i>send</i>";

/**
 * @param {TestContext} t
 * @param {import("playwright-core").Browser} browser
 */
async function operate(t, browser) {
  const { page, js, jsm, addQueue, close } = await open(t, browser, "OPEN");
  const stored = async (stream = queue) => (await jsm.streams.info(stream)).state.messages;
  const message = (/** @type {number} */ seq) =>
    page.getByRole("listitem").filter({ has: page.getByText(`#${seq}`, { exact: true }) });
  const nextJob = async () => (await (await js.consumers.get(queue, "workers")).next()) ?? assert.fail("no job");
  const paused = async () => (await jsm.consumers.info(queue, "workers")).paused;

  await t.test("an empty cluster says how to begin", async () => {
    await sees(page, "holdfast queue add");
    await inspect(page, "empty");
  });

  await t.test("the list is paged, searched and sorted, and keeps the focus", async () => {
    await addQueue(queue, "--subjects", "mail.>", "--dead-letter", "DEAD");
    await Promise.all([...Array(30).keys()].map((i) => jsm.streams.add({ name: `EVENTS_${10 + i}`, subjects: [`events.${i}`] })));
    await Promise.all([...Array(25).keys()].map((i) => js.publish("events.29", `event ${i}`)));
    await sees(page, "1–25 of 31");
    await press(page, "Next");
    await sees(page, "26–31 of 31");
    await page.getByLabel("Order").selectOption("depth");
    await sees(page.locator("tbody tr").first(), "EVENTS_39");
    await page.locator("h1").press("/");
    await page.keyboard.type("events_39");
    await sees(page, "1 stream found");
    await page.getByRole("link", { name: "EVENTS_39" }).focus();
    await Promise.all([sees(page.locator("[data-label=In]"), /[1-9].*\/s/), js.publish("events.29", "one more")]);
    await sees(page.locator("[data-label=Depth]"), "26 stored");
    assert.equal(await page.locator("canvas:visible").count(), 4);
    await page.keyboard.press("Enter");
    await sees(message(20), "event");
    await press(page, "Next");
    await sees(message(26), "one more");
    await page.goBack();
    await page.getByRole("searchbox").fill("");
  });

  await t.test("a failed job becomes a dead letter, and is redriven", async () => {
    const h = headers();
    h.set("<i>Note</i>", markup);
    await js.publish(subject, markup, { headers: h });
    (await nextJob()).term(markup);
    await sees(page.getByRole("row").filter({ hasText: queue }).locator("[data-label=Dead]"), "1");
    await inspectBoth(page, "queues");
    await press(page, queue, "link");
    await sees(page.getByRole("heading"), queue);
    await press(page, /^Dead letters/);
    await sees(message(1), `Terminated by its worker: ${markup}`);
    await sees(message(1), subject);
    await message(1).locator("summary").press("Enter");
    assert.equal(await message(1).locator("pre").textContent(), markup);
    await sees(message(1).locator("dt"), "<i>Note</i>");
    await inspectBoth(page, "dead-letter");

    await press(page, "Redrive dead letter 1");
    await inspectBoth(page, "confirmation");
    await page.keyboard.press("Escape");
    assert.equal(await stored("DEAD"), 1);
    await page.keyboard.press("Enter"); // the focus is back on the button
    await confirm(page, "Redrive", "Redrove 1 dead letter.");
    await sees(page, "No dead letters");
    const job = await nextJob();
    assert.deepEqual([job.subject, job.string(), job.headers?.get("<i>Note</i>")], [subject, markup, markup]);

    job.term();
    await press(page, "Redrive all");
    await confirm(page, "Redrive", "Redrove 1 dead letter.");
    assert.deepEqual([await stored(), await stored("DEAD")], [1, 0]);
  });

  await t.test("binary and large payloads are previewed, and downloaded whole", async () => {
    const binary = Buffer.alloc(900_000, Buffer.from([0, 0xff, 0x3c]));
    const [{ seq }, text] = [await js.publish("mail.binary", binary), await js.publish("mail.large", "ü".repeat(400_000))];
    await press(page, /^Jobs/);
    await message(text.seq).locator("summary").click();
    await sees(message(text.seq), "The first 4 KiB of 781.3 KiB");
    await message(seq).getByText("Binary payload").click();
    await sees(message(seq), "00 ff 3c");
    const [download] = await Promise.all([page.waitForEvent("download"), press(message(seq), "Download")]);
    assert.ok(binary.equals(await readFile(await download.path())));
    await inspectBoth(page, "jobs");
    assert.equal((await jsm.consumers.info(queue, "workers")).num_pending, 3);
  });

  await t.test("a job is found and canceled", async () => {
    await page.getByLabel("Subject filter").fill("mail.large");
    await page.keyboard.press("Enter");
    await page.getByText("Binary payload").waitFor({ state: "detached" });
    await press(page, /^Cancel job/);
    await confirm(page, "Cancel job", "Cancelled 1 job.");
    await sees(page, "No jobs match");
    assert.equal(await stored(), 2);
  });

  await t.test("a consumer is paused and resumed", async () => {
    await press(page, "Pause workers");
    await confirm(page, "Pause", "Paused");
    assert.ok(await paused());
    await press(page, "Resume workers");
    await confirm(page, "Resume", "Resumed");
    assert.ok(!(await paused()));
  });

  await t.test("a purge needs the name, and spares later jobs", async () => {
    await press(page, "Clear");
    await press(page, "Purge all");
    await sees(page.getByRole("dialog"), "Purge 2 jobs");
    await page.getByLabel("Type the name").fill("wrong");
    await page.keyboard.press("Enter");
    assert.equal(await page.locator("dialog input:invalid").count(), 1);
    await js.publish(subject, "later");
    await page.getByLabel("Type the name").fill(queue);
    await confirm(page, "Purge 2 jobs", "Purged 2 jobs.");
    assert.equal((await nextJob()).string(), "later");
  });

  await t.test("a plain stream shows that it ignores a delay", async () => {
    const h = headers();
    h.set("Holdfast-Delay", "72h");
    await js.publish("events.0", "too early", { headers: h });
    await press(page, "Queues", "link");
    await sees(page.getByRole("row").filter({ hasText: "EVENTS_10" }), "1 warning");
    await press(page, "EVENTS_10", "link");
    await sees(page, "Ignored Holdfast-Delay on 1 publish");
    await sees(message(1), "Holdfast-Delay ignored");
    await inspectBoth(page, "ignored-header");
  });

  await t.test("the charts of a new page begin with the node's history", async () => {
    await press(page, "Queues", "link");
    const url = new URL("console/api/queues?history=1&search=EVENTS_10", page.url()).href;
    while (((await (await page.request.get(url)).json()).history?.length ?? 0) < 2) await page.waitForResponse(/api\/queues/);
    await page.route(/api\/queues.*history=(&|$)/, (route) => route.abort()); // only the first response arrives
    await page.reload();
    const points = await page.getByRole("row").filter({ hasText: "EVENTS_10" }).locator("polyline").getAttribute("points");
    assert.ok((points ?? "").split(" ").length >= 3, `the sparkline is ${points}`);
    await page.unrouteAll();
  });

  await t.test("the cluster view follows the loss of nodes", async () => {
    const [other, leader, own] = env("PIDS").split(",").map(Number);
    await press(page, "Cluster", "link");
    await sees(page, "1 more node may fail");
    await inspectBoth(page, "cluster");
    process.kill(other, "SIGKILL");
    await sees(page, "2 of 3 nodes reachable");
    await sees(page, "No more nodes may fail");
    await inspect(page, "cluster-degraded");
    process.kill(leader, "SIGKILL");
    await press(page, "Queues", "link");
    await sees(page.getByRole("alert"), "Not shown: 33 streams");
    await sees(page.getByRole("banner"), "No majority");
    await inspect(page, "no-majority");
    process.kill(own, "SIGKILL");
    await sees(page.getByRole("alert"), "Cannot reach the node");
  });
  await close();
}

test("the console", { concurrency: 2 }, async (t) => {
  const browser = await chromium.launch({ executablePath: env("CHROMIUM") });
  t.after(() => browser.close());

  await Promise.all([
    t.test("on a follower with default settings", { concurrency: 1 }, (t) => operate(t, browser)),
    t.test("for the on-call engineer", { concurrency: 1 }, (t) => onCall(t, browser)),
    t.test("with statistics", { concurrency: 1 }, (t) => statistics(t, browser)),
    t.test("for a workflow", { concurrency: 1 }, (t) => workflows(t, browser)),
    t.test("for a timeline", { concurrency: 1 }, (t) => timeline(t, browser)),
    t.test("for asks", { concurrency: 1 }, (t) => asks(t, browser)),
  ]);

  await t.test("shows counts but no messages if clients authenticate and there is no token", async (t) => {
    const { page, js, addQueue, close } = await open(t, browser, "LOCKED");
    await addQueue("ORDERS", "--subjects", "orders");
    await js.publish("orders", "private");
    await page.reload();
    await press(page, "ORDERS", "link");
    await sees(page, "restart the node with --admin-token-file");
    assert.ok(await page.getByRole("button", { name: "Pause workers" }).isDisabled());
    assert.equal(await page.getByText("private").count(), 0);
    for (const route of ["job", "jobs", "records", "letters", "reasons", "workflow", "tasks", "workers", "find", "children", "relatives", "cancel-effects", "removals"]) {
      const url = new URL(`console/api/${route}?account=SHOP&stream=ORDERS&seq=1`, page.url());
      assert.equal((await page.request.get(url.href)).status(), 403, route);
    }
    await inspect(page, "locked");
    await close();
  });

  await t.test("asks for the admin token", async (t) => {
    const { page, js, addQueue, close } = await open(t, browser, "GUARDED");
    await addQueue("ORDERS", "--subjects", "orders");
    await js.publish("orders", "private");
    await page.getByLabel("Admin token").fill("wrong");
    await page.keyboard.press("Enter");
    await sees(page, "rejected the token");
    await inspect(page, "sign-in");
    await page.keyboard.type(`${env("TOKEN")}\n`);
    await press(page, "ORDERS", "link");
    await page.reload();
    await sees(page, "account SHOP");
    await sees(page, "private");
    await js.publish("orders", "{}", options({ "Holdfast-Id": "order-7" }));
    assert.equal((await page.request.get(new URL("console/api/find?id=order-7", page.url()).href)).status(), 401);
    await page.getByLabel("Find a job by ID").fill("order-7");
    await page.keyboard.press("Enter");
    await page.waitForURL(/job\?account=SHOP&stream=ORDERS&seq=2/);
    await page.goBack();
    await press(page, "Sign out");
    await page.reload();
    await page.getByLabel("Admin token").fill(env("READ_ONLY_TOKEN"));
    await page.keyboard.press("Enter");
    await sees(page, "This token is read-only");
    await sees(page, "private");
    for (const name of ["Add job", "Pause workers", "Purge all"]) assert.ok(await page.getByRole("button", { name }).isDisabled(), name);
    assert.equal(await page.getByRole("checkbox").or(page.getByRole("button", { name: /^Cancel/ })).count(), 0);
    await inspectBoth(page, "read-only");
    await close();
  });
});
