// Runs or cancels all jobs of a search. It counts them first, and then changes exactly those that still match.

import { get, post, retrying } from "./api.js";
import { cancelOptions, childrenLeft } from "./cancel.js";
import { jobLinks } from "./describe.js";
import { confirm, resultView } from "./dialog.js";
import { h, patch } from "./dom.js";
import { integer, plural } from "./format.js";
import { name } from "./widgets.js";

/** @import { Result, Work } from "./dialog.js" */
/** @import { Action, MatchGroup, MatchList, Target } from "./types.js" */
/** @typedef {Record<string, string>} Query */

/** The most jobs in one request. */
const chunk = 1000;

const conditions = { text: "the text", filter: "the subject", tenant: "the tenant", key: "the key" };

/** Where a job can have the text. Only the first place is chosen by default, because the other jobs may be healthy. */
const places = { current_error: "in the current error", earlier_error: "only in an earlier error", arguments: "only in the arguments" };

/** @type {(groups: MatchGroup[]) => string[]} */
const sequencesOf = (groups) => groups.flatMap(({ seqs }) => seqs).sort((a, b) => Number(BigInt(a) - BigInt(b)));

/**
 * Counts jobs by state, as in "25 retrying, 1 running".
 * @param {MatchGroup[]} groups
 */
function byState(groups) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { state, seqs } of groups) counts.set(state, (counts.get(state) ?? 0) + seqs.length);
  return [...counts].map(([state, n]) => `${integer(n)} ${state}`).join(", ");
}

/**
 * Finds all jobs of a search, up to a sequence or else up to the last one.
 * @type {(queue: Target, query: Query, to: string, ...work: Parameters<Work>) => Promise<MatchList>}
 */
async function search(queue, query, to, report, closed) {
  /** @type {MatchList} */
  let all = { groups: [], to };
  do {
    report(`Counting: ${integer(all.groups.reduce((n, { seqs }) => n + seqs.length, 0))} so far…`);
    const rest = { from: all.next ?? "", to: all.to };
    const page = await retrying(() => get("matches", { ...queue, ...query, ...rest }), () => !closed.aborted);
    all = { ...page, groups: all.groups.concat(page.groups) };
  } while (all.next && !closed.aborted);
  return all;
}

/**
 * Shows the counts, and for a search by text lets the user choose the places.
 * @param {string} [text]
 */
function placeField(text) {
  const element = h("fieldset", { "aria-label": "Matching jobs" });
  const boxes = Object.entries(places).map(([place, where], i) => ({ place, where, box: h("input", { type: "checkbox", checked: i === 0 }) }));
  const chosen = () => (text ? boxes.filter(({ box }) => box.checked).map(({ place }) => place) : undefined);
  return {
    element,
    chosen,
    /** @param {MatchGroup[]} groups */
    select: (groups) => sequencesOf(groups.filter((group) => chosen()?.includes(group.in ?? "") ?? true)),
    /** @param {MatchGroup[]} groups */
    show(groups) {
      if (!text) return patch(element, h("p", {}, `Found: ${byState(groups)}.`));
      return patch(element, ...boxes.map(({ place, where, box }) => {
        const own = groups.filter((group) => group.in === place);
        return own.length > 0 && h("label", { class: "check" }, box, `${plural(sequencesOf(own).length, "job")} with the text ${where} (${byState(own)})`);
      }));
    },
  };
}

/**
 * Returns the work of changing jobs. After an error, its next call continues with the same request.
 * @param {() => Action} request
 * @param {() => string[]} counted in ascending order
 * @returns {Work<{ summary: string, unmatched: string[] }>}
 */
function changer(request, counted) {
  let [handled, changed, skipped, why, unanswered, left] = [0, 0, 0, "", 0, 0];
  /** @type {string[]} */
  const unmatched = [];
  return async (report, closed) => {
    const cancels = request().action === "cancel";
    const all = cancels ? counted().toReversed() : counted(); // so that no selected job is released by the end of an earlier one
    while (handled < all.length && !closed.aborted) {
      report(`${integer(handled)} of ${integer(all.length)}…`, handled / all.length);
      const seqs = all.slice(handled, handled + chunk);
      const send = () => {
        unanswered++;
        return post("matches", { ...request(), seqs });
      };
      const done = await retrying(send, () => !closed.aborted).catch((error) => {
        throw new Error(`${integer(handled)} of ${integer(all.length)} were handled, then: ${error.message}`);
      });
      unanswered--;
      handled += seqs.length;
      changed += done.changed;
      skipped += done.skipped;
      left += done.unfinished_children ?? 0;
      unmatched.push(...(done.unmatched ?? []));
      why ||= done.why ?? "";
    }
    // A job that has left its state needs no run any more, but it has escaped a cancel.
    const others = handled - changed - skipped - (cancels ? unmatched.length : 0);
    const lost = unanswered > 0 ? ", probably by a request whose reply was lost" : "";
    const summary = [
      cancels ? `Cancelled ${plural(changed, "job")}.` : `Made ${plural(changed, "job")} due.`,
      others > 0 && `${integer(others)} more had ${cancels ? "ended" : "changed"} already${lost}.`,
      skipped > 0 && `Skipped ${integer(skipped)}: ${why}.`,
      childrenLeft({ unfinished_children: left }).trim(),
      handled < all.length && `Stopped before the other ${integer(all.length - handled)}.`,
    ].filter(Boolean).join(" ");
    return { summary, unmatched: cancels ? unmatched.toReversed() : [] };
  };
}

