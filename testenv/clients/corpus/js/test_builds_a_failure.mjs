// A TypeScript test builds the failure that its failure task gets. Its project has the documented file for 0.5.0's type.
// Since: 0.5.0
// Broken: 0.6.0
// Output:
// compiles
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";

const source = `
import type { Job } from "@holdfast-mq/client";
export const failure: Job["failure"] = { task: "order", seq: 1, state: "dead", steps: { charge: "p1" } };
export const job: Pick<Job, "failure"> = { failure };
`;
const compat = `
import "@holdfast-mq/client";
declare module "@holdfast-mq/client" {
  interface TypeCompat { builtFailure: true }
}
`;
writeFileSync("test.mts", source);
writeFileSync("holdfast.d.ts", compat);
const compilerOptions = { strict: true, noEmit: true, skipLibCheck: true, module: "node16", lib: ["es2022"], types: [] };
writeFileSync("tsconfig.json", JSON.stringify({ compilerOptions, files: ["test.mts", "holdfast.d.ts"] }));
execFileSync("node", [createRequire(import.meta.url).resolve("typescript/bin/tsc")], { stdio: "inherit" });
console.log("compiles");
