// The actions on schedules, and their skipped firings. Each change gives a schedule a new sequence, so actions use its name.

import { strong } from "./actions.js";
import { post } from "./api.js";
import { linkJobs } from "./describe.js";
import { confirm } from "./dialog.js";
import { h } from "./dom.js";
import { plural } from "./format.js";
import { actionButton, count, moment } from "./widgets.js";

/** @import { Job, Preview, Target } from "./types.js" */

/** @param {Pick<Preview, "job" | "subject">} m */
export const scheduleTitle = ({ job, subject }) => `${job?.name ?? subject}${job?.tenant ? ` of the tenant ${job.tenant}` : ""}`;

/**
 * @param {Target} queue
 * @param {Preview[]} schedules
 */
export function cancelSchedules({ account, stream }, schedules) {
  const single = schedules.length === 1;
  /** @param {Preview} m */
  const remove = ({ seq, job }) => (job?.name
    ? post("schedule", { account, stream, action: "delete", name: job.name, tenant: job.tenant ?? "" })
    : post("cancel-job", { account, stream, seqs: [seq] }));
  return confirm({
    title: `Cancel ${single ? `the schedule ${scheduleTitle(schedules[0])}` : plural(schedules.length, "schedule")}?`,
    body: [
      !single && h("p", {}, ...schedules.flatMap((m, i) => [i > 0 && ", ", strong(scheduleTitle(m))])),
      h("p", {}, single ? "It is" : "They are", " permanently removed from ", strong(stream), ". A worker that declares a schedule creates it again."),
    ],
    verb: single ? "Cancel schedule" : "Cancel schedules",
    destructive: true,
    async run() {
      let changed = 0;
      for (const m of schedules) changed += (await remove(m)).changed;
      return `Cancelled ${plural(changed, "schedule")}.${changed < schedules.length ? ` Already removed or replaced: ${schedules.length - changed}.` : ""}`;
    },
  });
}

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
  const fullName = scheduleTitle({ job, subject: schedule });
  return /** @type {const} */ (["run", job.paused ? "resume" : "pause"]).map((action) => {
    const { verb, title, effect } = actions[action];
    async function run() {
      const tenant = job?.tenant ?? "";
      const { first_seq: seq } = await post("schedule", { account, stream, action, name: schedule, tenant });
      return action === "run" ? linkJobs({ account, stream }, `Job ${seq} is due.`) : `${verb}d the schedule.`;
    }
    const ask = () => confirm({ title, body: [h("p", {}, strong(fullName), effect)], verb, run });
    return actionButton(verb, () => after(ask()), { "aria-label": `${verb} ${fullName}` });
  });
}

/**
 * @param {Target} queue
 * @param {Job} [job]
 */
export const skippedFirings = (queue, job) =>
  h("div", {}, count(job?.skipped ?? 0, "warn"),
    job?.last_skipped && h("div", { class: "muted small" }, "Last ", moment(job.last_skipped), ": ", ...linkJobs(queue, job.skip_reason ?? "")));
