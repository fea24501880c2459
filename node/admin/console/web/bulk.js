// Runs or cancels all jobs of a search. It counts them first, and then changes exactly those.

import { get, post, retrying } from "./api.js";
import { cancelOptions, childrenLeft } from "./cancel.js";
import { confirm } from "./dialog.js";
import { h } from "./dom.js";
import { integer, plural, sentence } from "./format.js";
import { name } from "./widgets.js";

/** @import { MatchList, Target } from "./types.js" */

/** The most jobs in one request. */
const chunk = 1000;

const conditions = { text: "the text", filter: "the subject", tenant: "the tenant", key: "the key" };

/**
 * @param {"run" | "cancel"} action
 * @param {Target} queue
 * @param {Record<string, string>} query
 */
export function changeAll(action, queue, query) {
  const cancels = action === "cancel";
  const noun = query.state ? `${query.state} job` : "job";
  const verb = cancels ? "Cancel" : "Run";
  /** @type {string[]} */
  let seqs = [];
  const options = cancels ? cancelOptions(queue) : undefined;
  return confirm({
    title: `${verb} all matching ${noun}s?`,
    body: [
      h("p", {}, "In ", h("strong", {}, name(queue.stream)), ...Object.entries(conditions).flatMap(([field, label]) =>
        query[field] ? [`, with ${label} `, h("strong", {}, name(query[field]))] : []), "."),
      h("p", {}, cancels ? `They are permanently removed${query.state ? "" : ", even if they are running"}.`
        : "They are due at once. Keys, pauses and limits still apply.",
      !cancels && query.state === "delayed" && " This also ends sleeps, and times out waits for signals."),
      ...(options?.elements ?? []),
      h("p", { class: "muted" }, "Later jobs are not affected. Closing this dialog stops the action."),
    ],
    verb,
    destructive: cancels,
    async prepare(report, closed) {
      /** @type {MatchList | undefined} */
      let page;
      do {
        report(`Counting: ${integer(seqs.length)} so far…`);
        const rest = { from: page?.next ?? "", to: page?.to ?? "" };
        page = await retrying(() => get("matches", { ...queue, ...query, ...rest }), () => !closed.aborted);
        seqs = seqs.concat(page.seqs);
      } while (page.next && !closed.aborted);
      if (seqs.length === 0) throw new Error("no jobs match any more");
      await options?.count(seqs);
      if (cancels) seqs.reverse(); // so that no selected job is released by the end of an earlier one
      return `${verb} ${plural(seqs.length, noun)}`;
    },
    run: changer(action, () => ({ ...queue, state: query.state, children: options?.children() }), () => seqs),
  });
}

/**
 * Returns the work of the dialog. After an error, its next call continues with the same request.
 * @param {"run" | "cancel"} action
 * @param {() => import("./types.js").Action} target
 * @param {() => string[]} counted
 * @returns {import("./dialog.js").Work}
 */
function changer(action, target, counted) {
  let [handled, changed, skipped, why, unanswered, left] = [0, 0, 0, "", 0, 0];
  /** @type {Set<string>} */
  const warnings = new Set();
  return async (report, closed) => {
    const all = counted();
    while (handled < all.length && !closed.aborted) {
      report(`${integer(handled)} of ${integer(all.length)}…`, handled / all.length);
      const seqs = all.slice(handled, handled + chunk);
      const send = () => {
        unanswered++;
        return post("matches", { ...target(), action, seqs });
      };
      const done = await retrying(send, () => !closed.aborted).catch((error) => {
        throw new Error(`${integer(handled)} of ${integer(all.length)} were handled, then: ${error.message}`);
      });
      unanswered--;
      handled += seqs.length;
      changed += done.changed;
      skipped += done.skipped;
      left += done.unfinished_children ?? 0;
      for (const { text } of done.warnings ?? []) warnings.add(sentence(text));
      why ||= done.why ?? "";
    }
    const others = handled - changed - skipped;
    return [
      action === "cancel" ? `Cancelled ${plural(changed, "job")}.` : `Made ${plural(changed, "job")} due.`,
      others > 0 && `${integer(others)} more had changed already${unanswered > 0 ? ", probably by a request whose reply was lost" : ""}.`,
      skipped > 0 && `Skipped ${integer(skipped)}: ${why}.`,
      childrenLeft({ unfinished_children: left }).trim(),
      ...warnings,
      handled < all.length && `Stopped before the other ${integer(all.length - handled)}.`,
    ].filter(Boolean).join(" ");
  };
}
