// The checkpoint, which holds the steps that a job has saved as a plain task, under a library before 0.9.0.
import { parse } from "./json.js";
import { fromBase64 } from "./wire.js";

export interface Step {
  name: string;
  kind: "step" | "sleep" | "signal" | "ask" | "map";
  state?: string;
  value?: unknown;
  batch?: string;
  count?: number;
}

export function decodeCheckpoint(base64: string | undefined): Step[] {
  if (!base64) return [];
  const { steps } = parse(fromBase64(base64)) as { steps: Step[] };
  if (!Array.isArray(steps)) throw new TypeError("it has no list of steps");
  return steps;
}
