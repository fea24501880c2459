// Lets a run notice that it is inside a step's function, also after an await. Only for Node.
import { AsyncLocalStorage } from "node:async_hooks";
import { platform } from "./client.js";

platform.stepScope = new AsyncLocalStorage<object>();
