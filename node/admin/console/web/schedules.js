// The actions on a named schedule, and its skipped firings.

import { post } from "./api.js";
import { linkJobs } from "./describe.js";
import { confirm } from "./dialog.js";
import { h } from "./dom.js";
import { actionButton, count, moment, name } from "./widgets.js";

/** @import { Job, Target } from "./types.js" */

const actions = {
  run: { verb: "Run now", title: "Run the schedule now?", effect: " enqueues its job. Its next firing stays as it is." },
  pause: { verb: "Pause", title: "Pause the schedule?", effect: " enqueues no jobs until it is resumed, even if a worker declares it again." },
  resume: { verb: "Resume", title: "Resume the schedule?", effect: " fires again from its next time." },
};

/**
 * @param {Target} queue
 * @param {Job | undefined} job
 * @param {(action: Promise<unknown>) => unknown} after
 */
export function scheduleButtons({ account, stream }, job, after) {
  const schedule = job?.name;
  if (!schedule) return [];
  return /** @type {const} */ (["run", job.paused ? "resume" : "pause"]).map((action) => {
    const { verb, title, effect } = actions[action];
    async function run() {
      const tenant = job?.tenant ?? "";
      const { first_seq: seq } = await post("schedule", { account, stream, action, name: schedule, tenant });
      return action === "run" ? linkJobs({ account, stream }, `Job ${seq} is due.`) : `${verb}d the schedule.`;
    }
    const ask = () => confirm({ title, body: [h("p", {}, h("strong", {}, name(schedule)), effect)], verb, run });
    return actionButton(verb, () => after(ask()), { "aria-label": `${verb} ${schedule}` });
  });
}

/**
 * @param {Target} queue
 * @param {Job} [job]
 */
export const skippedFirings = (queue, job) =>
  h("div", {}, count(job?.skipped ?? 0, "warn"),
    job?.last_skipped && h("div", { class: "muted small" }, "Last ", moment(job.last_skipped), ": ", ...linkJobs(queue, job.skip_reason ?? "")));
