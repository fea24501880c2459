// A workflow's timeline: its steps, tries, waits and descendants, as rows on one time axis.

import { timeAxis } from "./axis.js";
import { batchLink, dump, errorText, extent, failure, jobLink, linkJobs, namedJobLink, situation, snippet, stateBadge, stateTone } from "./describe.js";
import { h } from "./dom.js";
import { capital, elapsed, integer, plural } from "./format.js";
import { eventButton } from "./journal.js";
import { hasBranch, maxChildren } from "./tree.js";
import { button, name } from "./widgets.js";

/** @import { Bar } from "./axis.js" */
/** @import { Child } from "./dom.js" */
/** @import { Branch, Group, jobTree } from "./tree.js" */
/** @import { Job, JournalEvent, Preview, QueueDetail } from "./types.js" */
/** @import { Tone } from "./widgets.js" */

/**
 * @typedef {object} Row
 * @property {string} key
 * @property {number} depth
 * @property {Child[]} label
 * @property {Bar[]} bars
 * @property {{ key: string, name: string }} [fold] what its arrow unfolds
 * @property {Child} [action]
 * @property {Child[]} [notes] lines below the label
 */

/**
 * What all rows need. now is the server's time, and redraw follows a change of what is unfolded.
 * @typedef {{ queue: QueueDetail, tree: ReturnType<typeof jobTree>, now: number, refresh: () => unknown, redraw: () => unknown }} Context
 */

/** @type {Record<string, { tone: Tone, busy?: boolean, title: string }>} */
const spanStyles = {
  done: { tone: "good", busy: true, title: "Done" },
  retrying: { tone: "warn", busy: true, title: "A try failed" },
  failed: { tone: "bad", busy: true, title: "Failed for good" },
  backoff: { tone: "warn", title: "Waited for the next try" },
  waiting: { tone: "active", title: "Waited" },
  overdue: { tone: "plain", title: "Waited for a worker after its deadline" },
  note: { tone: "plain", busy: true, title: "Noted" },
};

const kindLabels = new Map([["any", "Wait"], ["map", "Children"]]);

/** @type {(...content: Child[]) => HTMLElement} */
const muted = (...content) => h("span", { class: "muted" }, ...content);

/**
 * A job's time in the queue, with its last run.
 * @param {Job} job
 * @param {number} now
 * @returns {Bar[]}
 */
function jobBars(job, now) {
  const to = job.ended ? Date.parse(job.ended) : now;
  const tone = stateTone(job);
  const run = job.state === "running" ? "Running" : `Its last run, which ended as ${job.by_hand === "skipped" ? "dead" : job.state}`;
  return [
    { from: Math.min(Date.parse(job.published), to), to, tone, title: "In the queue" },
    ...(job.started || job.ended ? [{ from: job.started ? Math.min(Date.parse(job.started), to) : to, to, tone, busy: true, title: run }] : []),
  ];
}

/**
 * The journal's events, and the open waits that began on an earlier page or before a redrive.
 * @param {Job} job
 * @returns {JournalEvent[]}
 */
function eventsOf({ timeline, waits = [], published }) {
  if (!timeline) return [];
  const { events, last, entries } = timeline;
  const time = events.at(-1)?.time ?? published;
  const unlisted = last < entries ? [] : waits.filter((wait) => !events.some((event) => event.name === wait.name && event.spans.at(-1)?.to === undefined));
  return [
    ...events.toSorted((a, b) => a.spans[0].from - b.spans[0].from),
    ...unlisted.map(({ name: label, batch, retry }) => ({
      time, kind: batch ? "map" : retry ? "step" : "any", name: label, batch, state: retry ? "retrying" : "waiting", status: "still waits",
      spans: [{ state: retry ? "backoff" : "waiting", from: Date.parse(time) }],
    })),
  ];
}

/**
 * @param {Context} context
 * @param {JournalEvent} event
 * @param {boolean} current whether it is the latest outcome of its call
 */
function eventError({ queue }, { kind, state, error, child }, current) {
  const text = kind === "map" && child ? h("span", {}, ...linkJobs(queue, error ?? `job ${child} failed`)) : error && name(error);
  if (!text) return undefined;
  const earlier = !current || (kind === "step" && state === "done");
  return earlier ? h("p", { class: "muted clamp" }, h("span", {}, "Earlier error: ", text)) : h("p", { class: "clamp" }, h("span", { class: "failure" }, text));
}

