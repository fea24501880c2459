// One job: its state, timeline and payload.

import { cancel, finish, mayFinish, mayRun, redrive, runNow } from "./actions.js";
import { runAgain } from "./add.js";
import { access, get } from "./api.js";
import { attempts, batchLinks, dump, extent, failure, headerList, jobLink, letterNote, payloadView, related, situation, tones } from "./describe.js";
import { h, patch } from "./dom.js";
import { capital, plural, sentence } from "./format.js";
import { forget, journalPager, journalSteps, pendingSteps } from "./journal.js";
import { poll } from "./poll.js";
import { skippedFirings } from "./schedules.js";
import { actionButton, address, empty, moment, name, notice, setParams } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { Job, Preview, QueueDetail, Step, Target, Timeline, Visit } from "./types.js" */

/** How often the page continues its search of the dead letters for a job without a record. */
const maxLetterRequests = 5;

/**
 * The first line of an error, and below it the others, such as a stack.
 * @param {string} reason
 * @param {string} [text]
 * @returns {Child[]}
 */
function errorBody(reason, text = "") {
  const [first = "", ...rest] = text.split(/\r?\n/);
  return [h("p", {}, reason === "nak" ? first && h("span", { class: "failure" }, name(first)) : failure(reason, first)),
    rest.length > 0 && h("pre", { tabindex: "0" }, rest.join("\n"))];
}

/**
 * Compares a job's attempts with its errors. unlisted is negative if it has errors from before its attempts, such as those
 * that a Celery retry inherits.
 * @param {Job} job
 */
function attemptErrors(job) {
  const errors = (job.errors ?? []).filter(({ reason }) => reason !== "dependency");
  // The last attempt of a dead job has failed. That of any other job with a start has not.
  const open = job.state !== "dead" && job.started !== undefined;
  return { errors, open, unlisted: job.attempts - errors.length - Number(open) };
}

/** @param {Job} job */
function allAttempts(job) {
  const { errors, unlisted } = attemptErrors(job);
  // The last error of a cancelled job may be that of its last attempt.
  const earlier = job.state === "cancelled" ? errors.length - job.attempts : -unlisted;
  return job.workflow || earlier <= 0 ? attempts(job) : `${attempts(job)}, after at least ${plural(earlier, "earlier failure")}`;
}

/**
 * @param {Job} job
 * @returns {Step[]}
 */
function attemptSteps(job) {
  const { errors, open, unlisted } = attemptErrors(job);
  const label = (/** @type {number} */ n) => (unlisted < 0 ? "An attempt" : `Attempt ${n}`);
  /** @type {Step[]} */
  const steps = errors.map(({ time, reason, text }, i) => ({
    time, tone: "bad", title: `${label(unlisted + i + 1)} failed`,
    body: errorBody(reason, text),
  }));
  if (unlisted > 0) steps.unshift({ time: "", tone: "plain", title: `${plural(unlisted, "attempt")} without a record` });
  if (job.started) {
    const body = [job.worker && h("p", {}, "On ", name(job.worker))];
    steps.splice(open ? steps.length : -1, 0, { time: job.started, tone: "active", title: `${label(job.attempts)} started`, body });
  }
  return steps;
}

/**
 * The job's steps, or its checkpoint if that holds something else, and its signals. They have no times.
 * @param {Job} job
 * @param {...string} kinds
 * @returns {Step[]}
 */
const savedSteps = (job, ...kinds) => (job.saved ?? []).filter(({ kind }) => kinds.includes(kind)).map(({ kind, name: label, status, open, value }) => ({
  time: "", tone: open ? "active future" : kind === "step" ? "good" : "plain",
  title: h("span", {}, capital(kind), label && " ", label && name(label)),
  body: [status && h("p", { class: "muted small" }, name(capital(status))), value && dump(value),
    value && value.shown < value.size && h("p", { class: "muted small" }, extent(value))],
}));

/** @param {Job} job */
function dueTitle(job) {
  if (job.state === "schedule") return "Next firing";
  if (job.waiting_for_signal) return "The wait for the signal times out";
  return job.sleeping ? "The sleep ends" : "Due";
}

/**
 * A workflow's failures. They are apart from its timeline, since they belong to no page, and have no numbers, since progress
 * restarts its attempts.
 * @param {Job} job
 * @returns {Step[]}
 */
const errorSteps = (job) => (job.errors ?? []).toReversed().map(({ time, reason, text }) =>
  ({ time, tone: "bad", title: "Failed", body: errorBody(reason, text) }));

/**
 * @param {Job} job
 * @param {Step[]} journal
 */
