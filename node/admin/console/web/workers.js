// The tab that shows a queue's workers, and the jobs that each runs.

import { get } from "./api.js";
import { jobLink } from "./describe.js";
import { h, patch } from "./dom.js";
import { integer, plural, sentence } from "./format.js";
import { poll } from "./poll.js";
import { badge, empty, moment, name, notice } from "./widgets.js";

/** @import { QueueDetail, Worker, WorkerList } from "./types.js" */

/** The most jobs that are listed for one worker. */
const maxJobs = 10;

/**
 * @param {QueueDetail} queue
 * @param {Worker} w
 */
function item(queue, w) {
  const jobs = w.jobs.slice(0, maxJobs);
  return h("li", { "data-key": JSON.stringify([w.consumer, w.name]) },
    h("div", { class: "inline" }, h("strong", {}, w.name ? name(w.name) : "Workers without a name"),
      w.running > 0 ? badge(`${integer(w.running)} running`, "active") : badge("idle")),
    h("p", { class: "facts" }, h("span", {}, "Consumer ", name(w.consumer)),
      h("span", {}, w.free > 0 ? `Asks for ${plural(w.free, "more job")}` : "Asks for no more jobs")),
    ...jobs.map((job) => h("p", { "data-key": job.seq }, jobLink(queue, job.seq, `#${job.seq}`), " ", name(job.task ?? "(removed)"),
      h("span", { class: "muted" }, " · started ", moment(job.started), job.attempts > 1 && ` · attempt ${job.attempts}`))),
    w.running > jobs.length && h("p", { class: "muted" }, `and ${plural(w.running - jobs.length, "more job")}`));
}

/**
 * @param {QueueDetail} queue
 * @param {AbortSignal} signal
 */
export function workerPanel(queue, signal) {
  const element = h("div", { class: "workers" }, empty("Loading…"));
  /** @param {WorkerList} list */
  const show = ({ workers, omitted }) => patch(element,
    workers.length === 0
      ? empty("No worker is connected", "A worker appears here while it asks for jobs or runs some.")
      : h("ol", { class: "messages", "aria-label": "Workers" }, ...workers.map((w) => item(queue, w))),
    omitted > 0 && h("p", { class: "padded muted" }, `Not shown: ${plural(omitted, "more worker")}`));
  poll(signal, () => get("workers", { account: queue.account, stream: queue.stream }), show,
    (error) => patch(element, notice("bad", sentence(error))));
  return { element, update() {} };
}
