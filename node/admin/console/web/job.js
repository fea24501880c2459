// One job: its state, timeline and payload.

import { cancel, runLabel, runNow } from "./actions.js";
import { runAgain } from "./add.js";
import { access, get, hiddenBy } from "./api.js";
import { cancelChildren, children } from "./cancel.js";
import {
  attempts, batchLinks, dump, errorText, extent, failure, headerList, jobLink, labelLinks, letterNote, namedJobLink, payloadView, related,
  situation, stateBadge, stateText, stateTone, taskOf,
} from "./describe.js";
import { h, patch } from "./dom.js";
import { capital, integer, plural, sentence } from "./format.js";
import { journalPager, mayRepeat, pendingSteps, repeatStep, sendButton } from "./journal.js";
import { jobOutput } from "./output.js";
import { poll } from "./poll.js";
import { redriveJob, redriveWarning } from "./redrive.js";
import { removalLink } from "./removals.js";
import { finish, mayFinish, replaceResult, skip } from "./results.js";
import { cancelSchedules, skippedFirings } from "./schedules.js";
import { deepestDead, hasBranch, jobTree } from "./tree.js";
import { waterfall } from "./waterfall.js";
import { actionButton, address, empty, isOpen, moment, name, notice, setParams } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { Branch } from "./tree.js" */
/** @import { Job, Preview, QueueDetail, Relatives, Step, Target, Visit } from "./types.js" */

/** How often the page continues its search of the dead letters for a job without a record. */
const maxLetterRequests = 5;

/**
 * The first line of an error, and below it the others, such as a stack.
 * @param {string} reason
 * @param {string} [text]
 * @param {(line: string) => Child} [summary] draws the first line
 * @returns {Child[]}
 */
function errorBody(reason, text = "", summary = name) {
  const [first = "", ...rest] = text.split(/\r?\n/);
  return [h("p", {}, reason === "nak" ? first && h("span", { class: "failure" }, summary(first)) : failure(reason, first && summary(first))),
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
  const open = job.state !== "dead" && job.by_hand !== "skipped" && job.started !== undefined;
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
 * @param {Target} queue
 * @param {Job} job
 * @returns {Step[]}
 */
const errorSteps = (queue, job) => (job.errors ?? []).toReversed().map(({ time, reason, text }, i) => {
  const current = i === 0 && job.failing;
  const [summary, stack] = errorBody(reason, text, (line) => errorText(queue, job, line));
  return current ? { time, tone: "bad", title: "Failed", body: [summary, stack] }
    : { time, tone: "plain past", title: "An earlier try failed", body: [summary, stack && h("details", {}, h("summary", {}, "Stack"), stack)] };
});

/** @param {Job} job */
const resultView = ({ result, result_truncated: truncated }) => (result ? [
  dump(result), h("p", { class: "muted small" }, `Result: ${extent(result)}`),
  truncated && h("p", { class: "failure" }, "The job is done, but its result was not stored in full."),
] : []);

/**
 * The events of a job without a journal.
 * @param {Job} job
 */
function timeline(job) {
  const future = job.due !== undefined && Date.parse(job.due) > Date.now() && !job.ended && job.state !== "running";
  return stepList([
    { time: job.published, tone: "plain", title: "Published" },
    job.last_fired && { time: job.last_fired, tone: "good", title: "Last firing" },
    ...attemptSteps(job),
    ...savedSteps(job, "step", "checkpoint", "signal"),
    job.checkpoint_truncated && { time: "", tone: "plain", title: "The record had no space for the whole checkpoint" },
    job.progress && { time: "", tone: "active", title: "Last progress", body: [h("p", {}, name(job.progress))] },
    job.lease_end && { time: job.lease_end, tone: "plain future", title: "The lease ends, unless the worker extends it" },
    future && !job.waits && { time: job.due ?? "", tone: "plain future", title: dueTitle(job) },
    job.ended && { time: job.ended, tone: stateTone(job), title: capital(stateText(job)), body: resultView(job) },
  ]);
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
    Labels: labelLinks(queue, job), Batches: batchLinks(queue, job, job.batches), "Runs after": batchLinks(queue, job, job.after),
    "On failure": job.after && (job.on_failure ?? "die"), "Latest wait": !job.timeline && batchLinks(queue, job, job.steps),
    Pattern: job.pattern, Zone: schedule && (job.time_zone ?? "UTC"), Target: job.target, "Skipped firings": schedule && skippedFirings(queue, job),
    "Late firings": job.late?.map((time) => new Date(time).toLocaleString()).join("; "),
    Priority: job.priority >= 0 && String(job.priority), Attempts: !schedule && allAttempts(job), "Step tries": stepTries(job),
    Consumer: job.consumer, "Scheduled for": job.scheduled_at && new Date(job.scheduled_at).toLocaleString(),
    Progress: job.timeline && job.progress, "Lease ends": job.timeline && job.lease_end && moment(job.lease_end),
    Version: job.version !== undefined && String(job.version), "Error fields": job.error_fields,
    Backoff: job.backoff, Trace: job.traceparent, Parent: job.parent && jobLink(queue, job.parent),
    "Failure task": job.failure_seq ? jobLink(queue, job.failure_seq) : job.failure_task, "Failure of": job.failure_of && jobLink(queue, job.failure_of),
    "Redriven with": job.redriven_with && jobLink(queue, job.redriven_with),
    "Redriven from": job.redriven_from && h("span", {}, ...job.redriven_from.flatMap((seq, i) => [i > 0 && ", ", jobLink(queue, seq)])),
  });
  return h("dl", { class: "details" }, ...rows.flatMap(([label, value]) =>
    value ? [h("dt", {}, label), h("dd", {}, typeof value === "string" ? name(value) : value)] : []));
}

