import { createRequire } from "node:module";
import type { Run } from "../../src/worker/run.js";

/** Calls `observe` after each answer that a workflow of the built package gets, before the workflow sees it. */
export function observeReplies(observe: (body: string, answer: string) => void): void {
  const { prototype } = (createRequire(`${process.cwd()}/`)("./dist/worker/run.js") as { Run: typeof Run }).Run;
  // eslint-disable-next-line @typescript-eslint/unbound-method
  const { ask } = prototype;
  prototype.ask = async function (...request) {
    const answer = await ask.apply(this, request);
    observe(request[0], answer);
    return answer;
  };
}
