import type { TestContext } from "node:test";

/** Sets HOLDFAST_COMPAT until the test ends. */
export function setCompat(t: TestContext, value: string): void {
  process.env.HOLDFAST_COMPAT = value;
  t.after(() => delete process.env.HOLDFAST_COMPAT);
}
