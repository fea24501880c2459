// Gives each run a fresh context, and lets it notice that it is inside a step's function. Only for Node.
import { platform } from "./client.js";

function install(hooks: NonNullable<typeof platform.asyncHooks>): void {
  platform.asyncHooks = hooks;
  platform.stepScope = new hooks.AsyncLocalStorage();
  const root = new hooks.AsyncResource("holdfast");
  // If the library is first imported during a request, the resource has that context. Node has no API for an empty one.
  for (const key of Object.getOwnPropertySymbols(root)) {
    if (key.description === "kResourceStore" || key.description === "context_frame") Reflect.set(root, key, undefined);
  }
  platform.inFreshContext = (work) => root.runInAsyncScope(() => new hooks.AsyncResource("holdfast").runInAsyncScope(work));
}

// A static import would become a require call, which fails in an ES module bundle. Node has this function from 20.16 on.
const hooks = process.getBuiltinModule?.("node:async_hooks");
if (hooks) install(hooks);
else void import("node:async_hooks").then(install);