/**
 * What a dead letter says about its job, for a job without a record.
 * @param {Preview | undefined} letter
 * @param {Job} [info] what the server knows of it
 * @returns {Job | undefined}
 */
function fromLetter(letter, info) {
  if (!letter?.dead) return undefined;
  const { job: seq, reason, detail: text, deliveries, id, key, tenant, labels, consumer } = letter.dead;
  const published = letter.headers.find(([header]) => header === "Holdfast-Dead-Published")?.[1] ?? letter.time;
  return {
    seq, id, key, tenant, labels, consumer, published, state: "dead", failing: true, priority: -1, ended: letter.time, attempts: Number(deliveries),
    errors: [{ time: letter.time, reason, text }], timeline: info?.timeline, parent: info?.parent, workflow: letter.dead.workflow,
    failure_seq: letter.headers.find(([header]) => header === "Holdfast-Dead-Failure")?.[1], has_output: info?.has_output,
    redrive_warnings: info?.redrive_warnings,
  };
}

/**
 * Names the dead descendant that is furthest from a job, which is usually the cause of the others' deaths.
 * @param {QueueDetail} queue
 * @param {ReturnType<typeof deepestDead>} found
 */
function deadDescendant(queue, found) {
  const relation = ["child", "grandchild"][(found?.depth ?? 0) - 1] ?? "descendant";
  return found && h("p", { class: "cause clamp" }, h("span", {}, `Its ${relation} `, namedJobLink(queue, found.m), " is dead",
    found.m.error && ": ", found.m.error && h("span", { class: "failure" }, name(found.m.error))));
}

/** @param {Job} job */
const hasOrphans = (job) => Boolean(job.ended && !job.redriven_as && job.unfinished_children);

/**
 * What the page shows. m is null if the job has no record.
 * @typedef {{ queue: QueueDetail, m: Preview | null, letter?: Preview, root?: Branch, relatives?: Relatives }} Found
 */

/**
 * @param {Found} found
 * @param {Job} job
 * @param {(action: Promise<unknown>) => unknown} after
 */
