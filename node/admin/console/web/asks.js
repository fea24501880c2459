// The open asks of workflows: the tab that lists those of a queue, and the dialog that answers one.

import { get, post } from "./api.js";
import { dump, jobLink, taskOf } from "./describe.js";
import { confirm } from "./dialog.js";
import { h, patch } from "./dom.js";
import { sentence } from "./format.js";
import { poll } from "./poll.js";
import { actionButton, badge, button, empty, moment, name, notice } from "./widgets.js";

/** @import { Ask, AskPage, QueueDetail, Target } from "./types.js" */

/** @param {Ask} ask */
const rejection = ({ rejected }) => rejected && notice("warn", "The worker has rejected an earlier answer: ", name(rejected));

/**
 * @param {Target} queue
 * @param {Ask} ask
 */
function answer({ account, stream }, ask) {
  const value = h("textarea", { rows: "3", required: true, spellcheck: "false", placeholder: ask.takes === "boolean" ? "true or false" : ask.takes });
  return confirm({
    title: `Answer job ${ask.seq}?`,
    body: [
      h("p", {}, "Only the first answer to ", h("strong", {}, name(ask.name)), " counts."),
      ask.question && dump(ask.question),
      rejection(ask),
      h("label", {}, "Answer, as JSON", value),
      ask.takes && h("p", { class: "muted small" }, "Expected: ", h("code", {}, name(ask.takes))),
    ],
    verb: "Answer",
    async run() {
      const { skipped, accepted, rejected } = await post("send", { account, stream, ask: ask.id, value: value.value });
      if (skipped > 0) throw new Error("the ask has an answer already, so this one was ignored");
      if (rejected) throw new Error(`the worker has rejected this answer, so the ask is open again: ${rejected}`);
      return accepted ? "The job has the answer." : "The answer is stored, and no worker has checked it yet. If the worker rejects it, the ask opens again.";
    },
  });
}

/**
 * The question of an ask, and the button that answers it.
 * @param {Target} queue
 * @param {Ask} ask
 * @param {(action: Promise<unknown>) => unknown} after
 */
export const askBody = (queue, ask, after) => [
  ask.question && dump(ask.question),
  rejection(ask),
  h("div", { class: "buttons" }, actionButton("Answer", () => after(answer(queue, ask)), { "aria-label": `Answer ${ask.name} of job ${ask.seq}` })),
];

/**
 * @param {QueueDetail} queue
 * @param {Record<string, string>} query
 * @param {AbortSignal} signal
 */
export function askPanel(queue, { tenant = "" }, signal) {
  const element = h("div", { class: "workers" }, empty("Loading…"));
  let from = "";
  /** @param {string} start */
  const go = (start) => () => {
    from = start;
    void refresh();
  };
  /** @param {Ask} ask */
  const item = (ask) => h("li", { "data-key": ask.id },
    h("div", { class: "inline" }, h("strong", {}, name(ask.name)),
      jobLink(queue, ask.seq, h("span", {}, name(taskOf(queue, ask.subject ?? "")), " ", ask.job_id && name(ask.job_id), ask.job_id && " ", `#${ask.seq}`)),
      ask.tenant && badge(ask.tenant)),
    h("p", { class: "facts" }, h("span", {}, "Asked ", moment(ask.asked)), ask.deadline && h("span", {}, "Closes ", moment(ask.deadline))),
    ...askBody(queue, ask, (action) => action.then(refresh)));
  /** @param {AskPage} page */
  const show = ({ asks, next }) => patch(element,
    asks.length === 0
      ? empty("No ask is open", "A workflow's ask appears here until it is answered or closed.")
      : h("ol", { class: "messages", "aria-label": "Asks" }, ...asks.map(item)),
    (from || next) && h("div", { class: "pager" }, button("First", Boolean(from) && go("")), button("Next", Boolean(next) && go(next ?? ""))));
  /** @type {() => Promise<void>} */
  const refresh = poll(signal, () => get("asks", { account: queue.account, stream: queue.stream, tenant, from }), show, (error) => patch(element, notice("bad", sentence(error))));
  return { element, update() {} };
}
