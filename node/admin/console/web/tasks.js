// The tab that shows which of a queue's tasks fail, and which have become slow.

import { get } from "./api.js";
import { rejections } from "./describe.js";
import { h, patch } from "./dom.js";
import { elapsed, sentence } from "./format.js";
import { poll } from "./poll.js";
import { address, badge, choice, count, empty, name, notice, table } from "./widgets.js";

/** @import { Percentiles, QueueDetail, Stats, TaskStats } from "./types.js" */

const windows = { "15 minutes": "15m", "1 hour": "1h", "6 hours": "6h", "24 hours": "24h" };
const columns = ["Task", "Added", "Done", "Failed attempts", "Died", "Wait p50", "Wait p95", "Last run p50", "Last run p95", "Last run p99"];
const legend = "Wait is the time from when a job is due until a worker gets it. Last run is the time from then until the worker reports " +
  "success or failure. For a workflow that is only the part after its last suspension, not its earlier steps or its total time.";

/** @type {(times: Percentiles | undefined, which: "p50" | "p95" | "p99") => HTMLElement | string} */
const time = (times, which) => (times?.count ? elapsed(times[which] / 1e9) : h("span", { class: "muted" }, "–"));

/** @type {(title: HTMLElement, t: TaskStats) => { key: string, cells: (HTMLElement | string)[] }} */
const row = (title, t) => ({
  key: t.task ?? "",
  cells: [
    title, count(t.enqueued), count(t.done), count(t.failed, "bad"), count(t.dead, "bad"),
    time(t.wait, "p50"), time(t.wait, "p95"), time(t.run, "p50"), time(t.run, "p95"), time(t.run, "p99"),
  ],
});

/** @param {TaskStats} t */
function marks({ done, failed, slower, earlier_run: earlier }) {
  const share = (100 * failed) / (done + failed);
  return [
    failed > 0 && badge(`${share < 1 ? "<1" : Math.floor(share)}% of attempts fail`, "bad"),
    slower && earlier && badge(`slower: p95 was ${elapsed(earlier.p95 / 1e9)}`, "warn"),
  ];
}

/**
 * Tasks that need attention come first.
 * @type {(a: TaskStats, b: TaskStats) => number}
 */
const order = (a, b) => Number(b.slower ?? false) - Number(a.slower ?? false) || b.failed - a.failed;

/**
 * @param {QueueDetail} queue
 * @param {string} since
 * @param {AbortSignal} signal
 * @param {(change: Record<string, string>) => void} go
 */
export function taskPanel(queue, since, signal, go) {
  const content = h("div", {}, empty("Loading…"));
  /** @param {TaskStats} t */
  function title(t) {
    const href = address("queue", queue, { period: "day", task: t.task ?? "" });
    return h("div", { class: "inline" }, h("a", { href, title: "Chart this task over 24 hours" }, name(t.task ?? "")), ...marks(t));
  }
  /** @param {Stats} stats */
  function show({ tasks, total, rejected, last_rejection: last }) {
    const rows = (tasks ?? []).toSorted(order).map((t) => row(title(t), t));
    if (rows.length > 1) rows.push(row(h("span", {}, "All tasks"), total));
    patch(content, rejected > 0 && rejections(rejected, "this period", last),
      rows.length === 0 ? empty("No job was added or run in this period") : table("Tasks", columns, rows),
      rows.length > 0 && h("p", { class: "legend" }, legend));
  }
  poll(signal, () => get("tasks", { account: queue.account, stream: queue.stream, since }), show,
    (error) => patch(content, notice("bad", sentence(error))));
  const chips = h("div", { class: "chips spaced", role: "group", "aria-label": "Period of the tasks" },
    ...Object.entries(windows).map(([text, value]) => choice(`Last ${text.replace(/^1 /, "")}`, value === since, () => go({ since: value }))));
  return { element: h("div", {}, chips, content), update() {} };
}