function timeline(job, journal) {
  const { result, progress } = job;
  const future = job.due !== undefined && Date.parse(job.due) > Date.now() && !job.ended && job.state !== "running";
  /** @type {(Step | false | "" | undefined)[]} */
  const steps = [
    { time: job.published, tone: "plain", title: "Published" },
    job.last_fired && { time: job.last_fired, tone: "good", title: "Last firing" },
    ...(job.timeline ? [] : attemptSteps(job)),
    ...savedSteps(job, "step", "checkpoint"),
    ...(job.timeline ? [] : savedSteps(job, "signal")),
    job.checkpoint_truncated && { time: "", tone: "plain", title: "The record had no space for the whole checkpoint" },
    job.timeline?.omitted !== undefined && { time: "", tone: "plain", title: `The record had no space for the entries up to ${job.timeline.omitted}` },
    ...journal,
    progress && { time: "", tone: "active", title: "Last progress", body: [h("p", {}, name(progress))] },
    job.lease_end && { time: job.lease_end, tone: "plain future", title: "The lease ends, unless the worker extends it" },
    future && !job.waits && { time: job.due ?? "", tone: "plain future", title: dueTitle(job) },
    job.ended && {
      time: job.ended, tone: tones[job.state], title: capital(job.state),
      body: result && [dump(result), h("p", { class: "muted small" }, `Result: ${extent(result)}`),
        job.result_truncated && h("p", { class: "failure" }, "The worker truncated the result. The rest was not kept.")],
    },
  ];
  return stepList(steps);
}

/** @type {(title: string, steps: Step[]) => Child} */
const stepCard = (title, steps) =>
  steps.length > 0 && h("section", { class: "card", "aria-label": title, "data-key": title }, h("h2", {}, title), stepList(steps));

/** @type {(title: string, content: Child[]) => HTMLElement} */
const textCard = (title, content) =>
  h("section", { class: "card", "aria-label": title, "data-key": title }, h("h2", {}, title), h("div", { class: "padded" }, ...content));

/** @param {(Step | false | "" | undefined)[]} steps */
function stepList(steps) {
  return h("ol", { class: "timeline" }, ...steps.map((step) => step &&
    h("li", { class: step.tone },
      h("div", { class: "line" }, h("strong", {}, step.title),
        step.time && h("span", { class: "muted small" }, new Date(step.time).toLocaleString(), " · ", moment(step.time))),
      ...(step.body ?? []))));
}

/**
 * The tries of the steps that are being retried or have failed, in the current page of the timeline.
 * @param {Job} job
 */
const stepTries = (job) => (job.timeline?.events ?? [])
  .filter(({ kind, state }) => kind === "step" && (state === "retrying" || state === "failed"))
  .map((step) => `${step.name}: ${step.tries} failed`).join(", ");

/**
 * @param {Target} queue
 * @param {string} subject
 * @param {Job} job
 */
function details(queue, subject, job) {
  const schedule = job.state === "schedule";
  const rows = Object.entries({
    Name: job.name, Subject: !job.name && subject, ID: job.id, "Message ID": job.msg_id, Tenant: related(queue, "tenant", job), Key: related(queue, "key", job),
    Batches: batchLinks(queue, job, job.batches), "Runs after": batchLinks(queue, job, job.after),
    "On failure": job.after && (job.on_failure ?? "die"), "Latest wait": batchLinks(queue, job, job.steps),
    Pattern: job.pattern, Zone: schedule && (job.time_zone ?? "UTC"), Target: job.target, "Skipped firings": schedule && skippedFirings(job),
    Priority: job.priority >= 0 && String(job.priority), Attempts: !schedule && allAttempts(job), "Step tries": stepTries(job),
    Consumer: job.consumer,
    Version: job.version !== undefined && String(job.version), "Error fields": job.error_fields,
    Backoff: job.backoff, Trace: job.traceparent, Parent: job.parent && jobLink(queue, job.parent),
    "Failure task": job.failure_seq && jobLink(queue, job.failure_seq), "Failure of": job.failure_of && jobLink(queue, job.failure_of),
    "Redriven from": job.redriven_from && h("span", {}, ...job.redriven_from.flatMap((seq, i) => [i > 0 && ", ", jobLink(queue, seq)])),
  });
  return h("dl", { class: "details" }, ...rows.flatMap(([label, value]) =>
    value ? [h("dt", {}, label), h("dd", {}, typeof value === "string" ? name(value) : value)] : []));
}

/**
 * What a dead letter says about its job, for a job without a record.
 * @param {Preview | undefined} letter
 * @param {Timeline} [journal]
 * @returns {Job | undefined}
 */
function fromLetter(letter, journal) {
  if (!letter?.dead) return undefined;
  const { job: seq, reason, detail: text, deliveries, id, key, tenant, consumer } = letter.dead;
  const published = letter.headers.find(([header]) => header === "Holdfast-Dead-Published")?.[1] ?? letter.time;
  return {
    seq, id, key, tenant, consumer, published, state: "dead", priority: -1, ended: letter.time, attempts: Number(deliveries),
    errors: [{ time: letter.time, reason, text }], timeline: journal, workflow: letter.dead.workflow,
    failure_seq: letter.headers.find(([header]) => header === "Holdfast-Dead-Failure")?.[1],
  };
}

