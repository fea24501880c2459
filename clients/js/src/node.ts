// The entry point for Node. It adds the parts that index.ts leaves out for edge runtimes.
import { platform } from "./client.js";
import "./context.js";
import { Thread } from "./thread/host.js";

platform.thread = (options) => new Thread(options);

export * from "./index.js";
