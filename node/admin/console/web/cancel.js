// The part of a dialog that says what a cancel does to other jobs, and asks whether to cancel the children too.

import { get, post, retrying } from "./api.js";
import { confirm } from "./dialog.js";
import { h, patch } from "./dom.js";
import { integer, plural } from "./format.js";
import { name } from "./widgets.js";

/** @import { Job, Outcome, Target } from "./types.js" */

/** The most jobs whose children are counted. */
const maxCounted = 256;

const anyChildren = "Also cancel any unfinished children";

/** @param {number} n */
export const children = (n) => `${integer(n)} unfinished ${n === 1 ? "child" : "children"}`;

/**
 * @param {Target} queue
 * @param {boolean} [purges] a purge always includes the children, and starts no failure task
 */
export function cancelOptions({ account, stream }, purges) {
  const box = h("input", { type: "checkbox", checked: true });
  const [text, effects] = [h("span", {}, anyChildren), h("div", { class: "stack" })];
  const label = h("label", { class: "check" }, box, text);
  return {
    elements: [!purges && label, effects],
    /** The member of the request. A child that starts while the dialog is open is cancelled too. */
    children: () => box.checked,
    /**
     * @param {string[]} seqs
     * @param {AbortSignal} closed
     */
    async count(seqs, closed) {
      const partial = seqs.length > maxCounted;
      const found = await retrying(() => get("cancel-effects", { account, stream, seqs: seqs.slice(0, maxCounted).join(",") }), () => !closed.aborted);
      const owner = seqs.length === 1 && !partial ? "its" : "their";
      const tasks = found.failure_tasks;
      const selected = new Set(seqs);
      const parents = found.parents.filter((seq) => !selected.has(seq)).length;
      label.hidden = found.children === 0 && found.bound > 0 && seqs.length === 1; // there is no choice
      patch(text, found.children > 0 ? `Also cancel ${owner} ${children(found.children)}${partial ? " or more" : ""}, with all descendants` : anyChildren);
      patch(effects,
        !purges && found.bound > 0 && h("p", {}, `The workflow's option "children" cancels ${owner} ${children(found.bound)} in any case.`),
        tasks.length > 0 && h("p", {}, `The failure task${tasks.length > 1 ? "s" : ""} `,
          ...tasks.flatMap((task, i) => [i > 0 && ", ", h("strong", {}, name(task))]), purges ? " will not run" : " will run",
          !purges && found.children > 0 ? ", and may undo work while children that are not cancelled continue." : "."),
        parents > 0 && h("p", {}, `This fails a child of ${plural(parents, "other job")}, which may act on that failure for good.`),
        found.permanent && h("p", {}, h("strong", {}, "This is permanent"), `, because ${found.permanent}.`),
        partial && h("p", { class: "muted" }, `Only the first ${integer(Math.min(seqs.length, maxCounted))} jobs were checked for children and failure tasks.`));
    },
  };
}

/**
 * Cancels the children of a job that has ended.
 * @param {Target} queue
 * @param {Job} job
 */
export const cancelChildren = (queue, { seq, unfinished_children: n = 0 }) =>
  confirm({
    title: `Cancel the ${children(n)} of job ${seq}?`,
    body: [h("p", {}, "They are permanently removed, with all descendants. Their own failure tasks run.")],
    verb: "Cancel children",
    destructive: true,
    async run() {
      await post("cancel-job", { ...queue, seq, children: true });
      return "The children are being cancelled.";
    },
  });

/**
 * The sentence about the children that a cancel has left.
 * @param {Pick<Outcome, "unfinished_children">} outcome
 */
export const childrenLeft = ({ unfinished_children: n }) => (n ? ` ${children(n)} ${n === 1 ? "was" : "were"} not cancelled, and will still run.` : "");
