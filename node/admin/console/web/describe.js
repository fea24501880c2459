// Descriptions of a job or a message, for the lists and the page of a job.

import { access, payload } from "./api.js";
import { toast } from "./dialog.js";
import { h } from "./dom.js";
import { bytes, integer, plural, sentence } from "./format.js";
import { address, badge, button, moment, name, notice } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { Content, Job, Preview, QueueDetail, Rejection, State, Target } from "./types.js" */

/** @type {Record<State, import("./widgets.js").Tone>} */
const tones = {
  ready: "plain", running: "active", delayed: "plain", blocked: "warn", waiting: "plain", schedule: "plain",
  done: "good", dead: "bad", cancelled: "plain",
};

/** @typedef {Pick<Job, "state" | "by_hand">} Standing */

/**
 * A job that an operator has finished or skipped counts as done, but has not succeeded.
 * @param {Standing} job
 */
export const stateText = ({ state, by_hand: byHand }) => (byHand ? `${byHand} by hand` : state);

/** @param {Standing} job */
export const stateTone = ({ state, by_hand: byHand }) => (byHand ? "warn" : tones[state]);

/** @param {Standing} job */
export const stateBadge = (job) => badge(stateText(job), stateTone(job));

/** A search finds these names too; see errortext.Label. */
const reasons = new Map([
  ["term", "Terminated by its worker"], ["nak", "Failed"], ["ack_wait", "Lease expired"], ["timeout", "Timed out"],
  ["dependency", "A job that it waited for failed"],
]);

/**
 * Why an attempt failed.
 * @param {string} reason
 * @param {Child} [text]
 */
export const failure = (reason, text) =>
  h("span", { class: "failure" }, reasons.get(reason) ?? name(reason || "No reason"), text && ": ", typeof text === "string" ? text && name(text) : text);

/** @type {(queue: Target, seq: string, text?: Child) => HTMLElement} */
export const jobLink = (queue, seq, text = `job ${seq}`) => h("a", { href: address("job", queue, { seq }) }, text);

/** The most jobs that a sentence names. */
const maxNamedJobs = 20;

/**
 * Links to the first of some jobs, and the number of the others.
 * @param {Target} queue
 * @param {string[]} seqs
 * @returns {Child[]}
 */
export const jobLinks = (queue, seqs) => [
  seqs.length === 1 ? "job " : "jobs ",
  ...seqs.slice(0, maxNamedJobs).flatMap((seq, i) => [i > 0 && ", ", jobLink(queue, seq, seq)]),
  seqs.length > maxNamedJobs && ` and ${integer(seqs.length - maxNamedJobs)} more`,
];

/**
 * Turns the jobs that a text names into links.
 * @param {Target} queue
 * @param {string} text
 * @returns {Child[]}
 */
export const linkJobs = (queue, text) =>
  text.split(/\b(job (?:is )?\d+)\b/i).map((part, i) => (i % 2 === 1 ? jobLink(queue, part.replace(/\D/g, ""), part) : part && name(part)));

/**
 * An error of a job. In that of a parent, its library names the children that have failed.
 * @param {Target} queue
 * @param {Job | undefined} job
 * @param {string} [text]
 */
export const errorText = (queue, job, text) => text && (job?.steps ? h("span", {}, ...linkJobs(queue, text)) : name(text));

/**
 * A job's task: its subject without the queue's name and the tenant.
 * @param {QueueDetail} queue
 * @param {string} subject
 */
export function taskOf({ stream, tenant_token: tenantToken }, subject) {
  const tokens = subject.split(".").filter((_, i) => i + 1 !== tenantToken);
  return (tokens.length > 1 && tokens[0] === stream.toLowerCase() ? tokens.slice(1) : tokens).join(".") || subject;
}

/**
 * A link that names a job by its task, and by its ID or else its sequence.
 * @param {QueueDetail} queue
 * @param {Preview} m
 */
export const namedJobLink = (queue, { seq, subject, job }) =>
  jobLink(queue, seq, h("span", {}, name(taskOf(queue, subject)), " ", name(job?.id ?? `#${seq}`)));

/**
 * The last error of a job or dead letter in a list. It is red only if the job is dead or is being retried.
 * @param {Target} queue
 * @param {Preview} m
 */
export function errorLine(queue, { dead, job, error: text }) {
  const error = dead ?? ((job?.state !== "done" || job.by_hand) && job?.errors?.at(-1));
  if (!error) return undefined;
  const hidden = access.hidesPayloads && h("span", { class: "muted" }, "the text is hidden by --admin-hide-payloads");
  if (dead || job?.failing) return h("p", { class: "clamp" }, failure(error.reason, hidden || errorText(queue, job, text)));
  return h("p", { class: "clamp" }, h("span", { class: "muted" }, "Earlier error: ", hidden || name(text || (reasons.get(error.reason) ?? error.reason))));
}

