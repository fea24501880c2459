// Uses the page of docs/examples/agents in Chromium. ../guide_agents_test.go starts the application, whose URL is the argument.
import assert from "node:assert/strict";

import { chromium } from "playwright-core";

import { env, sees } from "./page.mjs";

const browser = await chromium.launch({ executablePath: env("CHROMIUM") });
try {
  const page = await browser.newPage();
  page.setDefaultTimeout(90_000);
  page.on("pageerror", (error) => assert.fail(error));
  await page.goto(process.argv[2]);
  const press = (/** @type {string} */ name) => page.getByRole("button", { name }).click();

  await press("Send");
  await sees(page, 'refund {"order":17}');
  assert.equal(await page.locator("blockquote").textContent(), "I will refund order 17. ");
  await press("Approve");
  await sees(page, "Your answer counts.");
  await sees(page, "I will refund order 17. Order 17 is refunded.");
  await press("Approve");
  await sees(page, "An earlier answer counts.");
} finally {
  await browser.close();
}
