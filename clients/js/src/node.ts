// The entry point for Node. It adds the parts that index.ts leaves out for edge runtimes.
import { threads } from "./api/client.js";
import "./runtime/context.js";
import { SharedThread } from "./worker/thread/shared.js";

threads.open = (options) => new SharedThread(options);

export * from "./index.js";
