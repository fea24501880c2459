// Helpers that drive the console's page.
/* global document */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { promisify } from "node:util";

import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, headers } from "@nats-io/transport-node";

/** @import { Locator, Page } from "playwright-core" */
/** @import { TestContext } from "node:test" */

/** @param {string} name */
export const env = (name) => process.env[name] ?? assert.fail(`${name} is not set`);

export const markup = `<img src=x onerror="document.title='run'"><script>document.title='run'</script>`;

/**
 * The options of a publish or request with headers.
 * @param {Record<string, string>} fields
 */
export function options(fields) {
  const h = headers();
  for (const [name, value] of Object.entries(fields)) h.set(name, value);
  return { headers: h, timeout: 30_000 };
}

/**
 * Calls f for 0 to n-1, some hundred at a time.
 * @param {number} n
 * @param {(i: number) => Promise<unknown>} f
 */
export async function times(n, f) {
  for (let i = 0; i < n; i += 500) await Promise.all(Array.from({ length: Math.min(500, n - i) }, (_, k) => f(i + k)));
}

/**
 * Opens the console of a node, and a NATS connection to it.
 * @param {TestContext} t
 * @param {import("playwright-core").Browser} browser
 * @param {string} variable
 * @param {Record<string, string>} [extraHTTPHeaders] what a proxy would add
 */
export async function open(t, browser, variable, extraHTTPHeaders) {
  const [admin, servers] = env(variable).split(",");
  const nc = await connect({ servers, user: "u", pass: "p", name: "mailer-1", reconnect: false });
  t.after(() => nc.close());
  const page = await browser.newPage({ viewport: { width: 1200, height: 760 }, extraHTTPHeaders });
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
    promisify(execFile)(`${env("BIN")}/holdfast`, ["queue", "add", "--server", `nats://u:p@${servers}`, ...args]);
  async function close() {
    await page.close();
    assert.deepEqual(errors, []);
  }
  return { page, nc, js: jetstream(nc), jsm: await jetstreamManager(nc), addQueue, close };
}

/**
 * @param {Page | Locator} scope
 * @param {string | RegExp} text
 */
export const sees = (scope, text) => scope.getByText(text).filter({ visible: true }).first().waitFor();

/**
 * Activates a button or a link with the keyboard.
 * @param {Page | Locator} scope
 * @param {string | RegExp} name
 * @param {"button" | "link"} [role]
 */
export const press = (scope, name, role = "button") => scope.getByRole(role, { name, exact: true, disabled: false }).press("Enter");

/**
 * Confirms the open dialog, and waits for the result.
 * @param {Page} page
 * @param {string} verb
 * @param {string} result
 */
export async function confirm(page, verb, result) {
  await press(page.getByRole("dialog"), verb);
  await sees(page.getByRole("status"), result);
  await page.locator("dialog").waitFor({ state: "detached" });
}

/**
 * Saves a screenshot, and checks that the page fits its window and has no element that came from a user.
 * @param {Page} page
 * @param {string} name
 */
export async function inspect(page, name) {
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
export async function inspectBoth(page, name) {
  const background = () => page.evaluate(() => document.defaultView?.getComputedStyle(document.body).backgroundColor);
  const [light, size] = [await background(), page.viewportSize()];
  await inspect(page, name);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 360, height: 740 });
  assert.notEqual(await background(), light);
  await inspect(page, `${name}-phone`);
  for (const charts of await page.locator(".charts:not(.day)").all()) {
    assert.ok(((await charts.boundingBox())?.height ?? 0) < 740 / 4, "the charts take a quarter of a phone's screen");
  }
  await page.emulateMedia({ colorScheme: "light" });
  if (size) await page.setViewportSize(size);
}

/**
 * Asks questions that begin on the list of queues, and must take at most three clicks. Typing, and ticking the rows of a
 * selection, do not count.
 * @param {TestContext} t
 * @param {Page} page
 */
export function questions(t, page) {
  const home = page.url();
  let clicks = 0;
  const spend = () => assert.ok(++clicks <= 3, "more than three clicks");
  return {
    link: (/** @type {string | RegExp} */ name) => page.getByRole("link", { name, exact: true }),
    button: (/** @type {string | RegExp} */ name) => page.getByRole("button", { name, exact: true }),
    click: (/** @type {Locator} */ target) => (spend(), target.click()),
    accept: (/** @type {string} */ verb, /** @type {string} */ result) => (spend(), confirm(page, verb, result)),
    /** @type {(label: string, text: string) => Promise<void>} */
    async search(label, text) {
      spend();
      await page.getByLabel(label, { exact: true }).fill(text);
      await page.keyboard.press("Enter");
    },
    /** @type {(name: string, steps: () => Promise<void>) => Promise<void>} */
    ask: (name, steps) => t.test(name, async () => {
      await page.goto(`${home}#/`);
      clicks = 0;
      await steps();
    }),
  };
}
