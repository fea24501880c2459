// The tab that shows the limits of a queue's tasks and the values of one limit, and pauses them.

import { get, post, retrying } from "./api.js";
import { confirm } from "./dialog.js";
import { h, patch } from "./dom.js";
import { plural, sentence } from "./format.js";
import { poll } from "./poll.js";
import { setting } from "./tenants.js";
import { actionButton, address, badge, count, empty, moment, name, notice, table } from "./widgets.js";

/** @import { Allowance, Limit, LimitList, LimitValue, Target } from "./types.js" */

const columns = ["Running", "Waiting", "Max running", "Rate", ""];
const legend = "Each value of a limit's label has that allowance, across all tenants. Waiting jobs are set aside until their value has room. " +
  "A grey setting is inherited; \"holdfast limit edit\" changes it.";

/** Milliseconds between two refreshes, because each reads all values. */
const every = 5000;

/** @param {string} value */
const valueText = (value) => (value === "" ? h("span", { class: "muted" }, "Without the label") : name(value));

/**
 * @param {Target} queue
 * @param {boolean} resumes
 * @param {string} limit
 * @param {string} [value]
 */
function togglePause({ account, stream }, resumes, limit, value) {
  const [verb, what] = [resumes ? "Resume" : "Pause", value === undefined ? "limit" : "value"];
  return confirm({
    title: `${verb} the ${what}?`,
    body: [h("p", {}, `The jobs of the ${what} `, h("strong", {}, value === undefined ? name(limit) : valueText(value)),
      resumes ? " are delivered again, for all tenants. That also ends a hold." : " wait until it is resumed, for all tenants. Running jobs continue, and so does publishing.")],
    verb,
    async run(_, closed) {
      await retrying(() => post(resumes ? "resume-limit" : "pause-limit", { account, stream, limit, limit_value: value }), () => !closed.aborted);
      return `${verb}d the ${what}.`;
    },
  });
}

/** @type {(own: Limit | LimitValue, inherited: Allowance) => HTMLElement[]} */
function loadCells(own, inherited) {
  const burst = own.burst ?? inherited.burst;
  return [count(own.running), count(own.waiting), setting(own.max_running, inherited.max_running),
    h("span", {}, setting(own.rate, inherited.rate), burst !== undefined && ", burst ", burst !== undefined && setting(own.burst, inherited.burst))];
}

/**
 * @param {Target} queue
 * @param {Record<string, string>} query limit is the one whose values are shown
 * @param {AbortSignal} signal
 */
export function limitPanel(queue, { limit: chosen = "" }, signal) {
  const element = h("div", {}, empty("Loading…"));
  /** @type {(resumes: boolean, limit: string, value?: string) => HTMLElement} */
  function control(resumes, limit, value) {
    const verb = resumes ? "Resume" : "Pause";
    return actionButton(verb, () => togglePause(queue, resumes, limit, value).then(refresh),
      { "aria-label": value === undefined ? `${verb} the limit ${limit}` : `${verb} the value ${value}` });
  }
  /** @param {Limit} l */
  const limitRow = (l) => ({
    key: l.name,
    cells: [
      h("div", { class: "inline" }, h("a", { href: address("queue", queue, { tab: "limits", limit: l.name }), title: "Show its values" }, name(l.name)), l.paused && badge("paused", "warn")),
      name(l.tasks.join(", ")), l.by ? name(l.by) : h("span", { class: "muted" }, "–"), ...loadCells(l, {}), control(Boolean(l.paused), l.name),
    ],
  });
  /** @type {(l: Limit, v: LimitValue) => { key: string, cells: HTMLElement[] }} */
  const valueRow = (l, v) => ({
    key: `value ${v.value}`,
    cells: [
      h("div", { class: "inline" }, valueText(v.value), (v.paused || l.paused) && badge("paused", "warn"),
        v.held_until && badge("on hold", "warn"), v.held_until && h("span", { class: "muted" }, "ends ", moment(v.held_until))),
      ...loadCells(v, l), l.by ? control(Boolean(v.paused || v.held_until), l.name, v.value) : control(Boolean(l.paused || v.held_until), l.name),
    ],
  });
  /** @type {(l: Limit, list: LimitList) => HTMLElement} */
  const valueSection = (l, { values = [], omitted, partial, hidden }) =>
    h("section", { class: "found", "aria-label": "Values", "data-key": "values" }, h("h3", {}, "Values of ", name(l.name)),
      hidden ? empty("This token cannot see the values of labels")
        : values.length === 0 ? empty("No value has settings, a hold, or running or waiting jobs") : table("Values", ["Value", ...columns], values.map((v) => valueRow(l, v))),
      (omitted > 0 || partial) && h("p", { class: "legend" }, `Not shown: ${partial ? "at least " : ""}${plural(omitted, "value")}. "holdfast limit ls" finds any of them.`));
  /** @param {LimitList} list */
  function show(list) {
    const limit = list.limits.find((l) => l.name === chosen);
    if (list.limits.length === 0) {
      patch(element, empty("No task has a limit", "To run at most three jobs per site:",
        h("code", {}, "holdfast limit edit ", name(queue.stream), " sites --task fetch --by site --max-running 3")));
      return;
    }
    patch(element, table("Limits", ["Limit", "Tasks", "By", ...columns], list.limits.map(limitRow)), limit && valueSection(limit, list), h("p", { class: "legend" }, legend));
  }
  const refresh = poll(signal, () => get("limits", { account: queue.account, stream: queue.stream, limit: chosen }), show,
    (error) => patch(element, notice("bad", sentence(error))), every);
  return { element, update() {} };
}
