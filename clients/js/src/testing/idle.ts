import { LEASE_LOST } from "../codec/wire.js";
import type { WorkerThread } from "../worker/thread/protocol.js";

/** Replaces the thread of one worker under the test client. It delivers no jobs, because the test decides when they run. */
export function idleThread(): WorkerThread {
  const { promise: stopped, resolve: stop } = Promise.withResolvers<void>();
  return {
    work: () => stopped,
    ask: () => Promise.resolve(LEASE_LOST),
    post: ({ op }) => (op === "stop" || op === "abort" ? stop() : undefined),
  };
}
