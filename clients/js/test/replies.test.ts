import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeFields } from "../src/codec/wire.js";
import type { Reply, Request, Transport } from "../src/transport/transport.js";
import { Replies } from "../src/worker/thread/replies.js";
import { virtualTime } from "./clock.js";

test("large pages arrive from a busy server, two at a time", async (t) => {
  const advance = virtualTime(t);
  const [pageTime, jobs] = [7000, 10];
  const seen = { open: 0, mostOpen: 0, answered: 0 };
  const request = async ({ timeout }: Request): Promise<Reply> => {
    seen.mostOpen = Math.max(seen.mostOpen, ++seen.open);
    await new Promise((resolve) => setTimeout(resolve, Math.min(timeout, pageTime)));
    seen.open--;
    if (timeout < pageTime) return { failure: "ignored", detail: "timeout" };
    return { data: encodeFields(["x".repeat(1 << 20)]), coalesced: true };
  };
  const replies = new Replies({ request } as Transport, "w", { answered() {}, timed() {}, failed: assert.ifError });
  for (let seq = 1; seq <= jobs; seq++) {
    const lease = { ack: `$JS.ACK.Q.workers.1.${seq}.${seq}.0.0`, progress: "" };
    replies.add({ lease, headers: "", body: "+READ 0", answered: () => seen.answered++ });
  }
  await advance(80_000);
  assert.deepEqual(seen, { open: 0, mostOpen: 2, answered: jobs });
});
