// Gives each run a fresh context, and lets it notice that it is inside a step's function. Only for Node.
import { platform } from "./platform.js";

/** Returns the keys under which a resource holds the values of AsyncLocalStorage. Node has no API for them. */
const contextKeys = (resource: object) =>
  Object.getOwnPropertySymbols(resource).filter((key) =>
    ["kResourceStore", "context_frame"].includes(key.description ?? ""),
  );

function install(hooks: NonNullable<typeof platform.asyncHooks>): void {
  platform.asyncHooks = hooks;
  platform.stepScope = new hooks.AsyncLocalStorage();
  platform.callerScope = new hooks.AsyncLocalStorage<object>();
  const root = new hooks.AsyncResource("holdfast");
  // If the library is first imported during a request, the resource has that context.
  for (const key of contextKeys(root)) Reflect.set(root, key, undefined);
  const inCopy = <T>(work: () => T) => new hooks.AsyncResource("holdfast").runInAsyncScope(work);
  platform.inFreshContext = (work) => root.runInAsyncScope(() => inCopy(work));
  platform.hasContext = () => {
    const current = new hooks.AsyncResource("holdfast");
    return contextKeys(current).some((key) => Reflect.get(current, key) !== undefined);
  };
}

// A static import would become a require call, which fails in an ES module bundle.
install(process.getBuiltinModule("node:async_hooks"));

const { createHash } = process.getBuiltinModule("node:crypto");
platform.sha256 = (text) => createHash("sha256").update(text).digest("base64");
