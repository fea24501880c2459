// Runs, cancels or purges many jobs. It counts them first, and then changes exactly those that still match. A cancel or a
// purge is one removal, which can be undone.

import { nameField, strong } from "./actions.js";
import { get, NoReply, post, retrying, Unavailable } from "./api.js";
import { cancelOptions, childrenLeft } from "./cancel.js";
import { jobLinks } from "./describe.js";
import { confirm, resultView } from "./dialog.js";
import { h, patch } from "./dom.js";
import { integer, plural } from "./format.js";
import { jobsAndSchedules, removalOptions, undoHint } from "./removals.js";

/** @import { Result, Work } from "./dialog.js" */
/** @import { Action, MatchGroup, MatchList, Removal, Target } from "./types.js" */
/** @typedef {Record<string, string>} Query */
/** @typedef {{ summary: string, unmatched: string[], removal?: Removal }} Changed */

/** The most jobs in one request. */
const chunk = 1000;

const conditions = { text: "the text", filter: "the subject", tenant: "the tenant", key: "the key", label: "the label" };

const undoLimit = "Unless it is permanent, you can undo this for the jobs whose failure tasks have not started.";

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
 * @param {HTMLFieldSetElement} [choices] is disabled once a request may have had an effect
 * @param {() => string | undefined} [searchedTo] makes a second pass cancel the jobs that have got the label since the search
 * @returns {Work<Changed>}
 */
function changer(request, counted, choices, searchedTo) {
  let [handled, changed, skipped, why, unanswered, left, spared] = [0, 0, 0, "", 0, 0, 0];
  const token = crypto.getRandomValues(new Uint32Array(4)).join("-");
  /** @type {Removal | undefined} */
  let removal;
  /** @type {string[]} */
  const unmatched = [];
  /** @type {string[]} */
  let stopping = [];
  return async (report, closed) => {
    const { action, removal: options } = request();
    const removes = action !== "run";
    const all = removes ? counted().toReversed() : counted(); // so that no selected job is released by the end of an earlier one
    while (handled < all.length && !closed.aborted) {
      report(`${integer(handled)} of ${integer(all.length)}…`, handled / all.length);
      const seqs = all.slice(handled, handled + chunk);
      const send = () => {
        unanswered++;
        const page = { token, total: all.length, more: handled + seqs.length < all.length };
        return post("matches", { ...request(), seqs, removal: removes ? { ...options, ...page } : undefined });
      };
      if (choices) choices.disabled = true;
      const done = await retrying(send, () => !closed.aborted).catch((error) => {
        // The user may correct a removal that the server has rejected, such as one that is too large to keep.
        const rejected = handled === 0 && unanswered === 1 && !(error instanceof NoReply || error instanceof Unavailable);
        if (rejected) unanswered = 0;
        if (choices) choices.disabled = !rejected;
        throw rejected ? error : new Error(`${integer(handled)} of ${integer(all.length)} were handled, then: ${error.message}`);
      });
      unanswered--;
      handled += seqs.length;
      changed += done.changed;
      skipped += done.skipped;
      left += done.unfinished_children ?? 0;
      spared += done.failure_jobs ?? 0;
      removal = done.removal;
      unmatched.push(...(done.unmatched ?? []));
      stopping.push(...(done.stopping ?? []));
      why ||= done.why ?? "";
    }
    let later = 0;
    if (searchedTo && !closed.aborted) {
      report("Waiting for the running jobs to stop…", 1);
      const secondPass = { ...request(), seqs: stopping.slice(0, chunk), after: searchedTo(), removal: { ...options, token } };
      const done = await retrying(() => post("matches", secondPass), () => !closed.aborted);
      [later, stopping, removal] = [done.changed, done.stopping ?? [], done.removal];
    }
    // A job that has left its state needs no run any more, but it has escaped a cancel.
    const others = handled - changed - skipped - spared - (removes ? unmatched.length : 0);
    const lost = unanswered > 0 ? ", probably by a request whose reply was lost" : "";
    const schedules = Math.min(removal?.schedules ?? 0, changed);
    const summary = [
      removes ? `${action === "purge" ? "Purged" : "Cancelled"} ${jobsAndSchedules(changed - schedules, schedules)}.` : `Made ${plural(changed, "job")} due.`,
      later > 0 && `Also cancelled ${plural(later, "job")} that got the label meanwhile.`,
      searchedTo && stopping.length > 0 && `Workers still run ${plural(stopping.length, "cancelled job")}.`,
      others > 0 && `${integer(others)} more had ${removes ? "ended" : "changed"} already${lost}.`,
      skipped > 0 && `Skipped ${integer(skipped)}: ${why}.`,
      spared > 0 && `Left ${plural(spared, "failure job")}, which only the option Everything removes.`,
      childrenLeft({ unfinished_children: left }).trim(),
      handled < all.length && `Stopped before the other ${integer(all.length - handled)}.`,
    ].filter(Boolean).join(" ");
    return { summary, unmatched: removes ? unmatched.toReversed() : [], removal };
  };
}

