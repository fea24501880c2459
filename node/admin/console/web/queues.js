// The list of queues.

import { get } from "./api.js";
import { sparkline } from "./charts.js";
import { h, patch } from "./dom.js";
import { compact, duration, integer, plural, rate, sentence } from "./format.js";
import { record, withHistory } from "./history.js";
import { periodCharts } from "./periods.js";
import { poll } from "./poll.js";
import { address, badge, count, empty, name, notice, pager, setParams, table } from "./widgets.js";

/** @import { Counts, QueueList, Row, Visit } from "./types.js" */

/** Milliseconds between a key press and the search. */
const searchDelay = 200;

const orders = {
  name: "Sort by name", jobs: "Deepest first", depth: "Most stored first", ready_age: "Longest wait", age: "Oldest first",
  dead: "Most dead first", failed: "Most failures first",
};
const columns = ["Queue", "Depth", "Ready", "Blocked", "Waiting", "Delayed", "Running", "Dead", "Done (1h)", "Oldest ready", "In", "Out"];

/** @param {Row} queue */
export const isJobQueue = (queue) => queue.kind === "job queue";

/** @param {Counts} counts */
export const byState = ({ waiting, blocked, dependent, delayed, running }) =>
  ({ ready: Math.max(waiting - blocked, 0), blocked, waiting: dependent, delayed, running });

/**
 * The jobs of a paused tenant are ready, but do not count for the age of the oldest ready job.
 * @param {Row} queue
 */
export const onlyPausedAreReady = (queue) => byState(queue).ready > 0 && queue.ready_age === 0 && Boolean(queue.paused_tenants);

/**
 * Nor do the jobs that wait for a limit.
 * @param {Row} queue
 */
export const onlyLimitedAreReady = (queue) => byState(queue).ready > 0 && queue.ready_age === 0 && Boolean(queue.limited);

/**
 * How long the oldest ready job has waited. Other streams know only the age of their oldest message.
 * @param {Row} queue
 */
function oldest(queue) {
  if (onlyPausedAreReady(queue)) return h("span", { class: "muted", title: "The ready jobs belong to paused tenants" }, "paused");
  if (onlyLimitedAreReady(queue)) return h("span", { class: "muted", title: "The ready jobs wait for a limit" }, "limited");
  if (isJobQueue(queue) && byState(queue).ready > 0) return duration(queue.ready_age);
  const stored = !isJobQueue(queue) && byState(queue).ready > 0;
  return h("span", { class: "muted", title: stored && "The age of the oldest message" }, stored ? `${duration(queue.age)} old` : "–");
}

/**
 * A badge that links to the tab which explains it.
 * @type {(queue: Row, text: string, tone: "warn" | "bad", tab: string, title: string, params?: Record<string, string>) => HTMLElement}
 */
const mark = (queue, text, tone, tab, title, params) => h("a", { href: address("queue", queue, { tab, ...params }), title }, badge(text, tone));

/** @param {Row} queue */
export const tags = (queue) => [
  badge(queue.kind),
  queue.account !== "$G" && badge(`account ${queue.account}`),
  queue.paused > 0 && badge(queue.paused === queue.consumers ? "paused" : "partly paused", "warn"),
  queue.paused_tenants !== undefined &&
    mark(queue, plural(queue.paused_tenants, "paused tenant"), "warn", "tenants", "Their jobs wait until they are resumed", { paused: "1" }),
  queue.held && badge("on hold", "warn"),
  queue.warnings && badge(plural(queue.warnings.length, "warning"), "warn"),
  queue.no_worker && mark(queue, "no worker", "bad", "workers", "Jobs are ready, and no worker asks for them"),
  queue.failed > 0 && mark(queue, `${compact(queue.failed)} failed attempt${queue.failed === 1 ? "" : "s"}`, "warn", "tasks",
    "In the last hour, with the failed tries of steps. A job can fail several times."),
  queue.rejected > 0 && mark(queue, `${compact(queue.rejected)} rejected publish${queue.rejected === 1 ? "" : "es"}`, "warn", "tasks",
    "In the last hour"),
];

/**
 * @param {Row} queue
 * @param {string} now
 */
