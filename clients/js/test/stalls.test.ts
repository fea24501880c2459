// When a worker counts its workflows as stalled.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Stalls } from "../src/worker/stalls.js";

function setUp(...times: (number | undefined)[]) {
  const runs = times.map((outsideSince) => ({ task: "w", outsideSince, stopped: undefined as Error | undefined }));
  let problem: string | undefined;
  const stalls = new Stalls((reported) => (problem = reported));
  stalls.hasSuspended = true;
  const isStalledAt = (now: number) => {
    stalls.check(new Map(runs.entries()), now);
    return problem !== undefined;
  };
  return { runs, stalls, isStalledAt };
}

test("a task is stalled after 30 s outside durable calls, until that run moves", () => {
  const { runs, isStalledAt } = setUp(0, 20_000);
  assert.deepEqual([isStalledAt(29_999), isStalledAt(30_000)], [false, true]);
  runs[1]!.outsideSince = undefined;
  assert.equal(isStalledAt(40_000), true);
  runs[0]!.outsideSince = undefined;
  assert.equal(isStalledAt(41_000), false);
});

test("runs may queue behind one that is in a step, or be slow on a worker that has suspended none", () => {
  assert.equal(setUp(0, undefined).isStalledAt(600_000), false);
  const { stalls, isStalledAt } = setUp(0);
  stalls.hasSuspended = false;
  assert.equal(isStalledAt(600_000), false);
});

test("a task that was only slow gets twice that time, unless its job was stopped", () => {
  for (const stopped of [undefined, new Error("timeout")]) {
    const { runs, isStalledAt } = setUp(0);
    assert.equal(isStalledAt(30_000), true);
    Object.assign(runs[0]!, { outsideSince: 50_000, stopped });
    assert.deepEqual([50_000, 149_999, 150_000].map(isStalledAt), [false, stopped !== undefined, true]);
  }
});