/** @type {(queue: Target, changed: Changed) => Result} */
const describe = (queue, { summary, unmatched, removal }) => ({
  summary: [summary, unmatched.length > 0 && ` Left alive, because they no longer match: ${integer(unmatched.length)}.`, ...undoHint(queue, removal)],
  details: unmatched.length === 0 ? [] : [[removal?.action === "purge" ? "Not purged: " : "Not cancelled: ", ...jobLinks(queue, unmatched), "."]],
});

/**
 * Returns a function that finds the schedules of a search once.
 * @param {Target} queue
 * @param {Query} query
 */
function scheduleFinder(queue, query) {
  /** @type {string[] | undefined} */
  let found;
  /** @type {Work<string[]>} */
  const find = async (report, closed) => (found ??= sequencesOf((await search(queue, { ...query, state: "schedule" }, "", report, closed)).groups));
  return find;
}

/** @type {(...lists: string[][]) => string[]} */
const merge = (...lists) => sequencesOf(lists.map((seqs) => ({ state: "", seqs })));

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
      h("p", {}, "Repeat the cancel for exactly these jobs? They end even if they are running."),
    ],
    verb: `Repeat for ${plural(alive.length, "job")}`,
    destructive: true,
    run: async (report, closed) => describe(queue, await change(report, closed)),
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
  const [scope, findSchedules] = [removalOptions(), scheduleFinder(queue, query)];
  const choices = h("fieldset", { "aria-label": "Jobs and options" }, field.element, cancels && scope.everything, cancels && scope.permanent);
  /** @type {string[]} */
  let schedules = [];
  const labels = query.label ? Object.fromEntries([query.label.split(/=(.*)/s, 2)]) : undefined;
  // These two lists are views, which a selection cannot name.
  const hasOtherConditions = query.text || query.state === "retrying" || query.state === "failing";
  const selection = hasOtherConditions ? undefined : { state: query.state, filter: query.filter, tenant: query.tenant, key: query.key, labels };
  const request = () => ({
    ...queue, action, state: query.state, text: query.text, in: field.chosen(), children: options?.children(), removal: { ...scope.chosen(), selection },
  });
  const counted = () => merge(field.select(found?.groups ?? []), schedules);
  const hasSecondPass = cancels && !query.state && Boolean(selection?.labels);
  const change = changer(request, counted, choices, hasSecondPass ? () => found?.to : undefined);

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
      h("p", {}, "In ", strong(queue.stream), ...Object.entries(conditions).flatMap(([key, label]) =>
        query[key] ? [`, with ${label} `, strong(query[key])] : []), query.label && !query.tenant && ", ", query.label && !query.tenant && strong("in all tenants"), "."),
      choices,
      h("p", {}, cancels ? `They end as cancelled${query.state ? "" : ", even if they are running"}, and their IDs stay taken. ${undoLimit}`
        : "They are due at once. Keys, pauses and limits still apply.",
      !cancels && query.state === "delayed" && " This also ends sleeps. It skips the jobs that wait only for a signal, a message or an answer with a deadline."),
      ...(options?.elements ?? []),
      h("p", { class: "muted" }, hasSecondPass ? "Jobs that get the label meanwhile are cancelled too." : "Later jobs are not affected.",
        " Closing this dialog stops the action."),
    ],
    verb,
    destructive: cancels,
    watched: choices,
    async prepare(report, closed) {
      if (!found) {
        const all = await search(queue, query, "", report, closed);
        if (all.groups.length === 0) throw new Error("no jobs match any more");
        found = all;
        field.show(all.groups);
      }
      const withSchedules = !query.state && !query.text ? await findSchedules(report, closed) : [];
      schedules = scope.chosen().everything ? withSchedules : [];
      const seqs = counted();
      if (seqs.length === 0) return "";
      await options?.count(seqs, closed);
      return `${verb} ${jobsAndSchedules(seqs.length - schedules.length, schedules.length, noun)}`;
    },
    async run(report, closed) {
      const changed = await change(report, closed);
      const alive = await findAlive(changed.unmatched, report, closed);
      if (alive.length === 0 || closed.aborted) return describe(queue, changed);
      const offered = new Set(alive);
      const unmatched = changed.unmatched.filter((seq) => !offered.has(seq));
      nextQuestion = () => cancelRest(queue, request(), alive, describe(queue, { ...changed, unmatched }));
      return undefined;
    },
  });
  await nextQuestion?.();
}

