// The charts of a view, and the choice of their period. The address holds the choice.

import { get } from "./api.js";
import { charts, dayCharts, liveCharts } from "./charts.js";
import { h, patch } from "./dom.js";
import { duration, plural, sentence } from "./format.js";
import { poll } from "./poll.js";
import { button, choice, name, notice, setParams } from "./widgets.js";

/** @import { Sample } from "./history.js" */
/** @import { Series } from "./types.js" */

/** Milliseconds between two loads of the last 24 hours. */
const dayInterval = 30_000;

/**
 * @param {URLSearchParams} params
 * @param {AbortSignal} signal
 * @param {() => Record<string, string>} selection the queue, or the search whose job queues are added up
 */
export function periodCharts(params, signal, selection) {
  const [live, day] = [charts(liveCharts, signal), charts(dayCharts, signal)];
  const chips = h("div", { class: "chips periods", role: "group", "aria-label": "Period of the charts", hidden: true });
  const note = h("div");
  let jobs = false;
  /** The query of the series that is being loaded, and what stops that. */
  let loading = { query: "", controller: new AbortController() };
  day.element.hidden = true;
  day.element.classList.add("day");

  /** @param {Series} series */
  function showDay({ slots, step, omitted }) {
    const task = params.get("task") ?? "";
    day.show(slots, true);
    patch(note, h("p", { class: "muted small" }, `Each point covers ${duration(step)}, and has the depth at its end. `,
      !selection().stream && "Times are those of the slowest queue. ", omitted > 0 && `Not included: ${plural(omitted, "job queue")}. `,
      task && h("span", {}, "Only the task ", h("strong", {}, name(task)), ", except for depth and rejected publishes. ",
        button("Show all tasks", () => go({ task: "" }), { class: "link" }))));
  }

  function update() {
    const long = jobs && params.get("period") === "day";
    [chips.hidden, live.element.hidden, day.element.hidden, note.hidden] = [!jobs, long, !long, !long];
    patch(chips, choice("15 minutes", !long, () => go({ period: "", task: "" })), choice("24 hours", long, () => go({ period: "day" })));
    const query = { ...selection(), task: params.get("task") ?? "" };
    const key = long ? JSON.stringify(query) : "";
    if (key === loading.query) return;
    loading.controller.abort();
    loading = { query: key, controller: new AbortController() };
    if (!long) return;
    poll(AbortSignal.any([signal, loading.controller.signal]), () => get("series", query), showDay,
      (error) => patch(note, notice("bad", sentence(error))), dayInterval);
  }

  /** @param {Record<string, string>} change */
  function go(change) {
    setParams(params, change);
    update();
  }

  return {
    chips,
    element: h("div", { class: "figures" }, live.element, day.element, note),
    /** @type {(samples: Sample[], hasJobs: boolean) => void} */
    show(samples, hasJobs) {
      jobs = hasJobs;
      update();
      live.show(samples, jobs);
    },
  };
}
