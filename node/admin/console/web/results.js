// The actions that set the result of a job by hand. The server rejects a result that a waiting job could not read.

import { apply, skips, subject } from "./actions.js";
import { post } from "./api.js";
import { linkJobs } from "./describe.js";
import { confirm } from "./dialog.js";
import { h } from "./dom.js";
import { plural } from "./format.js";

/** @import { Job, Target } from "./types.js" */

/** @param {Job} job */
export const mayFinish = (job) => !job.ended && job.state !== "running" && job.state !== "schedule";

/**
 * @param {Job[]} jobs
 * @param {string} [value]
 */
function resultField(jobs, value) {
  const required = jobs.some(({ parent, batches }) => parent || batches);
  const input = h("input", { autocomplete: "off", spellcheck: "false", required, value, placeholder: required ? '"text", 42 or null' : "Optional" });
  const elements = [
    h("label", {}, "Result", input),
    required && h("p", { class: "muted small" }, "A parent or a waiting job may read this result. Enter what the task would have returned, ",
      "as JSON if a library reads it."),
  ];
  return { input, elements };
}

/**
 * @param {Target} queue
 * @param {Job[]} jobs
 */
export function finish(queue, jobs) {
  const [seqs, result] = [jobs.map(({ seq }) => seq), resultField(jobs)];
  return confirm({
    title: `Finish ${subject(seqs, "job")}?`,
    body: [
      h("p", {}, seqs.length === 1 ? "It ends" : "They end", " as done without running, and dependent jobs continue. ",
        "Unfinished children still run, unless their workflow has the option to cancel them."),
      ...result.elements,
    ],
    verb: "Finish",
    async run(report) {
      const done = await apply("finish", { ...queue, result: result.input.value }, seqs, report);
      if (done.changed === 0) throw new Error(done.why);
      return linkJobs(queue, `Finished ${plural(done.changed, "job")}.${skips(done)}`);
    },
  });
}

/**
 * Counts a dead job as done.
 * @param {Target} queue
 * @param {Job} job
 */
export function skip(queue, job) {
  const result = resultField([job]);
  return confirm({
    title: `Skip job ${job.seq}?`,
    body: [
      h("p", {}, "It counts as done without running again, and its dead letter is removed. Jobs that died only because of it continue."),
      ...result.elements,
    ],
    verb: "Skip",
    destructive: true,
    async run() {
      const done = await post("skip", { ...queue, seq: job.seq, result: result.input.value });
      if (done.changed === 0) throw new Error(done.why);
      return linkJobs(queue, `Job ${job.seq} counts as done.`);
    },
  });
}

/**
 * @param {Target} queue
 * @param {Job} job one that was finished or skipped by hand
 */
export function replaceResult(queue, job) {
  const result = resultField([job], job.result?.binary ? "" : job.result?.text);
  return confirm({
    title: `Replace the result of job ${job.seq}?`,
    body: [
      h("p", {}, "Its parent and its waiters read the new result when they next run. Any work that they have done with the old one stays."),
      ...result.elements,
    ],
    verb: "Replace",
    async run() {
      await post("finish", { ...queue, seq: job.seq, result: result.input.value, replace: true });
      return "Replaced the result. Redrive any job that has died of the old one.";
    },
  });
}