function jobButtons({ queue, m, letter, relatives }, job, after) {
  const [target, { seq }] = [{ account: queue.account, stream: queue.stream }, job];
  /** @type {(text: string, action: () => Promise<unknown>, attributes?: { class: string }) => HTMLElement} */
  const action = (text, action, attributes) => actionButton(text, () => after(action()), attributes);
  const noun = job.state === "schedule" ? "schedule" : "job";
  const run = runLabel(job);
  const mayRedrive = letter && queue.letters?.may_delete;
  const paged = job.timeline && job.timeline.entries > job.timeline.limit;
  return h("div", { class: "buttons" },
    job.name && h("a", { href: address("queue", target, { tab: "schedules" }) }, "Run, pause or resume it"),
    job.waiting_for_signal && !job.waits && sendButton(target, seq, { signal: job.waiting_for_signal }, after),
    run && action(run, () => runNow(target, [job], run)),
    queue.records && mayFinish(job) && action("Finish", () => finish(target, [job])),
    paged && !job.ended && mayRepeat(job) && action("Repeat a step", () => repeatStep(queue, job)),
    mayRedrive && action("Redrive", () => redriveJob(queue, job, relatives?.ancestors, letterNote(letter)), { class: "primary" }),
    mayRedrive && queue.records && action("Skip", () => skip(target, job)),
    job.by_hand && action("Replace result", () => replaceResult(target, job)),
    job.ended && !letter && !job.redriven_as && !job.kept_for && !job.removal && actionButton("Run again", !job.payload_cut && (() => runAgain(target, [seq]))),
    hasOrphans(job) && queue.store.may_delete && action("Cancel children", () => cancelChildren(target, job)),
    !job.ended && queue.store.may_delete && action(`Cancel ${noun}`, () => (m?.schedule ? cancelSchedules(target, [m]) : cancel(target, seq))));
}

/**
 * @param {Found} found
 * @param {Branch} root
 * @param {(action: Promise<unknown>) => unknown} after
 */
function verdict(found, root, after) {
  const { queue, m, letter } = found;
  const { job } = root;
  const last = (job.state === "dead" || job.by_hand === "skipped") && job.reason !== "dependency" && job.errors?.at(-1);
  const onlyRecord = !letter && !job.redriven_as;
  const cause = job.state !== "done" && deadDescendant(queue, deepestDead(root));
  return h("div", { class: `card verdict line ${stateTone(job)}`, "data-key": "verdict" },
    h("div", {}, h("h2", {}, capital(stateText(job))), cause,
      last && h("p", { class: cause ? "clamp past" : "clamp" }, failure(last.reason, errorText(queue, job, (m ?? letter)?.error))),
      h("p", {}, ...situation(queue, job), job.state === "dead" && m?.job?.dead_seq && onlyRecord && ". Its dead letter has been redriven or removed"),
      hasOrphans(job) && h("p", { class: "cause" }, `It has left ${children(job.unfinished_children ?? 0)}, which will still run.`),
      ...(job.redrive_warnings ?? []).map((text) => h("p", {}, redriveWarning(text))),
      job.kept_for && h("p", {}, "The death of ", jobLink(queue, job.kept_for), " has cancelled it. A redrive of that job continues it."),
      job.removal !== undefined && h("p", {}, "An undo of ", removalLink(queue, job.removal), " continues it."),
      job.redriven_as && h("p", {}, "It was redriven as ", jobLink(queue, job.redriven_as), "."),
      job.ended && onlyRecord && job.payload_cut && h("p", {}, "It cannot run again, because its record has only the start of the payload.")),
    jobButtons(found, job, after));
}

/**
 * The links to a job's queue and ancestors.
 * @param {QueueDetail} queue
 * @param {Relatives} [relatives]
 */
const trail = (queue, relatives) => [...(relatives?.ancestors ?? []), ...(relatives?.failure_of ? [relatives.failure_of] : [])]
  .map((m) => h("span", { "data-key": m.seq }, namedJobLink(queue, m), " ", m.job && stateBadge(m.job)));

