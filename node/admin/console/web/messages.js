// The rows of the lists: messages, jobs, records and dead letters, and the table of schedules.

import { access } from "./api.js";
import { attempts, batchLinks, errorLine, headerList, jobLink, labelLinks, payloadView, related, situation, snippet, stateBadge } from "./describe.js";
import { h } from "./dom.js";
import { plural } from "./format.js";
import { isJobQueue } from "./queues.js";
import { scheduleTitle, skippedFirings } from "./schedules.js";
import { address, badge, moment, name, table } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { Preview, QueueDetail, Target } from "./types.js" */
/** @typedef {{ m: Preview, box: Child, buttons: Child[] }} Entry a message with its checkbox and actions */
/** @typedef {(queue: QueueDetail, target: Target, entries: Entry[]) => HTMLElement} Layout target is the entries' stream */

/**
 * The headers of a message that would have an effect only in a job queue.
 * @param {Preview} m
 */
const jobHeaders = (m) =>
  m.headers.map(([key]) => key).filter((key) => /^holdfast-(delay|deliver-at|priority|key|unique|tenant|labels|batch|after|replace)$/i.test(key));

/** @param {string} text */
const short = (text) => (text.length > 80 ? `${text.slice(0, 80)}…` : text);

/** @type {(label: string, value: Child) => Child} */
const fact = (label, value) => value && h("span", {}, `${label} `, h("span", { class: "value" }, value));

/**
 * @param {QueueDetail} queue
 * @param {Preview} m
 */
function facts(queue, { seq, job, dead, time }) {
  const named = job ?? dead ?? {};
  const id = job ? (job.id ?? job.msg_id) : dead?.id;
  const result = job?.result && !job.result.binary ? short(job.result.text) : "";
  return [
    job ? h("span", {}, ...situation(queue, job)) : h("span", {}, dead ? "Died " : "Stored ", moment(time)),
    dead?.job && (isJobQueue(queue) ? fact("Dead letter", seq) : fact("Job", name(dead.job))),
    dead && !dead.workflow && fact("Attempts", name(dead.deliveries)), dead && fact("Consumer", name(dead.consumer)),
    fact("ID", id && name(id)), fact("Tenant", related(queue, "tenant", named)), fact("Key", related(queue, "key", named)),
    fact("Labels", labelLinks(queue, named)),
    job?.abridged && jobLink(queue, job.seq, "Open this large record"),
    job && (job.parent ? fact("Child of", jobLink(queue, job.parent)) : fact("Batch", batchLinks(queue, job, job.batches))),
    job?.failure_of && fact("Failure of", jobLink(queue, job.failure_of)),
    job && job.attempts > 0 && fact("Attempt", attempts(job)),
    job && !job.ended && fact("Progress", job.progress && name(short(job.progress))), fact(job?.result_truncated ? "Truncated result" : "Result", result && name(result)),
  ];
}

/**
 * @param {QueueDetail} queue
 * @param {Target} target
 * @param {Entry} entry
 */
function item(queue, target, { m, box, buttons }) {
  const ignored = isJobQueue(queue) || queue.kind === "dead letters" ? [] : jobHeaders(m);
  // A job has the same number in every list of its queue.
  const jobSeq = m.job ? m.seq : isJobQueue(queue) && m.dead?.job;
  return h("li", { "data-key": m.seq },
    h("div", { class: "line" },
      h("div", { class: "inline" }, box,
        jobSeq ? jobLink(queue, jobSeq, `#${jobSeq}`) : h("span", { class: "muted" }, `#${m.seq}`), h("strong", {}, name(m.job?.name ?? m.subject)),
        m.job ? stateBadge(m.job) : m.schedule && stateBadge({ state: "schedule" }),
        ignored.length > 0 && badge(`${ignored.join(", ")} ignored: not a job queue`, "warn")),
      h("div", { class: "buttons" }, ...buttons)),
    errorLine(queue, m),
    h("p", { class: "facts" }, ...facts(queue, m)),
    !access.hidesPayloads && (m.size > 0 || m.headers.length > 0) &&
      h("details", {}, h("summary", {}, name(m.size === 0 ? "No payload" : snippet(m))), ...payloadView(target, m), ...headerList(m)));
}

/** @type {Layout} */
export const messageList = (queue, target, entries) =>
  h("ol", { class: "messages" }, ...entries.map((entry) => item(queue, target, entry)));

/**
 * A firing, in the schedule's own zone, so that it can be compared with the pattern.
 * @param {string | undefined} time
 * @param {string} timeZone
 */
function firing(time, timeZone) {
  if (!time) return h("span", { class: "muted" }, "–");
  let date = time;
  try {
    date = new Date(time).toLocaleString("en-GB", { timeZone, dateStyle: "medium", timeStyle: "short" });
  } catch {
    // The browser does not know the zone.
  }
  return h("div", {}, moment(time), h("div", { class: "muted small" }, date));
}

/**
 * A name that wraps after its punctuation.
 * @param {string} text
 */
const wrapping = (text) => h("bdi", {}, ...text.split(/(?<=[.,/_])/).flatMap((part) => [part, h("wbr")]));

/** @type {Layout} */
export const scheduleTable = (queue, _target, entries) =>
  h("div", { class: "schedules" },
    table("Schedules", ["Schedule", "Pattern", "Zone", "Target", "Last firing", "Next firing", "Skipped", ""],
      entries.map(({ m, box, buttons }) => {
        const zone = m.job?.time_zone ?? "UTC";
        return {
          key: scheduleTitle(m),
          cells: [
            h("div", { class: "inline" }, box, h("a", { href: address("job", queue, { seq: m.seq, schedule: m.subject }) }, wrapping(m.job?.name ?? m.subject)),
              m.job?.paused && badge("paused", "warn"), m.job?.late && badge(plural(m.job.late.length, "late firing"), "warn"),
              !!m.job?.tenant && h("span", { class: "muted small" }, "tenant ", name(m.job.tenant))),
            h("code", {}, wrapping(m.job?.pattern ?? "")),
            wrapping(zone), wrapping(m.job?.target ?? ""), firing(m.job?.last_fired, zone), firing(m.job?.due, zone), skippedFirings(queue, m.job),
            h("div", { class: "buttons" }, ...buttons),
          ],
        };
      })));
