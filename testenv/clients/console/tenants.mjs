// The tenants of a queue.
import assert from "node:assert/strict";

import { confirm, inspectBoth, markup, options, press, sees, times } from "./page.mjs";

/** @param {Awaited<ReturnType<typeof import("./page.mjs").open>>} session */
export async function pauseTenant({ page, nc, js, addQueue }) {
  await addQueue("PLANS", "--ack-wait", "10m"); // the first job keeps its slot throughout
  /** @param {object} changes */
  const configure = (changes) => nc.request("$JS.API.JOB.CONFIGURE.PLANS", JSON.stringify(changes));
  await configure({ tenant_max_jobs: 1, tenants: { acme: { max_running: 1, rate: "50/s", burst: 5, weight: 5, max_jobs: 1000 } } });
  for (const tenant of ["acme", "acme", markup]) await js.publish("plans.send", "{}", options({ "Holdfast-Tenant": tenant }));
  const workers = await js.consumers.get("PLANS", "workers");
  const next = async () => (await workers.next()) ?? assert.fail("no job");
  await next();
  await page.goto(new URL("#/queue?stream=PLANS&tab=tenants", page.url()).href);
  for (const text of ["50/s, burst 5", "2 of 1,000", "full"]) await sees(page, text);
  await press(page, `Pause the tenant ${markup}`);
  await confirm(page, "Pause", "Paused the tenant.");
  await sees(page, "paused");
  await inspectBoth(page, "tenants");
  await page.goto(new URL("#/queue?stream=PLANS", page.url()).href);
  for (const text of ["Its tenant is paused", "the tenant's own limit is 1"]) await sees(page, text);
  await page.goto(new URL(`#/queue?${new URLSearchParams({ stream: "PLANS", tab: "tenants", tenant: markup })}`, page.url()).href);
  await press(page, `Resume the tenant ${markup}`);
  await confirm(page, "Resume", "Resumed the tenant.");
  assert.equal((await next()).seq, 3);
}

/**
 * @param {import("node:test").TestContext} t
 * @param {import("./defaults.mjs").Cluster} cluster
 */
export async function findTenants(t, { page, js, addQueue, call, visit, changeLeader }) {
  await addQueue("CRM");
  await times(900, () => js.publish("crm.sync", "{}", options({ "Holdfast-Tenant": "cust-217", "Holdfast-Key": "k" })));
  await times(600, (i) => js.publish("crm.sync", "{}", options({ "Holdfast-Tenant": `shop-${i % 300}` })));
  const rows = page.getByRole("table", { name: "Tenants" }).locator("tbody tr");
  /** @param {string} text */
  async function search(text) {
    await page.getByRole("search").getByLabel("Tenant").fill(text);
    await page.keyboard.press("Enter");
  }

  await t.test("a tenant with a backlog on one key is listed first", async () => {
    await changeLeader();
    await visit("queue?stream=CRM&tab=tenants");
    for (const text of ["cust-217", "899"]) await sees(rows.first(), text);
  });

  await t.test("a search lists the names that match, and the pause of an unknown name says so", async () => {
    await search("nosuch");
    await sees(page, "No tenant's name contains this text");
    await press(page, "Pause that name");
    await sees(page.getByRole("dialog"), "No job in this queue has the tenant nosuch");
    await inspectBoth(page, "tenant-unknown");
    await confirm(page, "Pause anyway", "which has no jobs");
    await search("CUST-217");
    await press(page, "Pause the tenant cust-217");
    assert.equal(await rows.count(), 1);
    await changeLeader();
    await confirm(page, "Pause", "Paused the tenant.");
  });

  await t.test("a pause is marked, its tenants are listed, and listed jobs follow it", async () => {
    await visit("");
    await press(page.getByRole("row").filter({ hasText: "CRM" }), "1 paused tenant", "link");
    await sees(rows, "nosuch");
    assert.equal(await rows.count(), 2);
    await inspectBoth(page, "tenants-paused");
    await visit("queue?stream=CRM");
    const first = page.locator(".messages > li").first();
    await sees(first, "Its tenant is paused");
    await call("JOB.CONFIGURE.CRM", { tenants: { "cust-217": { paused: false } } });
    await sees(first, "No worker is asking for jobs");
    await press(page, "Pause workers");
    await confirm(page, "Pause", "Paused the consumer.");
    await sees(first, "Its consumer is paused");
    await visit("");
    await sees(page.getByRole("row").filter({ hasText: "CRM" }), /^paused$/);
  });
}