/** @type {(queue: Target, batch: string, tenant?: string, text?: string) => HTMLElement} */
export const batchLink = (queue, batch, tenant, text = batch) =>
  h("a", { href: address("batch", queue, { batch, ...(tenant && { tenant }) }) }, name(text));

/** @type {(queue: Target, job: Job, batches?: string[]) => HTMLElement | undefined} */
export const batchLinks = (queue, { tenant }, batches) =>
  batches && h("span", {}, ...batches.flatMap((batch, i) => [i > 0 && ", ", batchLink(queue, batch, tenant)]));

const holds = new Map([
  ["no_consumer", "No consumer selects its subject"],
  ["paused", "Its consumer is paused"],
  ["tenant_paused", "Its tenant is paused"],
  ["max_ack_pending", "Its consumer has reached its limit of running jobs"],
  ["tenant_max_running", "Its tenant has reached its limit of running jobs"],
  ["tenant_rate", "Waits for its tenant's rate limit"],
  ["batch", "Its batches have ended, and it is being released"],
  ["rate", "Waits for the rate limit"],
  ["no_worker", "No worker is asking for jobs"],
  ["workflow_worker", "Waits for a worker that supports workflows: one that uses a Holdfast library"],
  ["backlog", "Waits for a free worker"],
  ["quota", "Waits for a full quota"],
]);

/**
 * What a job is doing or waiting for, or when it ended.
 * @param {Target} queue
 * @param {Job} job
 * @returns {Child[]}
 */
export function situation(queue, job) {
  const worker = job.worker ? name(job.worker) : undefined;
  if (job.ended && job.reason === "replaced") return ["Replaced by a later job ", moment(job.ended)];
  if (job.ended && job.reason === "dependency") return ["Not run, because a job in ", batchLinks(queue, job, job.after), " failed"];
  if (job.ended && job.by_hand) return ["Counted as done ", moment(job.ended), ", without a successful run"];
  if (job.ended) return ["Ended ", moment(job.ended), worker && " on ", worker];
  if (job.state === "dead") return ["Waits to move to the dead letters"];
  if (job.state === "running") {
    return ["Started ", job.started && moment(job.started), " on ", worker ? h("strong", {}, worker) : "a worker without a name",
      job.quota && ". Its save waits for a full quota: ", job.quota && name(job.quota)];
  }
  if (job.held_by === "key" && job.holder) return ["Waits for ", jobLink(queue, job.holder), ", which holds its key"];
  if (job.held_by === "failed_job" && job.holder) return ["Waits for the last lease of ", jobLink(queue, job.holder), " to end"];
  if (job.held_by === "children" && job.holder) return ["Waits until the descendants of ", jobLink(queue, job.holder), " have stopped"];
  if (job.held_by === "version") return ["Put off until a worker with its version is free", job.put_off && ": ", job.put_off && name(job.put_off)];
  if (job.held_by === "leafnode") return ["Put off, because it is too large for the free workers", job.put_off && ": ", job.put_off && name(job.put_off)];
  if (job.held_by === "unreadable") {
    return ["Put off until a rollback or a fix, because a worker's code cannot read it", job.put_off && ": ", job.put_off && name(job.put_off),
      ". If its data is bad, cancel it, which runs its failure task"];
  }
  if (job.held_by === "no_handler") {
    return ["No worker knows its task: the last one had no handler for that name, or for one of its arguments. Check the name, or deploy the handler",
      job.due && ". The next try is ", job.due && moment(job.due)];
  }
  if (job.held_by === "hold" && job.held_until) return ["Held back at a worker's request, and continues ", moment(job.held_until)];
  if (job.held_by === "limit" && job.limit) {
    const { name: limit, value, bound, setting } = job.limit;
    const cause = { paused: "is paused", hold: "is on hold", max_running: `runs its maximum of ${setting}`, rate: `has used its rate of ${setting}` }[bound];
    return ["Waits for the limit ", h("a", { href: address("queue", queue, { tab: "limits", limit }) }, name(limit)),
      value && ", whose value ", value ? name(value) : ", which", ` ${cause}`, job.held_until && ". That ends ", job.held_until && moment(job.held_until)];
  }
  if (job.quota) return ["Waits for a full quota: ", name(job.quota)];
  if (job.paused) return ["Paused"];
  // The time has passed since the job was read.
  const timed = job.held_by === "time" || job.held_by === "signal" || job.awaited || job.sleeping || job.state === "schedule";
  if (timed && job.due && Date.parse(job.due) < Date.now()) return ["Became due ", moment(job.due)];
  if (job.awaited) {
    const timesOut = job.waits?.every(({ until, signals, topics, ask }) => !until || signals || topics || ask);
    return ["Waits for ", name(job.awaited), job.due && (timesOut ? ", and times out " : ", and is due "), job.due && moment(job.due)];
  }
  if (job.waiting_for) return [`Waits for the batch${job.waiting_for.length > 1 ? "es" : ""} `, batchLinks(queue, job, job.waiting_for)];
  if (job.held_by === "signal") {
    return ["Waits for the signal ", h("strong", {}, name(job.waiting_for_signal ?? "")), job.due && ", and times out ", job.due && moment(job.due)];
  }
  if (job.sleeping && job.due) return ["Sleeps, and continues ", moment(job.due)];
  if (job.forever) return ["Waits until it is finished, run or cancelled"];
  if (job.due && (job.held_by === "time" || job.state === "schedule")) {
    return [job.state === "schedule" ? "Fires " : job.attempts > 0 || job.held_runs ? "Retries " : "Due ", moment(job.due)];
  }
  return [holds.get(job.held_by ?? "") ?? job.held_by, job.tenant_limit && ` (the tenant's own limit is ${job.tenant_limit})`];
}

