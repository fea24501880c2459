// Tells a durable call whether it is inside a step's function.
import { platform } from "../runtime/platform.js";

let currentScope: object | undefined;

/** Replaces `platform.stepScope` outside Node, where only the test client runs handlers. */
const untilFirstAwait = {
  getStore: () => currentScope,
  run<T>(scope: object, work: () => T): T {
    const outer = currentScope;
    currentScope = scope;
    try {
      return work();
    } finally {
      currentScope = outer;
    }
  },
};

export const stepScope = () => platform.stepScope ?? untilFirstAwait;