/** @type {(queue: Target, summary: string, unmatched: string[]) => Result} */
const describe = (queue, summary, unmatched) => (unmatched.length === 0 ? summary : {
  summary: [`${summary} Left alive, because they no longer match: ${integer(unmatched.length)}.`],
  details: [["Not cancelled: ", ...jobLinks(queue, unmatched), "."]],
});

/**
 * Offers to cancel the jobs that have escaped a cancel, because they were in another state at that moment.
 * @param {Target} queue
 * @param {Action} request that of the cancel
 * @param {string[]} alive
 * @param {Result} result that of the cancel
 */
function cancelRest(queue, request, alive, result) {
  const retries = request.state === "retrying";
  const change = changer(() => ({ ...request, state: retries ? "failing" : "" }), () => alive);
  return confirm({
    title: `${plural(alive.length, "job")} ${alive.length === 1 ? "is" : "are"} still alive`,
    body: [
      ...resultView(result),
      h("p", {}, retries ? "The retry was due or running at that moment for " : `The state was no longer ${request.state} for `,
        ...jobLinks(queue, alive), "."),
      h("p", {}, "Repeat the cancel for exactly these jobs? They are permanently removed, even if they are running."),
    ],
    verb: `Repeat for ${plural(alive.length, "job")}`,
    destructive: true,
    async run(report, closed) {
      const { summary, unmatched } = await change(report, closed);
      return describe(queue, summary, unmatched);
    },
  });
}

/**
 * @param {"run" | "cancel"} action
 * @param {Target} queue
 * @param {Query} query
 */
export async function changeAll(action, queue, query) {
  const cancels = action === "cancel";
  const noun = query.state ? `${query.state} job` : "job";
  const verb = cancels ? "Cancel" : "Run";
  const [field, options] = [placeField(query.text), cancels ? cancelOptions(queue) : undefined];
  /** @type {MatchList | undefined} */
  let found;
  /** @type {(() => Promise<unknown>) | undefined} */
  let nextQuestion;
  const request = () => ({ ...queue, action, state: query.state, text: query.text, in: field.chosen(), children: options?.children() });
  const counted = () => field.select(found?.groups ?? []);
  const change = changer(request, counted);

  /**
   * Returns the jobs that a cancel has missed only because of their state. The count has missed a retry that was running, too.
   * @type {(unmatched: string[], ...work: Parameters<Work>) => Promise<string[]>}
   */
  async function findAlive(unmatched, report, closed) {
    if (!cancels || !query.state || closed.aborted) return [];
    if (query.state !== "retrying") return unmatched;
    const { groups } = await search(queue, { ...query, state: "failing" }, found?.to ?? "", report, closed);
    return field.select(groups.filter(({ state }) => state !== "dead"));
  }

  await confirm({
    title: `${verb} all matching ${noun}s?`,
    body: [
      h("p", {}, "In ", h("strong", {}, name(queue.stream)), ...Object.entries(conditions).flatMap(([key, label]) =>
        query[key] ? [`, with ${label} `, h("strong", {}, name(query[key]))] : []), "."),
      field.element,
      h("p", {}, cancels ? `They are permanently removed${query.state ? "" : ", even if they are running"}.`
        : "They are due at once. Keys, pauses and limits still apply.",
      !cancels && query.state === "delayed" && " This also ends sleeps. It skips the jobs that wait only for a signal, a message or an answer with a deadline."),
      ...(options?.elements ?? []),
      h("p", { class: "muted" }, "Later jobs are not affected. Closing this dialog stops the action."),
    ],
    verb,
    destructive: cancels,
    watched: field.element,
    async prepare(report, closed) {
      if (!found) {
        const all = await search(queue, query, "", report, closed);
        if (all.groups.length === 0) throw new Error("no jobs match any more");
        found = all;
        field.show(all.groups);
      }
      const seqs = counted();
      if (seqs.length === 0) return "";
      await options?.count(seqs, closed);
      return `${verb} ${plural(seqs.length, noun)}`;
    },
    async run(report, closed) {
      field.element.disabled = true;
      const { summary, unmatched } = await change(report, closed);
      const alive = await findAlive(unmatched, report, closed);
      if (alive.length === 0 || closed.aborted) return describe(queue, summary, unmatched);
      const offered = new Set(alive);
      nextQuestion = () => cancelRest(queue, request(), alive, describe(queue, summary, unmatched.filter((seq) => !offered.has(seq))));
      return undefined;
    },
  });
  await nextQuestion?.();
}
