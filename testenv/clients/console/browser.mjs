// Uses the console in Chromium. console_test.go starts the nodes and sets the variables:
// OPEN is a follower of three nodes with default settings, and PIDS are the other follower, the leader and that node.
// LOCKED and GUARDED are single nodes whose clients must authenticate; GUARDED has the admin token TOKEN.
/* global document */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFile } from "node:fs/promises";
import { test } from "node:test";

import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, headers } from "@nats-io/transport-node";
import { chromium } from "playwright-core";

/** @import { Locator, Page } from "playwright-core" */
/** @import { TestContext } from "node:test" */

/** @param {string} name */
const env = (name) => process.env[name] ?? assert.fail(`${name} is not set`);

// A stream's name may not contain ">", "/", "." or spaces.
const queue = `<img&src="x"#?%41`;
const markup = `<img src=x onerror="document.title='run'"><script>document.title='run'</script>`;
const subject = "mail.<i>send</i>";

/**
 * Opens the console of a node, and a NATS connection to it.
 * @param {TestContext} t
 * @param {import("playwright-core").Browser} browser
 * @param {string} variable
 */
async function open(t, browser, variable) {
  const [admin, servers] = env(variable).split(",");
  const nc = await connect({ servers, user: "u", pass: "p", reconnect: false });
  t.after(() => nc.close());
  const page = await browser.newPage({ viewport: { width: 1200, height: 760 } });
  page.setDefaultTimeout(30_000);
  /** @type {string[]} */
  const errors = [];
  page.on("pageerror", (error) => errors.push(String(error)));
  page.on("console", (message) => {
    // Violations of the policy arrive here. Failed API calls are the page's to report.
    const api = message.text().startsWith("Failed to load resource") && message.location().url.includes("/console/api/");
    if (message.type() === "error" && !api) errors.push(message.text());
  });
  page.on("request", (request) => new URL(request.url()).origin === `http://${admin}` || errors.push(request.url()));
  await page.goto(`http://${admin}/`);
  /** @param {string[]} args */
  const addQueue = (...args) =>
    execFileSync(`${env("BIN")}/holdfast`, ["queue", "add", "--server", `nats://u:p@${servers}`, ...args]);
  async function close() {
    await page.close();
    assert.deepEqual(errors, []);
  }
  return { page, js: jetstream(nc), jsm: await jetstreamManager(nc), addQueue, close };
}

/**
 * @param {Page | Locator} scope
 * @param {string | RegExp} text
 */
const sees = (scope, text) => scope.getByText(text).filter({ visible: true }).first().waitFor();

/**
 * Activates a button or a link with the keyboard.
 * @param {Page | Locator} scope
 * @param {string | RegExp} name
 * @param {"button" | "link"} [role]
 */
const press = (scope, name, role = "button") => scope.getByRole(role, { name, exact: true, disabled: false }).press("Enter");

/**
 * Confirms the open dialog, and waits for the result.
 * @param {Page} page
 * @param {string} verb
 * @param {string} result
 */
async function confirm(page, verb, result) {
  await press(page.getByRole("dialog"), verb);
  await sees(page.getByRole("status"), result);
  await page.locator("dialog").waitFor({ state: "detached" });
}

/**
 * Saves a screenshot, and checks that the page fits its window and has no element that came from a user.
 * @param {Page} page
 * @param {string} name
 */
async function inspect(page, name) {
  await page.screenshot({ path: `${env("BIN")}/console/${name}.png`, fullPage: true });
  const overflow = await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);
  assert.equal(overflow, 0, `${name} scrolls sideways`);
  assert.equal(await page.locator("body :is(img, script, i):not(header *)").count(), 0);
  assert.notEqual(await page.title(), "run");
}

/**
 * Inspects a page as it is, and then on a phone in dark mode.
 * @param {Page} page
 * @param {string} name
 */
async function inspectBoth(page, name) {
  const background = () => page.evaluate(() => document.defaultView?.getComputedStyle(document.body).backgroundColor);
  const [light, size] = [await background(), page.viewportSize()];
  await inspect(page, name);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 360, height: 740 });
  assert.notEqual(await background(), light);
  await inspect(page, `${name}-phone`);
  for (const charts of await page.getByLabel("Charts").all()) {
    assert.ok(((await charts.boundingBox())?.height ?? 0) < 740 / 4, "the charts take a quarter of a phone's screen");
  }
  await page.emulateMedia({ colorScheme: "light" });
  if (size) await page.setViewportSize(size);
}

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
    addQueue(queue, "--subjects", "mail.>", "--dead-letter", "DEAD");
    await Promise.all([...Array(30).keys()].map((i) => jsm.streams.add({ name: `EVENTS_${10 + i}`, subjects: [`events.${i}`] })));
    await Promise.all([...Array(25).keys()].map((i) => js.publish("events.29", `event ${i}`)));
    await sees(page, "1–25 of 31");
    await press(page, "Next");
    await sees(page, "26–31 of 31");
    await page.getByLabel("Order").selectOption("depth");
    await sees(page.locator("tbody tr").first(), "EVENTS_39");
    await page.locator("h1").press("/");
    await page.keyboard.type("events_39");
    await sees(page, "1 queue found");
    await page.getByRole("link", { name: "EVENTS_39" }).focus();
    await Promise.all([sees(page.locator("[data-label=In]"), /[1-9].*\/s/), js.publish("events.29", "one more")]);
    await sees(page.locator("[data-label=Depth]"), "26");
    assert.equal(await page.locator("canvas").count(), 4);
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
    await confirm(page, "Cancel job", "Removed job");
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
    await press(page, "Purge all");
    await page.keyboard.type("wrong\n");
    assert.equal(await page.locator("dialog input:invalid").count(), 1);
    await js.publish(subject, "later");
    await page.getByLabel("Type the name").fill(queue);
    await confirm(page, "Purge", "Purged 2 jobs.");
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
    await sees(page.getByRole("alert"), "Not shown: 32 streams");
    await sees(page.getByRole("banner"), "No majority");
    await inspect(page, "no-majority");
    process.kill(own, "SIGKILL");
    await sees(page.getByRole("alert"), "Cannot reach the node");
  });
  await close();
}

test("the console", async (t) => {
  const browser = await chromium.launch({ executablePath: env("CHROMIUM") });
  t.after(() => browser.close());

  await t.test("on a follower with default settings", (t) => operate(t, browser));

  await t.test("shows counts but no messages if clients authenticate and there is no token", async (t) => {
    const { page, js, addQueue, close } = await open(t, browser, "LOCKED");
    addQueue("ORDERS", "--subjects", "orders");
    await js.publish("orders", "private");
    await page.reload();
    await press(page, "ORDERS", "link");
    await sees(page, "restart the node with --admin-token-file");
    assert.ok(await page.getByRole("button", { name: "Pause workers" }).isDisabled());
    assert.equal(await page.getByText("private").count(), 0);
    await inspect(page, "locked");
    await close();
  });

  await t.test("asks for the admin token", async (t) => {
    const { page, js, addQueue, close } = await open(t, browser, "GUARDED");
    addQueue("ORDERS", "--subjects", "orders");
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
    await press(page, "Sign out");
    await page.reload();
    await sees(page, "Admin token");
    await close();
  });
});
