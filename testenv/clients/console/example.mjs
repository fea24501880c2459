// Uses the page of docs/examples/typescript/web in Chromium. ../http_test.go starts the application, whose URL is the
// argument. Each line of standard output asks that test for an action, which it confirms with a line.
/* global document, MutationObserver */
import assert from "node:assert/strict";
import { once } from "node:events";

import { chromium } from "playwright-core";

import { env, markup, sees } from "./page.mjs";

/** @param {string} action */
async function ask(action) {
  console.log(action);
  await once(process.stdin, "data");
}

const subject = `${markup} ü ${[...Array(120).keys()].join(" ")}`;
const whole = `Dear customers, we have news. ${subject} We hope that you like it.`;

const browser = await chromium.launch({ executablePath: env("CHROMIUM") });
try {
  const page = await browser.newPage();
  page.setDefaultTimeout(90_000);
  page.on("pageerror", (error) => assert.fail(error));
  await page.goto(process.argv[2]);
  const press = (/** @type {string} */ name) => page.getByRole("button", { name }).click();

  // These are all texts that the page builds from tokens, before the review replaces them.
  const drafts = await page.locator("blockquote").evaluateHandle((draft) => {
    /** @type {string[]} */
    const texts = [];
    const record = () => document.querySelector("fieldset")?.disabled && texts.push(draft.textContent);
    new MutationObserver(record).observe(draft, { childList: true });
    return texts;
  });
  async function awaitMoreTokens() {
    const shown = (await page.locator("blockquote").textContent()) ?? "";
    const length = Math.min(shown.length + 40, whole.length);
    await page.waitForFunction((n) => Number(document.querySelector("blockquote")?.textContent.length) >= n, length, { polling: 100 });
    console.error(`the page has at least ${length} of ${whole.length} characters`);
  }

  await page.getByLabel("News").fill(subject);
  await press("Write a draft");
  await awaitMoreTokens();
  for (const action of ["stop the gateway", "kill the leader", "kill the gateway"]) {
    await ask(action);
    if (action.endsWith("gateway")) {
      await sees(page, "Reconnecting");
      await ask("start the gateway");
    }
    await awaitMoreTokens();
  }
  await sees(page, "Waiting for your decision");
  const texts = await drafts.jsonValue();
  for (const text of texts) assert.equal(text, whole.slice(0, text.length), "the output has a gap or a repeat");
  assert.equal(texts.at(-1), whole);

  // After a reload, the page follows the same job, even if a proxy fails once.
  const failure = { status: 502, headers: { "Access-Control-Allow-Origin": "*" } };
  await page.route(/\/events\?/, (route) => route.fulfill(failure), { times: 1 });
  await page.reload();
  await press("Approve");
  await sees(page, "Published.");
  assert.equal(await page.locator("blockquote").textContent(), whole);
  assert.equal(await page.title(), "Announcements");

  await page.getByLabel("News").fill("Prices rise.");
  await press("Write a draft");
  await press("Discard");
  await sees(page, "Discarded.");
} finally {
  await browser.close();
  process.stdin.destroy();
}
