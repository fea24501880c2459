import assert from "node:assert/strict";
import { test } from "node:test";
import { TestClient } from "@holdfast-mq/client/testing";
import { holdfast, newsletter, send, signUp } from "./mail.js";

test("signing up enqueues two emails", async () => {
  const jobs = new TestClient(holdfast);
  await signUp("ada@example.com");
  const subjects = jobs.enqueued(send).map((job) => job.args.subject);
  assert.deepEqual(subjects, ["tips", "welcome"]);
});

test("the report counts the readers", async () => {
  new TestClient(holdfast);
  const report = await newsletter(["ada@example.com", "bob@example.com"]);
  assert.equal(await report.result(), 2);
});