/** @param {JournalEvent} event */
function eventDetails({ time, status, took_ms: took, value, error, kind }) {
  return [
    h("p", { class: "muted" }, name(capital(status || "saved")), took !== undefined && ` · took ${elapsed(took / 1000)}`, ` · ${new Date(time).toLocaleString()}`),
    error && kind !== "map" && h("pre", { tabindex: "0" }, error),
    value && dump(value),
    value && value.shown < value.size && h("p", { class: "muted" }, extent(value)),
  ];
}

/**
 * @param {Context} context
 * @param {Branch} branch
 * @param {number} depth
 * @returns {Row[]}
 */
function branchRows(context, { job, groups }, depth) {
  const { queue, tree, now, refresh } = context;
  const events = eventsOf(job);
  const page = job.timeline;
  const pageEnd = Math.max(0, ...events.map(({ time }) => Date.parse(time)));
  const end = page && page.last < page.entries ? pageEnd : Math.max(job.ended ? Date.parse(job.ended) : now, pageEnd);
  const rows = events.flatMap((event, i) => {
    const { kind, name: label = "", status, value, batch } = event;
    const later = events.slice(i + 1);
    const current = !later.some((other) => other.name === label && [kind, "forget"].includes(other.kind));
    const redriven = event.state === "failed" && later.some((other) => other.kind === "redrive");
    const lists = batch !== undefined && !later.some((other) => other.batch === batch);
    const group = lists ? groups.get(batch) : undefined;
    const key = `${job.seq} ${kind} ${label} ${event.spans[0].from}`;
    const wait = current && event.state === "waiting" ? job.waits?.find((open) => open.name === label) : undefined;
    const plain = status === "done" && value ? snippet(value) : capital(status || "saved");
    /** @type {Row} */
    const row = {
      key, depth, fold: { key: lists ? `batch ${batch}` : key, name: label || kind },
      label: [h("span", { class: "call" }, muted(name(kindLabels.get(kind) ?? capital(kind))), " ", h("strong", {}, name(label))),
        h("span", { class: "outcome" }, group?.batch ? counts(group.batch) : name(wait ? `Waits for ${wait.text}` : plain))],
      bars: event.spans.map(({ state, from, to = end }) => ({ ...spanStyles[state], from, to })),
      action: current && eventButton(queue, job, event, refresh),
      notes: [!group?.jobs.some((m) => m.seq === event.child) && eventError(context, event, current && !redriven),
        ...(!lists && tree.isUnfolded(key) ? eventDetails(event) : [])],
    };
    return [row, ...(batch && group ? groupRows(context, job, [batch, group], depth + 1) : [])];
  });
  const unnamed = (job.steps ?? []).filter((batch) => !events.some((event) => event.batch === batch) && !page).flatMap((batch) => {
    const group = groups.get(batch);
    const label = [h("span", { class: "call" }, muted("Children")), h("span", { class: "outcome" }, group?.batch && counts(group.batch))];
    return [{ key: batch, depth, label, bars: [], fold: { key: `batch ${batch}`, name: "children" } },
      ...(group ? groupRows(context, job, [batch, group], depth + 1) : [])];
  });
  const earlier = depth > 1 && page && page.first > 1 && jobLink(queue, job.seq, `${plural(page.first - 1, "earlier event")} on its own page`);
  return [...(earlier ? [{ key: `${job.seq} earlier`, depth, label: [earlier], bars: [] }] : []), ...rows, ...unnamed];
}

/** @param {import("./types.js").Batch} batch */
const counts = ({ done, failed, pending }) =>
  h("span", {}, `${integer(done)} of ${integer(done + failed + pending)} done`, failed > 0 && h("span", { class: "failure" }, `, ${integer(failed)} failed`));

/**
 * @param {Context} context
 * @param {Job} parent
 * @param {[string, Group]} named
 * @param {number} depth
 * @returns {Row[]}
 */
function groupRows(context, parent, [batchName, { batch, jobs, more, branches, problem }], depth) {
  const { queue, tree, refresh } = context;
  const total = batch ? batch.done + batch.failed + batch.pending : 0;
  const rest = total - jobs.length;
  const showMore = () => (tree.showMore(batchName), refresh());
  const label = !batch ? [muted(name(problem ?? "The queue has forgotten these children"))]
    : more ? [jobs.length < maxChildren && button("Show more", showMore, { class: "link" }), batchLink(queue, batchName, parent.tenant, `List all ${integer(total)}`)]
      : rest > 0 && [muted(`${integer(rest)} without a record in the history`)];
  return [
    ...jobs.flatMap((m) => jobRows(context, m, branches.get(m.seq), depth)),
    ...(label ? [{ key: `${batchName} rest`, depth, label, bars: [] }] : []),
  ];
}

