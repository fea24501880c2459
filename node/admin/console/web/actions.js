// The actions on queues. Each asks first, and resolves when its dialog has closed.

import { post, retrying } from "./api.js";
import { cancelOptions, childrenLeft } from "./cancel.js";
import { linkJobs } from "./describe.js";
import { confirm } from "./dialog.js";
import { h } from "./dom.js";
import { integer, plural, sentence } from "./format.js";
import { name } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { Action, Batch, Job, Outcome, Store, Target, Verb } from "./types.js" */

/** @param {string} text */
export const strong = (text) => h("strong", {}, name(text));

/** The most messages in one request. */
const chunk = 100;

/**
 * Applies an action to a selection, and adds up the outcomes.
 * @param {Verb} verb
 * @param {Action} target
 * @param {string[]} seqs
 * @param {(text: string) => void} report
 * @param {AbortSignal} [closed] if it is given, the action is safe to repeat through a leader change
 */
export async function apply(verb, target, seqs, report, closed) {
  /** @type {Outcome} */
  const sum = { purged: 0, redriven: 0, skipped: 0, changed: 0 };
  const sorted = seqs.toSorted((a, b) => Number(BigInt(a) - BigInt(b)));
  for (let i = 0; i < sorted.length; i += chunk) {
    if (i > 0) report(`${integer(i)} of ${integer(seqs.length)}…`);
    const send = () => post(verb, { ...target, seqs: sorted.slice(i, i + chunk) });
    const done = await (closed ? retrying(send, () => !closed.aborted) : send()).catch((error) => {
      throw i === 0 ? error : new Error(`${integer(i)} of ${integer(seqs.length)} were handled, then: ${error.message}`);
    });
    for (const field of /** @type {const} */ (["redriven", "skipped", "changed", "relatives", "resumed", "already", "unfinished_children"])) {
      sum[field] = (sum[field] ?? 0) + (done[field] ?? 0);
    }
    // A warning that a letter stays dead is out of date if that letter is selected too.
    sum.warnings = [...(sum.warnings ?? []), ...(done.warnings ?? [])].filter(({ letter }) => !letter || !seqs.includes(letter));
    sum.choices = [...(sum.choices ?? []), ...(done.choices ?? [])];
    sum.undone = [...(sum.undone ?? []), ...(done.undone ?? [])];
    sum.first_seq ??= done.first_seq;
    sum.last_seq = done.last_seq ?? sum.last_seq;
    sum.why ??= done.why;
  }
  return sum;
}

/** @type {(seqs: string[], noun: string) => string} */
export const subject = (seqs, noun) => (seqs.length === 1 ? `${noun} ${seqs[0]}` : plural(seqs.length, noun));

/** @param {Outcome} outcome */
export const skips = ({ skipped, why }) => (skipped > 0 ? ` Skipped ${integer(skipped)}: ${why}.` : "");

/** What the request to run a job does, by the label of its button. */
export const runEffects = {
  "Run now": "This ends the delay, or the wait for a retry. Keys, pauses and limits still apply.",
  "Run without waiting": "This ends the wait for batches, although their jobs have not finished.",
  "Retry step now": "The step that failed is tried again at once. Other waits stay.",
  "End sleep": "The sleep ends at once, and the job continues. Other waits stay.",
  "Time out wait": "The wait for a signal, a message or an answer ends as if its time had run out, and the job continues without one.",
  "Wake": "The handler runs, repeats no saved step, and waits again. It then listens for any signal that a deploy has added.",
};

/**
 * Returns the label of the button that runs a job, or undefined if the job waits for nothing that it could end.
 * @param {Job} [job]
 * @returns {keyof typeof runEffects | undefined}
 */
export function runLabel(job) {
  if (!job || job.held_by === "children" || job.held_by === "failed_job") return undefined;
  const delayedByKey = job.state === "blocked" && Date.parse(job.due ?? "") > Date.now();
  if (job.state !== "delayed" && job.state !== "waiting" && !delayedByKey) return undefined;
  if (job.waits) {
    if (!job.wait?.until) return "Wake";
    if (job.wait.retry) return "Retry step now";
    return job.wait.signals || job.wait.topics || job.wait.ask ? "Time out wait" : "End sleep";
  }
  if (job.waiting_for_signal) return "Time out wait";
  if (job.sleeping) return "End sleep";
  return job.state === "waiting" ? "Run without waiting" : "Run now";
}

