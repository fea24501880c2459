// The entry point for Node. It adds the parts that index.ts leaves out for edge runtimes.
import { platform } from "./client.js";
import "./context.js";
import { SharedThread } from "./thread/shared.js";

platform.thread = (options) => new SharedThread(options);

export * from "./index.js";