/**
 * @param {Context} context
 * @param {Preview} m
 * @param {Branch | undefined} branch
 * @param {number} depth
 * @returns {Row[]}
 */
function jobRows(context, m, branch, depth) {
  const { queue, now } = context;
  const { job } = m;
  if (!job) return [];
  const error = job.failing && job.errors?.at(-1);
  return [{
    key: `job ${job.seq}`, depth, bars: jobBars(job, now), fold: hasBranch(job) ? { key: `job ${job.seq}`, name: `job ${job.seq}` } : undefined,
    label: [h("span", { class: "call" }, job.failure_of && muted("Failure task "), namedJobLink(queue, m)), stateBadge(job),
      h("span", { class: "outcome" }, ...(job.ended ? [] : situation(queue, job)))],
    // The rows of an unfolded job have the error where it arose.
    notes: [error && !branch?.job.timeline?.events.some(({ state }) => state === "failed") && h("p", { class: "clamp" }, failure(error.reason, errorText(queue, job, m.error)))],
  }, ...(branch ? branchRows(context, branch, depth + 1) : [])];
}

/**
 * @param {Context} context
 * @param {ReturnType<typeof timeAxis>} axis
 * @param {Row} row
 */
function drawRow({ tree, redraw }, axis, { key, depth, label, bars, fold, action, notes = [] }) {
  const open = fold !== undefined && tree.isUnfolded(fold.key);
  const onclick = fold && (() => (tree.toggle(fold.key), redraw()));
  const arrow = fold ? h("button", { type: "button", class: "fold", "aria-expanded": String(open), "aria-label": `Unfold ${fold.name}`, onclick })
    : h("span", { class: "fold" });
  const guides = () => Array.from({ length: depth - 1 }, () => h("span", { class: "guide" }));
  const length = Math.max(...bars.map(({ to }) => to)) - Math.min(...bars.map(({ from }) => from));
  return h("li", { "data-key": key },
    h("div", { class: "label" }, ...guides(), arrow, ...label),
    axis.track(bars),
    h("span", { class: "length" }, length > 0 && elapsed(length / 1000)),
    h("div", { class: "action" }, action),
    notes.some(Boolean) && h("div", { class: "notes" }, ...guides(), h("span", { class: "fold" }), h("div", {}, ...notes)));
}

/**
 * @param {Context} context
 * @param {Branch} root
 * @param {Preview} [failureJob]
 */
export function waterfall(context, root, failureJob) {
  const { job } = root;
  const rows = branchRows(context, root, 1);
  const page = job.timeline;
  if (!page || page.last >= page.entries) {
    const [, run] = jobBars(job, context.now);
    const title = h("span", { class: "call" }, h("strong", {}, capital(job.state)));
    const worker = h("span", { class: "outcome" }, job.worker && "on ", job.worker && name(job.worker));
    if (run) rows.push({ key: "end", depth: 1, label: [title, worker], bars: [job.ended ? { ...run, from: run.to, title: capital(job.state) } : run] });
    if (failureJob) rows.push(...jobRows(context, failureJob, undefined, 1).map((row) => ({ ...row, fold: undefined })));
  }
  if (!page || page.first <= 1) {
    const published = Date.parse(job.published);
    // A redrive publishes the job again, after its earlier steps.
    const bars = [{ ...spanStyles.note, from: published, to: published, title: "Published" }];
    if (rows.every((row) => row.bars.every(({ from }) => from >= published - 1000)) && !job.redriven_from) {
      rows.unshift({ key: "start", depth: 1, label: [h("span", { class: "call" }, h("strong", {}, "Published"))], bars });
    }
  }
  const bars = rows.flatMap((row) => row.bars);
  if (bars.length === 0) return [];
  const axis = timeAxis(bars);
  return [
    h("ol", { class: "waterfall" },
      h("li", { class: "ruler", "data-key": "ruler" }, h("div", { class: "label" }, `From ${new Date(axis.start).toLocaleString()}`), axis.ruler()),
      ...rows.map((row) => drawRow(context, axis, row))),
    h("p", { class: "legend" }, "Thick bars are work. Thin ones are waits, or a child's time in the queue.", axis.shortened && " A shaded wait is shortened, and the scale starts again after it."),
  ];
}
