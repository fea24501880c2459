import assert from "node:assert/strict";
import { test } from "node:test";
import { Exchange } from "../src/worker/thread/exchange.js";

test("a job is either claimed or revoked, also where the counter wraps", () => {
  for (const first of [0, 2 ** 31 - 1, 2 ** 32 - 2]) {
    const exchange = new Exchange();
    exchange.revoke(first);
    assert.ok(exchange.claim(first));
    assert.deepEqual([exchange.unclaimed(first + 3), exchange.revoke(first + 3)], [2, 2]);
    assert.deepEqual(
      [1, 2, 3].map((i) => exchange.claim(first + i)),
      [false, false, true],
    );
  }
});

test("outcomes arrive once, and free their space", () => {
  const writer = new Exchange();
  const reader = new Exchange(writer.memory);
  const body = (i: number) => ["+ACK", "", `+ACK "${"é🎉".repeat(i)}"`][i % 3]!;
  for (let round = 0; round < 2; round++) {
    const leases: number[] = [];
    while (writer.put(leases.length, body(leases.length))) leases.push(leases.length);
    assert.ok(leases.length > 100);
    assert.deepEqual(reader.take(), { leases, headers: leases.map(() => ""), bodies: leases.map(body) });
  }
});
