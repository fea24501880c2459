// A failure task in TypeScript passes its failure to a function with the application's own type, and copies it.
// The application also declares the logger that its middleware attaches to each job.
// Output:
// compiles
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";

const source = `
import { Holdfast, type Job } from "@holdfast-mq/client";
declare function undo(failure: { seq: number; children: Record<string, Record<number, unknown>> }): void;
export const task = new Holdfast().queue("ORDERS").task("undo", (order: number, job) => {
  if (job.failure) undo(job.failure);
  return { ...job.failure!, order }.seq;
});
declare module "@holdfast-mq/client" { interface Job { logger: { info(text: string): void } } }
export function annotated(order: number, job: Job) {
  job.logger.info("undoing");
  if (job.failure) undo(job.failure);
  return { ...job.failure!, order }.seq;
}
`;
writeFileSync("test.mts", source);
const compilerOptions = { strict: true, noEmit: true, skipLibCheck: true, module: "node16", lib: ["es2022"], types: [] };
writeFileSync("tsconfig.json", JSON.stringify({ compilerOptions, files: ["test.mts"] }));
execFileSync("node", [createRequire(import.meta.url).resolve("typescript/bin/tsc")], { stdio: "inherit" });
console.log("compiles");
