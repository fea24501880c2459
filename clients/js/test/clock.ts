import type { TestContext } from "node:test";
import { timers } from "../src/runtime/globals.js";

/** Puts a test on virtual time, and returns the function that advances it. */
export function virtualTime(t: TestContext): (millis: number) => Promise<void> {
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  t.mock.method(timers, "setTimeout", setTimeout);
  // An own property, because a mock would record every call.
  performance.now = () => Date.now();
  t.after(() => Reflect.deleteProperty(performance, "now"));
  // Random pauses are seeded, so that timers have the same order in every run.
  let seed = 1;
  t.mock.method(Math, "random", () => (seed = (seed * 48271) % 2147483647) / 2147483647);
  return async (millis) => {
    await new Promise(setImmediate);
    for (let passed = 0; passed < millis; passed += 100) {
      t.mock.timers.tick(100);
      await new Promise(setImmediate);
    }
  };
}
