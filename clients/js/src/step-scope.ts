// Lets a run notice that it is inside a step's function, also after an await. Only for Node.
import { platform } from "./client.js";

// A static import would become a require call, which fails in an ES module bundle. Node has this function from 20.16 on.
const hooks = process.getBuiltinModule?.("node:async_hooks");
if (hooks) platform.stepScope = new hooks.AsyncLocalStorage();
else void import("node:async_hooks").then(({ AsyncLocalStorage }) => (platform.stepScope = new AsyncLocalStorage()));
