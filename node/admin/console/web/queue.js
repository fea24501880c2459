// One queue: the tabs with its jobs, then its charts, and last its stream and consumers.

import { pause, resume } from "./actions.js";
import { addJob } from "./add.js";
import { get } from "./api.js";
import { rejections } from "./describe.js";
import { h, patch } from "./dom.js";
import { bytes, duration, integer, sentence } from "./format.js";
import { record, withHistory } from "./history.js";
import { holdsOf } from "./holds.js";
import { periodCharts } from "./periods.js";
import { poll } from "./poll.js";
import { byState, isJobQueue, onlyLimitedAreReady, onlyPausedAreReady, tags } from "./queues.js";
import { tabbedLists } from "./tabs.js";
import { actionButton, badge, button, count, empty, name, notice, pager, table } from "./widgets.js";

/** @import { Consumer, QueueDetail, Visit } from "./types.js" */

/** A pause of more seconds than this is shown without an end. */
const endless = 10 * 365 * 86400;

const columns = ["Consumer", "Ready", "Blocked", "Waiting", "Delayed", "Running", "Redelivered", "Open pulls", ""];

/**
 * @param {Consumer} c
 * @param {HTMLElement} toggle
 */
const consumerRow = (c, toggle) => ({
  key: c.name,
  cells: [
    h("div", { class: "inline" }, name(c.name), ...(c.filters ?? []).map((f) => h("code", {}, name(f))),
      c.paused_for > 0 && badge(c.paused_for > endless ? "paused" : `paused for ${duration(c.paused_for)}`, "warn"),
      c.no_worker && badge("no worker", "bad"),
      c.dead > 0 && badge(`${integer(c.dead)} dead in the queue: ${c.dead_waiting_for ?? "being moved"}`, "bad")),
    c.counting ? "counting…" : count(byState(c).ready),
    count(c.blocked), count(c.dependent), count(c.delayed), count(c.running), count(c.redelivered), count(c.pulls), toggle,
  ],
});

/** @param {QueueDetail} queue */
const facts = (queue) => [
  h("span", { class: "inline" }, ...(queue.subjects ?? []).map((s) => h("code", {}, name(s)))),
  h("span", {}, `${bytes(queue.bytes)} stored`),
  queue.records && h("span", {}, "History in ", name(queue.records.stream), ` (${bytes(queue.records.bytes)})`),
  queue.quota && h("span", {}, `${bytes(queue.quota.used)} of the quota of ${bytes(queue.quota.limit)} used (${queue.quota.setting})`),
  h("span", {}, `Led by ${queue.leader}`),
];

/** @param {QueueDetail} queue */
function describeReady(queue) {
  if (onlyPausedAreReady(queue)) return `The ready jobs belong to ${queue.paused_tenants === 1 ? "a paused tenant" : "paused tenants"}`;
  if (onlyLimitedAreReady(queue)) return "The ready jobs wait for a limit";
  return `The oldest ready job has waited ${duration(queue.ready_age)}${queue.paused_tenants ? ", apart from those of paused tenants" : ""}`;
}

/** @param {Visit} visit */
export function queueView({ session, params, signal }) {
  const target = { account: params.get("account") ?? "$G", stream: params.get("stream") ?? "" };
  let offset = 0;
  const labels = h("div", { class: "inline" });
  const [summary, headline] = [h("p", { class: "facts padded" }), h("p", { class: "facts" })];
  const problem = h("div", { class: "stack" });
  const figures = periodCharts(params, signal, () => target);
  const add = h("div");
  const consumers = h("div");
  const lists = tabbedLists({ session, params, signal }, () => refresh());
  const charts = h("div", { class: "stack" }, h("div", { class: "title" }, h("h2", {}, "Charts"), figures.chips), figures.element);
  const body = h("div", { class: "stack", hidden: true }, lists.element, charts,
    h("section", { class: "card", "aria-label": "Stream and consumers" }, h("h2", {}, "Stream and consumers"), summary, consumers));

  /** @param {Consumer} c */
  function toggle(c) {
    const [text, action] = c.paused_for > 0 ? ["Resume", resume] : ["Pause", pause];
    return actionButton(text, !session.locked && (() => action(target, c.name).then(refresh)), { "aria-label": `${text} ${c.name}` });
  }

  /** @type {import("./holds.js").Control} */
  const control = (text, label, act) => actionButton(text, !session.locked && (() => lists.after(act())), { "aria-label": label });

  /** @param {QueueDetail} queue */
  function show(queue) {
    const linkedToCharts = body.hidden && params.has("task");
    body.hidden = false;
    patch(labels, ...tags(queue));
    patch(add, isJobQueue(queue) && actionButton("Add job", !session.locked && (() => lists.after(addJob(queue)))));
    patch(summary, ...facts(queue));
    patch(headline, isJobQueue(queue) && h("span", {}, `${integer(queue.done)} done in the last hour`),
      isJobQueue(queue) && byState(queue).ready > 0 && h("span", {}, describeReady(queue)),
      button("Charts and consumers", () => charts.scrollIntoView(), { class: "link" }));
    patch(problem, session.locked && notice("warn", sentence(session.locked)),
      queue.rejected > 0 && rejections(queue.rejected, "the last hour", queue.last_rejection),
      ...queue.page.flatMap((c) => holdsOf(target, c, control)),
      ...(queue.warnings ?? []).map((warning) => notice("warn", warning)));
    figures.show(record([queue.account, queue.stream], queue.now, queue, queue.consumers), isJobQueue(queue));
    patch(consumers,
      queue.total === 0
        ? empty("No consumers", isJobQueue(queue) && "Jobs wait here until one is created.")
        : table("Consumers", columns, queue.page.map((c) => consumerRow(c, toggle(c)))),
      pager(queue, (to) => {
        offset = to;
        void refresh();
      }));
    lists.show(queue);
    if (linkedToCharts) charts.scrollIntoView();
  }
  const load = withHistory(() => ({ ...target, offset: String(offset) }), (query) => get("queue", query));
  const refresh = poll(signal, load, show,
    (error) => patch(problem, notice("bad", sentence(error), !body.hidden && " The figures below may be out of date.")));
  return [
    h("div", {},
      h("div", { class: "line" }, h("a", { href: "#/", class: "back" }, "All queues"), add),
      h("div", { class: "title" }, h("h1", {}, name(target.stream)), labels),
      headline),
    problem, body,
  ];
}
