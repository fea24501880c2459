// The actions on queues. Each asks first, and resolves when its dialog has closed.

import { post } from "./api.js";
import { confirm } from "./dialog.js";
import { h } from "./dom.js";
import { integer, plural } from "./format.js";
import { name } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { Action, Batch, Job, Outcome, Store, Target, Verb } from "./types.js" */

/** @param {string} text */
const strong = (text) => h("strong", {}, name(text));

/** The most messages in one request. */
const chunk = 100;

/**
 * Applies an action to a selection, and adds up the outcomes.
 * @param {Verb} verb
 * @param {Action} target
 * @param {string[]} seqs
 * @param {(text: string) => void} report
 */
async function apply(verb, target, seqs, report) {
  /** @type {Outcome} */
  const sum = { purged: 0, redriven: 0, skipped: 0, changed: 0 };
  const sorted = seqs.toSorted((a, b) => Number(BigInt(a) - BigInt(b)));
  for (let i = 0; i < sorted.length; i += chunk) {
    if (i > 0) report(`${integer(i)} of ${integer(seqs.length)}…`);
    const done = await post(verb, { ...target, seqs: sorted.slice(i, i + chunk) }).catch((error) => {
      throw i === 0 ? error : new Error(`${integer(i)} of ${integer(seqs.length)} were handled, then: ${error.message}`);
    });
    for (const field of /** @type {const} */ (["redriven", "skipped", "changed"])) sum[field] += done[field];
    sum.first_seq ??= done.first_seq;
    sum.last_seq = done.last_seq ?? sum.last_seq;
    sum.why ??= done.why;
  }
  return sum;
}

/** @type {(seqs: string[], noun: string) => string} */
const subject = (seqs, noun) => (seqs.length === 1 ? `${noun} ${seqs[0]}` : plural(seqs.length, noun));

/** @param {Outcome} outcome */
const skips = ({ skipped, why }) => (skipped > 0 ? ` Skipped ${integer(skipped)}: ${why}.` : "");

/**
 * Moves the selected dead letters back to the queue, or all of them.
 * @param {Target} queue
 * @param {string[]} [seqs]
 * @param {Child} [note] what they have in common
 * @param {string} [workflow] the job in the only letter, if it has steps to forget
 */
export function redrive(queue, seqs, note, workflow) {
  const [restart, force] = [h("input", { type: "checkbox" }), h("input", { type: "checkbox" })];
  const step = h("input", { autocomplete: "off", spellcheck: "false", placeholder: "Optional" });
  /** @param {(text: string) => void} report */
  function request(report) {
    const action = { ...queue, restart: restart.checked, force: force.checked };
    if (step.value) return post("redrive", { ...action, seq: seqs?.[0], job: workflow, forget: step.value });
    return seqs ? apply("redrive", action, seqs, report) : post("redrive", action);
  }
  return confirm({
    title: `Redrive ${seqs ? subject(seqs, "dead letter") : "all dead letters"}?`,
    body: [
      note,
      seqs?.length === 1
        ? h("p", {}, "It returns to ", strong(queue.stream), " as a new job.")
        : h("p", {}, "They return to ", strong(queue.stream), " as new jobs, oldest first."),
      h("details", { class: "options", open: Boolean(workflow) }, h("summary", {}, "Options"),
        h("label", { class: "check" }, restart, "Restart: run all steps again"),
        h("label", { class: "check" }, force, "Force: even if a parent or a failure task has handled the failure"),
        workflow && h("label", {}, "Step to forget and run again", step)),
    ],
    verb: "Redrive",
    async run(report) {
      const { redriven, skipped, first_seq: first, last_seq: last, why = "redrive again to see the cause" } = await request(report);
      const gone = seqs ? seqs.length - redriven - skipped : 0;
      return `Redrove ${plural(redriven, "dead letter")}.` +
        (first ? (first === last ? ` The new job is ${first}.` : ` The new jobs are between ${first} and ${last}.`) : "") +
        (skipped > 0 ? ` Skipped ${integer(skipped)}: ${why}.` : "") + (gone > 0 ? ` Already gone: ${integer(gone)}.` : "");
    },
  });
}

/**
 * Whether a job waits for a time or a batch.
 * @param {Job} [job]
 */
export const mayRun = (job) => job?.held_by !== "children" && job?.held_by !== "failed_job" &&
  (job?.state === "delayed" || job?.state === "waiting" || (job?.state === "blocked" && Date.parse(job.due ?? "") > Date.now()));

/**
 * @param {Target} queue
 * @param {string[]} seqs
 */
export const runNow = (queue, seqs) =>
  confirm({
    title: `Run ${subject(seqs, "job")} now?`,
    body: [h("p", {}, "This ends a delay, or the wait for a retry or for batches. Keys, pauses and limits still apply."),
      h("p", {}, "In a workflow, only the earliest deadline passes: a sleep ends, or a wait times out.")],
    verb: "Run now",
    async run(report) {
      const done = await apply("run", queue, seqs, report);
      return `Made ${plural(done.changed, "job")} due.${skips(done)}`;
    },
  });