/** @param {Visit} visit */
export function jobView({ params, signal }) {
  const target = { account: params.get("account") ?? "$G", stream: params.get("stream") ?? "" };
  const seq = params.get("seq") ?? "";
  const [problem, ancestors, heading] = [h("div"), h("span", { class: "trail" }), h("h1", {}, "Job ", name(seq))];
  const [number, content] = [h("span", { class: "muted" }), h("div", { class: "stack" }, empty("Loading…"))];
  const tree = jobTree(target);
  /** @type {Found | undefined} */
  let shown;
  const outputCards = jobOutput(target, seq, signal, () => shown && show(shown));
  /** The dead letters are searched once. Later refreshes ask for the letter that was found. */
  let searched = false;
  /** @type {string | undefined} */
  let letterSeq;
  /** Set after an action, so that the page follows a job that the action has redriven. */
  let follows = false;
  /** @type {boolean | undefined} when the page was opened */
  let wasRedriven;

  /** @type {(queue: QueueDetail, m: Preview | null) => Promise<Preview | undefined>} */
  async function findLetter(queue, m) {
    letterSeq ??= m?.job?.dead_seq;
    if (!queue.letters || (!letterSeq && (m || searched))) return undefined;
    /** @type {Preview | undefined} */
    let letter;
    let from = "";
    for (let requests = 0; requests < maxLetterRequests && !letter && (requests === 0 || from); requests++) {
      const page = await get("letters", { ...target, job: seq, letter: letterSeq ?? "", from });
      letter = page.messages.find((l) => l.dead?.job === seq);
      from = page.next ?? "";
    }
    letterSeq ??= letter?.seq;
    searched = true;
    return letter;
  }

  /**
   * Each change of a schedule gives it a new sequence. So the address keeps its subject, which leads to the latest.
   * @param {Preview | null} m
   */
  async function followSchedule(m) {
    const isSchedule = m?.job?.state === "schedule";
    if (isSchedule && isOpen("job", params, signal)) setParams(params, { schedule: m.subject });
    const filter = params.get("schedule");
    if (!filter || isSchedule) return false;
    const latest = (await get("jobs", { ...target, state: "schedule", filter })).messages.at(0);
    if (latest && isOpen("job", params, signal)) location.replace(address("job", target, { seq: latest.seq, schedule: filter }));
    return Boolean(latest);
  }

  /** @returns {Promise<Found>} */
  async function load() {
    const query = { ...target, seq, from: params.get("from") ?? "" };
    const [queue, m] = await Promise.all([get("queue", target), get("job", query)]);
    if (await followSchedule(m)) return { queue, m };
    const letter = await findLetter(queue, m);
    const unrecorded = !m && letter ? (await get("job", { ...query, dead: "1" }))?.job : undefined;
    const known = m?.job ?? fromLetter(letter, unrecorded);
    if (!known) {
      // A job without a record vanishes with its letter.
      const latest = await get("job", { ...target, seq, follow: "1" }).catch(() => null);
      if (latest && latest.seq !== seq && isOpen("job", params, signal)) location.replace(address("job", target, { seq: latest.seq }));
      return { queue, m };
    }
    const job = { ...known, dead_seq: queue.letters?.may_delete ? letter?.seq : undefined };
    const { parent = "", failure_seq: failure = "", failure_of: failureOf = "" } = job;
    const [root, relatives] = await Promise.all([tree.load(job),
      parent || failure || failureOf ? get("relatives", { ...target, parent, failure, failure_of: failureOf }) : undefined]);
    return { queue, m, letter, root, relatives };
  }

  /** @param {Promise<unknown>} action */
  async function after(action) {
    await action;
    await followRedrive();
  }

  async function followRedrive() {
    follows = true;
    await refresh();
    follows = false;
  }

  /** @type {(found: Found, root: Branch) => Child} */
  function timelineCard(found, root) {
    const page = root.job.timeline;
    const redraw = () => (show(found), refresh());
    const context = { queue: found.queue, tree, now: Date.parse(found.queue.now), refresh: followRedrive, redraw };
    const title = page ? "Timeline" : "Children";
    return hasBranch(root.job) && h("section", { class: "card", "aria-label": title, "data-key": "tree" }, h("h2", {}, title),
      page && journalPager(page, (from) => (setParams(params, { from }), refresh())),
      page?.omitted !== undefined && h("p", { class: "legend" }, `The record had no space for the entries up to ${integer(page.omitted)}.`),
      ...waterfall(context, root, found.relatives?.failure));
  }

  /** @param {Found} found */
  function show(found) {
    const { queue, m, letter, root } = found;
    if (found !== shown) patch(problem);
    shown = found;
    const message = letter ?? m;
    if (!root && params.has("schedule")) {
      patch(content, h("div", { class: "card" }, empty("This schedule has been replaced or removed")));
      return;
    }
    if (!root || !message) {
      const why = BigInt(seq) > BigInt(queue.store.last_seq) ? `The queue's last sequence is ${queue.store.last_seq}.`
        : queue.records ? "It has left the queue, and the history has no record of it."
          : "It has left the queue, which keeps no history.";
      patch(content, h("div", { class: "card" }, empty(`There is no job ${seq}`, why)));
      return;
    }
    const { job } = root;
    wasRedriven ??= Boolean(job.redriven_as);
    if (follows && job.redriven_as && !wasRedriven && isOpen("job", params, signal)) location.hash = address("job", target, { seq: job.redriven_as });
    patch(heading, name(job.name ?? taskOf(queue, message.subject)), " ", h("span", { class: "id" }, name(job.id ?? `#${seq}`)));
    patch(number, job.id && `#${seq}`);
    patch(ancestors, ...trail(queue, found.relatives));
    document.title = `${heading.textContent} · Holdfast`;
    const payload = access.hidesPayloads ? textCard("Arguments, errors and result", [h("p", { class: "muted" }, hiddenBy)])
      : message.size > 0 && textCard("Arguments", payloadView({ ...target, stream: (letter && queue.letters?.stream) ?? target.stream }, message));
    const pending = stepCard("Waits and messages", [...pendingSteps(target, job, after), ...(job.timeline ? savedSteps(job, "signal") : [])]);
    const facts = h("section", { class: "card", "aria-label": "Details" }, h("h2", {}, "Details"), details(target, message.subject, job));
    const headers = message.headers.filter(([header]) => header !== "Holdfast-Dead-Detail"); // it is shown as the error
    const errorsTitle = job.failing ? "Latest errors" : "Earlier errors";
    patch(content, verdict(found, root, after),
      h("div", { class: "beside", "data-key": "first" }, payload, pending),
      timelineCard(found, root),
      ...(job.has_output && !access.hidesPayloads ? outputCards() : []),
      job.timeline
        ? h("div", { class: "beside" }, h("div", { class: "stack" }, job.result && textCard("Result", resultView(job)),
          stepCard("Saved before it became a workflow", savedSteps(job, "step", "checkpoint")), stepCard(errorsTitle, errorSteps(target, job))), facts)
        : h("div", { class: "beside" }, h("section", { class: "card", "aria-label": "Timeline" }, h("h2", {}, "Timeline"), timeline(job)), facts),
      !access.hidesPayloads && headers.length > 0 && textCard("Headers", headerList({ ...message, headers })));
  }
  const refresh = poll(signal, load, show, (error) => patch(problem, notice("bad", sentence(error))));
  return [
    h("div", {}, h("div", { class: "trail" }, h("a", { href: address("queue", target), class: "back" }, name(target.stream)), ancestors),
      h("div", { class: "title" }, heading, number)),
    problem, content,
  ];
}