/** @param {Visit} visit */
export function jobView({ params, signal }) {
  const target = { account: params.get("account") ?? "$G", stream: params.get("stream") ?? "" };
  const seq = params.get("seq") ?? "";
  const problem = h("div");
  const content = h("div", { class: "stack" });
  /** The dead letters are searched once. Later refreshes ask for the letter that was found. */
  let searched = false;
  /** @type {string | undefined} */
  let letterSeq;

  async function load() {
    const query = { ...target, seq, from: params.get("from") ?? "" };
    const [queue, m] = await Promise.all([get("queue", target), get("job", query)]);
    letterSeq ??= m?.job?.dead_seq;
    /** @type {Preview | undefined} */
    let letter;
    if (queue.letters && (letterSeq || (!m && !searched))) {
      let from = "";
      for (let requests = 0; requests < maxLetterRequests && !letter && (requests === 0 || from); requests++) {
        const page = await get("letters", { ...target, job: seq, letter: letterSeq ?? "", from });
        letter = page.messages.find((l) => l.dead?.job === seq);
        from = page.next ?? "";
      }
      letterSeq ??= letter?.seq;
      searched = true;
    }
    const unrecorded = !m && letter?.headers.some(([header]) => header === "Holdfast-Dead-Journal");
    const journal = unrecorded ? (await get("job", { ...query, dead: "1" }))?.job?.timeline : undefined;
    return { queue, m, letter, journal };
  }

  /** @param {{ queue: QueueDetail, m: Preview | null, letter?: Preview, journal?: Timeline }} found */
  function show({ queue, m, letter, journal }) {
    patch(problem);
    const [job, message] = [m?.job ?? fromLetter(letter, journal), letter ?? m];
    if (!job || !message) {
      const why = BigInt(seq) > BigInt(queue.store.last_seq) ? `The queue's last sequence is ${queue.store.last_seq}.`
        : queue.records ? "It has left the queue, and the history has no record of it."
          : "It has left the queue, which keeps no history.";
      patch(content, h("div", { class: "card" }, empty(`There is no job ${seq}`, why)));
      return;
    }
    /** @type {(text: string, action: () => Promise<unknown>) => HTMLElement} */
    const action = (text, action) => actionButton(text, () => action().then(refresh));
    const last = job.state === "dead" && job.reason !== "dependency" && job.errors?.at(-1);
    const noun = job.state === "schedule" ? "schedule" : "job";
    const onlyRecord = !letter && !job.redriven_as;
    patch(content,
      h("div", { class: `card verdict line ${tones[job.state]}` },
        h("div", {}, h("h2", {}, capital(job.state)), last && h("p", { class: "clamp" }, failure(last.reason, (m ?? message).error)),
          h("p", {}, ...situation(target, job), job.dead_seq && onlyRecord && ". Its dead letter has been redriven or removed"),
          job.redriven_as && h("p", {}, "It was redriven as ", jobLink(target, job.redriven_as), "."),
          job.ended && onlyRecord && job.payload_cut && h("p", {}, "It cannot run again, because its record has only the start of the payload.")),
        h("div", { class: "buttons" },
          job.name && h("a", { href: address("queue", target, { tab: "schedules" }) }, "Run, pause or resume it"),
          mayRun(job) && action("Run now", () => runNow(target, [seq])),
          queue.records && mayFinish(job) && action("Finish", () => finish(target, [seq])),
          job.timeline && mayFinish(job) && action("Forget a step", () => forget(target, seq)),
          letter && queue.letters?.may_delete && action("Redrive", () => redrive(target, [letter.seq], letterNote(letter), job.timeline && seq)),
          job.ended && onlyRecord && actionButton("Run again", !job.payload_cut && (() => runAgain(target, [seq]))),
          !job.ended && queue.store.may_delete && action(`Cancel ${noun}`, () => cancel(target, [seq], noun)))),
      !access.hidesPayloads && message.size > 0 &&
        textCard("Arguments", payloadView({ ...target, stream: (letter && queue.letters?.stream) ?? target.stream }, message)),
      h("div", { class: "columns" },
        h("section", { class: "card", "aria-label": "Timeline" }, h("h2", {}, "Timeline"),
          job.timeline && journalPager(job.timeline, (from) => (setParams(params, { from }), refresh())),
          timeline(job, journalSteps(target, job, refresh))),
        h("div", { class: "stack" },
          stepCard("Waits and messages", [...pendingSteps(target, job, refresh), ...(job.timeline ? savedSteps(job, "signal") : [])]),
          h("section", { class: "card", "aria-label": "Details" }, h("h2", {}, "Details"), details(target, message.subject, job)),
          job.timeline && stepCard("Latest errors", errorSteps(job)))),
      !access.hidesPayloads && message.headers.length > 0 && textCard("Headers", headerList(message)));
  }
  const refresh = poll(signal, load, show, (error) => patch(problem, notice("bad", sentence(error))));
  return [
    h("div", {}, h("a", { href: address("queue", target), class: "back" }, name(target.stream)), h("h1", {}, "Job ", name(seq))),
    problem, content,
  ];
}