/**
 * @param {Target} queue
 * @param {string[]} seqs
 * @param {string} noun
 */
export const cancel = (queue, seqs, noun) =>
  confirm({
    title: `Cancel ${subject(seqs, noun)}?`,
    body: [
      h("p", {}, seqs.length === 1 ? "It is" : "They are", " permanently removed from ", strong(queue.stream), "."),
      noun === "job" && h("p", {}, "The worker of a running job is told when it next reports progress."),
    ],
    verb: `Cancel ${noun}${seqs.length === 1 ? "" : "s"}`,
    destructive: true,
    async run(report) {
      const done = await apply("cancel-job", queue, seqs, report);
      return `Cancelled ${plural(done.changed, noun)}.${skips(done)}`;
    },
  });

/** @param {Job} job */
export const mayFinish = (job) => !job.ended && job.state !== "running" && job.state !== "schedule";

/**
 * @param {Target} queue
 * @param {string[]} seqs
 */
export function finish(queue, seqs) {
  const result = h("input", { autocomplete: "off", placeholder: "Optional" });
  return confirm({
    title: `Finish ${subject(seqs, "job")}?`,
    body: [
      h("p", {}, seqs.length === 1 ? "It ends" : "They end", " as done without running, and dependent jobs continue."),
      h("label", {}, "Result", result),
    ],
    verb: "Finish",
    async run(report) {
      const done = await apply("finish", { ...queue, result: result.value }, seqs, report);
      return `Finished ${plural(done.changed, "job")}.${skips(done)}`;
    },
  });
}

/**
 * @param {Target} queue
 * @param {Batch} batch
 */
export const cancelBatch = (queue, { batch, tenant, pending }) =>
  confirm({
    title: "Cancel the batch?",
    body: [
      h("p", {}, "This permanently removes the ", plural(pending, "pending job"), " of ", strong(batch), ", and closes the batch."),
      h("p", {}, "Jobs that wait for it then die, unless they are set to run after a failure."),
    ],
    verb: "Cancel batch",
    destructive: true,
    async run() {
      await post("cancel-batch", { ...queue, batch, tenant });
      return "Cancelled the batch.";
    },
  });

/**
 * @param {Target} target
 * @param {string[]} seqs
 * @param {string} noun
 * @param {Child} [note] what they have in common
 */
export const remove = (target, seqs, noun, note) =>
  confirm({
    title: `Delete ${subject(seqs, noun)}?`,
    body: [note, h("p", {}, seqs.length === 1 ? "It is" : "They are", " permanently removed from ", strong(target.stream), ".")],
    verb: "Delete",
    destructive: true,
    async run(report) {
      const done = await apply("cancel", target, seqs, report);
      return `Deleted ${plural(done.changed, noun)}.${skips(done)}`;
    },
  });

/**
 * Purges the messages that the user has seen counted, and none that arrive later.
 * @param {string} account
 * @param {Store} store
 * @param {string} noun
 * @param {boolean} [withSchedules] whether some of the messages are schedules
 */
export function purge(account, { stream, messages, last_seq: seq }, noun, withSchedules) {
  const amount = (/** @type {number} */ n) => (withSchedules ? `${plural(n, "message")} (jobs and schedules)` : plural(n, noun));
  /** @type {HTMLInputElement} */
  const typed = h("input", {
    required: true, autocomplete: "off", autocapitalize: "off", spellcheck: "false",
    oninput: () => typed.setCustomValidity(typed.value.trim() === stream ? "" : "The name does not match."),
  });
  return confirm({
    title: `Purge ${amount(messages)}?`,
    body: [
      h("p", {}, "Everything in ", strong(stream), ` up to sequence ${seq} is permanently removed`,
        noun === "job" ? ", including delayed jobs and schedules. No dead letters are made." : "."),
      h("label", {}, "Type the name to confirm", typed),
    ],
    verb: "Purge",
    destructive: true,
    run: async () => `Purged ${amount((await post("purge", { account, stream, seq })).purged)}.`,
  });
}

/**
 * @param {Target} queue
 * @param {string} consumer
 */
export function pause(queue, consumer) {
  const choices = { "Until resumed": 0, "For 5 minutes": 300, "For 1 hour": 3600, "For 24 hours": 86400 };
  const length = h("select", {}, ...Object.entries(choices).map(([text, s]) => h("option", { value: String(s) }, text)));
  return confirm({
    title: "Pause the consumer?",
    body: [
      h("p", {}, strong(consumer), " gets no more deliveries. Work in progress continues, and so does publishing."),
      h("label", {}, "How long", length),
    ],
    verb: "Pause",
    async run() {
      await post("pause", { ...queue, consumer, seconds: Number(length.value) });
      return "Paused the consumer.";
    },
  });
}

/**
 * @param {Target} queue
 * @param {string} consumer
 */
export const resume = (queue, consumer) =>
  confirm({
    title: "Resume the consumer?",
    body: [h("p", {}, "Deliveries to ", strong(consumer), " continue at once.")],
    verb: "Resume",
    async run() {
      await post("resume", { ...queue, consumer });
      return "Resumed the consumer.";
    },
  });
