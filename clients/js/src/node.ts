// The entry point for Node. It adds the parts that index.ts leaves out for edge runtimes.
import { threads } from "./api/client.js";
import "./runtime/context.js";
import { SharedThread } from "./worker/thread/shared.js";

threads.open = (options, forTestNode) => new SharedThread(options, forTestNode);

export * from "./index.js";
