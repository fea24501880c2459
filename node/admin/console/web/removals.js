// A queue's removals, which are its purges and bulk cancels: their options, the tab that lists them, and their undo.

import { strong } from "./actions.js";
import { get, post, retrying } from "./api.js";
import { confirm } from "./dialog.js";
import { h, patch } from "./dom.js";
import { capital, integer, plural, sentence } from "./format.js";
import { poll } from "./poll.js";
import { actionButton, address, badge, empty, moment, name, notice } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { Removal, RemovalList, Target } from "./types.js" */

/** Milliseconds between two checks whether an undo has finished. */
const undoPoll = 200;

/** @type {(jobs: number, schedules?: number, noun?: string) => string} */
export const jobsAndSchedules = (jobs, schedules = 0, noun = "job") =>
  [(jobs > 0 || schedules === 0) && plural(jobs, noun), schedules > 0 && plural(schedules, "schedule")].filter(Boolean).join(" and ");

/** The options of a removal. Both are off until the user chooses them. */
export function removalOptions() {
  const [everything, permanent] = [h("input", { type: "checkbox" }), h("input", { type: "checkbox" })];
  return {
    everything: h("label", { class: "check" }, everything, "Everything: also schedules and failure jobs"),
    permanent: h("label", { class: "check" }, permanent, "Permanent: keep nothing for an undo"),
    chosen: () => ({ everything: everything.checked, permanent: permanent.checked }),
  };
}

/**
 * The sentence that follows a removal.
 * @param {Target} queue
 * @param {Removal} [removal]
 * @returns {Child[]}
 */
export function undoHint(queue, removal) {
  if (!removal?.removed) return [];
  if (removal.permanent) return [` This cannot be undone, because ${removal.permanent}.`];
  if (!removal.expires || removal.kept === 0) return [];
  return [" You can undo ", removalLink(queue, removal.number), ` until ${new Date(removal.expires).toLocaleString()}.`];
}

/** @type {(queue: Target, number: string | number) => HTMLElement} */
export const removalLink = (queue, number) => h("a", { href: address("queue", queue, { tab: "removals" }) }, `removal ${number}`);

/** @param {Removal} removal */
const contents = ({ removed, schedules = 0 }) => jobsAndSchedules(removed - schedules, schedules);

/** @param {Removal} removal */
const omissions = ({ omitted = [] }) => omitted.map(({ count, why }) => `Omitted ${integer(count)}: ${why}.`);

/**
 * @param {Target} queue
 * @param {Removal} removal
 */
function undo({ account, stream }, removal) {
  const request = { account, stream, number: removal.number };
  return confirm({
    title: `Undo removal ${removal.number}?`,
    body: [
      h("p", {}, `Up to ${integer(removal.kept)} of its ${contents(removal)} return to `, strong(stream),
        ", with their IDs, saved steps and remaining delays. No job of the queue starts until the undo has finished."),
      h("p", {}, "A job is omitted if it must not run any more, for example because it has finished or its failure task has started."),
    ],
    verb: "Undo",
    async run(report, closed) {
      let { removal: current } = await retrying(() => post("undo", request), () => !closed.aborted);
      while (current?.undoing && !closed.aborted) {
        report(`Resumed ${integer(current.resumed ?? 0)} so far…`, (current.resumed ?? 0) / current.removed);
        await new Promise((resolve) => setTimeout(resolve, undoPoll));
        current = (await retrying(() => get("removals", request), () => !closed.aborted)).removals.at(0);
      }
      if (!current) throw new Error("the queue no longer keeps this removal");
      if (current.undoing) return "The undo continues. The tab Removals shows its result.";
      if (current.error) throw new Error(`${plural(current.kept, "job")} could not return: ${current.error}; make space, and undo again`);
      if (current.permanent) throw new Error(`this removal cannot be undone, because ${current.permanent}`);
      return { summary: [`Resumed ${integer(current.resumed ?? 0)} of ${contents(current)}.`], details: omissions(current).map((text) => [text]) };
    },
  });
}

/** @param {Removal} removal */
function standing({ undoing, undone, permanent, kept }) {
  if (undoing) return badge("being undone", "active");
  if (permanent) return badge("permanent", "bad");
  return undone && (kept === 0 ? badge("undone", "good") : badge("partly undone", "warn"));
}

/**
 * @param {Target} queue
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} refreshQueue
 */
export function removalPanel({ account, stream }, signal, refreshQueue) {
  const queue = { account, stream };
  const element = h("div", { class: "workers" }, empty("Loading…"));
  /** @param {Removal} r */
  const item = (r) => h("li", { "data-key": r.number },
    h("div", { class: "line" },
      h("div", { class: "inline" }, h("strong", {}, `Removal ${r.number}`), `${capital(r.action)} of ${contents(r)}`, standing(r)),
      h("div", { class: "buttons" }, r.kept > 0 && !r.undoing &&
        actionButton("Undo", () => undo(queue, r).then(() => Promise.all([refresh(), refreshQueue()])), { "aria-label": `Undo removal ${r.number}` }))),
    h("p", { class: "facts" }, moment(r.time),
      ...Object.entries(r.selection ?? {}).map(([field, value]) =>
        h("span", {}, `${capital(field)} `, h("span", { class: "value" }, name(String(value))))),
      r.hashed && h("span", {}, "By ", h("span", { class: "value" }, r.hashed.join(" and "))),
      r.kept > 0 && r.expires && h("span", {}, `Keeps ${integer(r.kept)}, and expires `, moment(r.expires)),
      r.undone && h("span", {}, `Resumed ${integer(r.resumed ?? 0)}`)),
    r.permanent && h("p", {}, `It cannot be undone, because ${r.permanent}.`),
    r.error && h("p", { class: "failure" }, "The undo has stopped: ", name(r.error)),
    ...omissions(r).map((text) => h("p", { class: "muted" }, text)));
  /** @param {RemovalList} list */
  const show = ({ removals, older }) => patch(element,
    removals.length === 0
      ? empty("Nothing to undo", "A purge or a cancel of several jobs appears here for as long as the queue keeps those jobs.")
      : h("ol", { class: "messages", "aria-label": "Removals" }, ...removals.map(item)),
    older > 0 && h("p", { class: "legend" }, `Not shown: ${plural(older, "older removal")}, which "holdfast queue undo" lists.`));
  /** @type {() => Promise<void>} */
  const refresh = poll(signal, () => get("removals", queue), show, (error) => patch(element, notice("bad", sentence(error))));
  return { element, update() {} };
}