/**
 * Ends the waits that the user has seen, and no later ones.
 * @param {Target} queue
 * @param {Job[]} jobs
 * @param {keyof typeof runEffects} label
 */
export function runNow(queue, jobs, label) {
  const seqs = jobs.map(({ seq }) => seq);
  const waits = Object.fromEntries(jobs.map(({ seq, wait }) => [seq, wait && { name: wait.name, until: wait.until }]));
  const [first, ...others] = new Set(jobs.map((job) => (job.waits || job.waiting_for_signal) && job.wait?.name));
  return confirm({
    title: `${label}: ${subject(seqs, "job")}?`,
    body: [first && others.length === 0 && h("p", {}, "This applies to ", strong(first), "."), h("p", {}, runEffects[label])],
    verb: label,
    destructive: label === "Time out wait" || label === "Run without waiting",
    async run(report) {
      const done = await apply("run", { ...queue, waits }, seqs, report);
      return linkJobs(queue, done.changed === 0 && seqs.length === 1 ? sentence(done.why) : `Made ${plural(done.changed, "job")} due.${skips(done)}`);
    },
  });
}

/**
 * Cancels one job, which cannot be undone.
 * @param {Target} queue
 * @param {string} seq
 */
export function cancel(queue, seq) {
  const [verb, options] = ["Cancel job", cancelOptions(queue)];
  return confirm({
    title: `Cancel job ${seq}?`,
    body: [
      h("p", {}, "It is permanently removed from ", strong(queue.stream), ". The worker of a running job is notified when it next reports progress."),
      ...options.elements,
    ],
    verb,
    destructive: true,
    prepare: (_, closed) => options.count([seq], closed).then(() => verb),
    async run(report) {
      const done = await apply("cancel-job", { ...queue, children: options.children() }, [seq], report);
      return linkJobs(queue, `Cancelled ${plural(done.changed, "job")}.${skips(done)}${childrenLeft(done)}`);
    },
  });
}

/**
 * @param {Target} queue
 * @param {Batch} batch
 */
export function cancelBatch(queue, { batch, tenant, pending }) {
  const options = cancelOptions(queue);
  return confirm({
    title: "Cancel the batch?",
    body: [
      h("p", {}, "This permanently removes the ", plural(pending, "pending job"), " of ", strong(batch), ", and closes the batch."),
      h("p", {}, "Their failure tasks run. Jobs that wait for the batch then die, unless they are set to run after a failure."),
      ...options.elements,
    ],
    verb: "Cancel batch",
    destructive: true,
    async run() {
      await post("cancel-batch", { ...queue, batch, tenant, children: options.children() });
      return `Cancelled the batch.${options.children() ? "" : " Any children of its jobs will still run."}`;
    },
  });
}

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
 * The field in which the user confirms a purge.
 * @param {string} stream
 */
export function nameField(stream) {
  /** @type {HTMLInputElement} */
  const typed = h("input", {
    required: true, autocomplete: "off", autocapitalize: "off", spellcheck: "false",
    oninput: () => typed.setCustomValidity(typed.value.trim() === stream ? "" : "The name does not match."),
  });
  return h("label", {}, "Type the name to confirm", typed);
}

/**
 * Purges the messages or dead letters that the user has seen counted, and none that arrive later.
 * @param {string} account
 * @param {Store} store
 * @param {string} noun
 */
export const purge = (account, { stream, messages, last_seq: seq }, noun) =>
  confirm({
    title: `Purge ${plural(messages, noun)}?`,
    body: [h("p", {}, "Everything in ", strong(stream), ` up to sequence ${seq} is permanently removed.`), nameField(stream)],
    verb: "Purge",
    destructive: true,
    run: async () => `Purged ${plural((await post("purge", { account, stream, seq })).purged, noun)}. This cannot be undone.`,
  });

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