function row(queue, now) {
  const { account, stream } = queue;
  const samples = record([account, stream], now, queue, queue.consumers);
  const { publishRate, deliveryRate } = samples[samples.length - 1];
  const href = address("queue", queue);
  /** @type {(n: number, label: string, params: Record<string, string>, tone?: "bad") => HTMLElement} */
  const link = (n, label, params, tone) => n > 0 && isJobQueue(queue)
    ? h("a", { href: address("queue", queue, params), class: "quiet", "aria-label": `${n} ${label} in ${stream}` }, count(n, tone))
    : count(n, tone);
  return {
    key: href,
    cells: [
      h("div", { class: "inline" }, h("a", { href }, name(stream)), ...tags(queue)),
      isJobQueue(queue)
        ? h("span", { class: "depth" }, sparkline(samples, "jobs"), count(queue.jobs))
        : h("span", { class: "depth" }, sparkline(samples, "messages"), h("span", { class: "muted" }, `${integer(queue.messages)} stored`)),
      ...Object.entries(byState(queue)).map(([state, n]) => link(n, state, { state })),
      link(queue.dead, "dead", { tab: "dead" }, "bad"),
      isJobQueue(queue)
        ? h("a", { href: address("queue", queue, { tab: "history" }), class: "quiet", "aria-label": `${queue.done} done in ${stream}` }, count(queue.done))
        : h("span", { class: "muted" }, "–"),
      oldest(queue),
      ...[publishRate, deliveryRate].map((n) => h("span", { class: n ? undefined : "muted" }, rate(n))),
    ],
  };
}

/**
 * @param {QueueList} list
 * @param {string} search
 */
function nothing(list, search) {
  if (list.problem) return empty("No queues to show", "They return when the cluster does.");
  if (search) return empty("No queue matches", "The search covers names, subjects and accounts.");
  return empty("No queues yet", "Create one, and it appears here:", h("code", {}, "holdfast queue add EMAILS --subjects 'emails.>'"));
}

/** @param {QueueList} list */
function totals({ total, job_queues: queues }) {
  if (total === queues) return plural(queues, "queue");
  return queues === 0 ? plural(total, "stream") : `${plural(queues, "queue")} and ${plural(total - queues, "other stream")}`;
}

/** @param {Visit} visit */
export function queuesView({ params, signal }) {
  const query = { search: "", sort: "name", offset: "0", ...Object.fromEntries(params) };
  /** @param {Partial<typeof query>} change */
  function go(change) {
    if (signal.aborted) return;
    Object.assign(query, { offset: "0" }, change);
    setParams(params, { search: query.search, sort: query.sort, offset: query.offset });
    void refresh();
  }
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let typing;
  const search = h("input", {
    type: "search", value: query.search, placeholder: "Search queues", "aria-label": "Search queues", "aria-keyshortcuts": "/",
    oninput() {
      clearTimeout(typing);
      typing = setTimeout(() => go({ search: search.value }), searchDelay);
    },
  });
  /** @type {HTMLSelectElement} */
  const sort = h("select", { "aria-label": "Order", onchange: () => go({ sort: sort.value }) },
    ...Object.entries(orders).map(([value, text]) => h("option", { value, selected: value === query.sort }, text)));
  addEventListener("keydown", (event) => {
    const inField = event.target instanceof Element && event.target.closest("input, textarea, select, dialog");
    if (event.key !== "/" || inField || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    search.focus();
  }, { signal });

  const total = h("span", { class: "muted" });
  const problem = h("div");
  const sums = periodCharts(params, signal, () => ({ search: query.search }));
  const content = h("div", {}, empty("Loading…"));
  /** @param {QueueList} list */
  function show(list) {
    patch(total, !list.problem && `${totals(list)}${query.search ? " found" : ""}`);
    patch(problem, list.problem && notice("bad", `Not shown: ${plural(list.missing, "stream")}. ${sentence(list.problem)}`));
    sums.element.hidden = Boolean(list.problem); // the sums are incomplete
    if (!list.problem) {
      // Other streams, such as that of Celery's results, would distort the depth and the rates of the job queues.
      const jobs = list.job_queues > 0;
      const sum = jobs ? { ...list.job_sum, history: list.job_history } : { ...list.sum, history: list.history };
      sums.show(record([query.search], list.now, sum, list.job_queues || list.total), jobs);
    }
    patch(content,
      list.total === 0 ? nothing(list, query.search) : table("Queues", columns, list.queues.map((q) => row(q, list.now))),
      pager(list, (offset) => go({ offset: String(offset) })));
  }
  const refresh = poll(signal, withHistory(() => query, (q) => get("queues", q)), show,
    (error) => patch(problem, notice("bad", sentence(error), " The figures below may be out of date.")));
  return [
    h("div", { class: "title" }, h("h1", {}, "Queues"), total, sums.chips), problem, sums.element,
    h("section", { class: "card" }, h("div", { class: "toolbar" }, search, sort), content),
  ];
}