/**
 * A job's attempts. A workflow's steps have their own tries, and its attempts restart with each saved value, so they are
 * left out unless it has failed outside a step.
 * @param {Job} job
 */
export function attempts(job) {
  const used = job.max_attempts ? `${job.attempts} of ${job.max_attempts}` : String(job.attempts);
  if (!job.workflow) return used;
  return job.attempts > 1 && `${used} since its last saved value`;
}

/**
 * Names the job of a dead letter, whose own sequence is another one.
 * @param {Preview} m
 */
export const letterNote = ({ dead }) => dead?.job && h("p", {}, "This is the dead letter of job ", name(dead.job), ".");

/**
 * A key or a tenant, as a link to the other jobs that have it.
 * @param {Target} queue
 * @param {"key" | "tenant"} field
 * @param {{ key?: string, tenant?: string }} job
 */
export function related(queue, field, { key, tenant }) {
  const params = { ...(tenant && { tenant }), ...(field === "key" && { key }) };
  const text = params[field];
  return text && h("a", { href: address("queue", queue, /** @type {Record<string, string>} */ (params)) }, name(text));
}

/**
 * The labels of a job, each as a link to the other jobs of its tenant that have it.
 * @param {Target} queue
 * @param {{ labels?: Record<string, string>, tenant?: string }} job
 */
export const labelLinks = (queue, { labels, tenant }) => labels && h("span", {}, ...Object.entries(labels).flatMap(([key, value], i) => {
  const label = `${key}=${value}`;
  return [i > 0 && ", ", h("a", { href: address("queue", queue, { ...(tenant && { tenant }), label }) }, name(label))];
}));

/**
 * A notice of rejected publishes.
 * @param {number} n
 * @param {string} period
 * @param {Rejection} [last]
 */
export const rejections = (n, period, last) =>
  notice("warn", `${integer(n)} ${n === 1 ? "publish was" : "publishes were"} rejected in ${period}.`,
    last && h("span", {}, " The last, ", moment(last.time), " to ", h("code", {}, name(last.subject)), ": ", name(last.error)));

/** @param {Content} c */
export const snippet = (c) => (c.binary ? `Binary payload, ${bytes(c.size)}` : c.text.slice(0, 200));

/** @param {Content} c */
export const extent = (c) => (c.shown < c.size ? `The first ${bytes(c.shown)} of ${bytes(c.size)}` : bytes(c.size));

/** @param {Content} c */
export const dump = (c) => h("pre", { tabindex: "0", class: c.binary ? "hex" : undefined }, c.text);

/**
 * @param {Target} target
 * @param {string} seq
 */
async function download(target, seq) {
  try {
    const href = URL.createObjectURL(await payload(target, seq));
    h("a", { href, download: `${target.stream}-${seq}.bin` }).click();
    URL.revokeObjectURL(href);
  } catch (error) {
    toast(sentence(error));
  }
}

/** @param {Preview} m */
export const headerList = (m) => [
  m.headers.length > 0 &&
    h("dl", { class: "headers" }, ...m.headers.flatMap(([key, value]) => [h("dt", {}, name(key)), h("dd", {}, name(value))])),
  m.more_headers > 0 && h("p", { class: "muted" }, `Not shown: ${plural(m.more_headers, "more header")}`),
];

/**
 * @param {Target} target the message's stream
 * @param {Preview} m
 */
export const payloadView = (target, m) => [
  m.size > 0 && dump(m),
  m.size > 0 && h("div", { class: "line muted" }, extent(m), !m.job?.ended && button("Download", () => download(target, m.seq))),
];