/**
 * Cancels the jobs that the user has ticked, which may be failure jobs.
 * @param {Target} queue
 * @param {string[]} seqs
 */
export function cancelSelected(queue, seqs) {
  const [verb, options, scope] = ["Cancel jobs", cancelOptions(queue), removalOptions()];
  const choices = h("fieldset", { "aria-label": "Options" }, scope.permanent);
  const request = () => ({ ...queue, action: "cancel", children: options.children(), removal: { ...scope.chosen(), everything: true } });
  const change = changer(request, () => merge(seqs), choices);
  return confirm({
    title: `Cancel ${plural(seqs.length, "job")}?`,
    body: [h("p", {}, `They end as cancelled, even if they are running, and their IDs stay taken. ${undoLimit}`), ...options.elements, choices],
    verb,
    destructive: true,
    prepare: (_, closed) => options.count(seqs, closed).then(() => verb),
    run: async (report, closed) => describe(queue, await change(report, closed)),
  });
}

/**
 * Purges all jobs of a queue that the dialog has counted. With both options, it resets the queue in one step instead.
 * @param {Target} queue
 */
export function purgeJobs(queue) {
  const [scope, effects, findSchedules] = [removalOptions(), cancelOptions(queue, true), scheduleFinder(queue, {})];
  const [choices, summary] = [h("fieldset", { "aria-label": "Options" }, scope.everything, scope.permanent), h("p")];
  const resets = () => scope.chosen().everything && scope.chosen().permanent;
  /** @type {MatchList | undefined} */
  let found;
  /** @type {string[]} */
  let seqs = [];
  const request = () => ({ ...queue, action: "purge", children: true, removal: { ...scope.chosen(), selection: {}, skip_failure_tasks: true } });
  const change = changer(request, () => seqs, choices);
  return confirm({
    title: `Purge ${queue.stream}?`,
    body: [
      h("p", {}, "A purge discards the jobs with their descendants, even if they are running, and frees their IDs. It starts no failure task."),
      summary, ...effects.elements, choices, nameField(queue.stream),
    ],
    verb: "Purge",
    destructive: true,
    watched: choices,
    async prepare(report, closed) {
      patch(summary, resets() && "This resets the queue. It also removes the jobs that arrive before you confirm, and forgets the batches and the " +
        "earlier removals. Nothing can be undone.");
      if (resets()) return "Purge everything";
      found ??= await search(queue, {}, "", report, closed);
      const [jobs, all] = [sequencesOf(found.groups), await findSchedules(report, closed)];
      if (resets()) return ""; // a later call has replaced this one
      const schedules = scope.chosen().everything ? all : [];
      seqs = merge(jobs, schedules);
      patch(summary, `Found: ${byState(found.groups) || "no jobs"}. Later jobs are not affected.`, all.length > schedules.length && ` This leaves ${plural(all.length, "schedule")}.`,
        scope.chosen().permanent ? " It cannot be undone." : " Unless it is permanent, you can undo it afterwards.");
      if (seqs.length === 0) return "";
      await effects.count(seqs, closed);
      return `Purge ${jobsAndSchedules(jobs.length, schedules.length)}`;
    },
    async run(report, closed) {
      if (!resets()) return describe(queue, await change(report, closed));
      await post("reset", queue);
      return "Purged all jobs and schedules. This cannot be undone, because it was permanent.";
    },
  });
}
