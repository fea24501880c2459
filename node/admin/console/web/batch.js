// One batch: its progress, the graph around it, and its jobs.

import { cancelBatch } from "./actions.js";
import { get } from "./api.js";
import { h, patch, svg } from "./dom.js";
import { capital, integer, plural, sentence } from "./format.js";
import { boxesOf, graph } from "./graph.js";
import { pagedList } from "./list.js";
import { poll } from "./poll.js";
import { redrive } from "./redrive.js";
import { storedSource } from "./tabs.js";
import { actionButton, address, empty, moment, name, notice } from "./widgets.js";

/** @import { Batch, QueueDetail, Target, Visit, Workflow } from "./types.js" */

const roles = { batch: "Members", after: "Jobs after it" };
const states = ["", "running", "ready", "delayed", "waiting", "blocked", "done", "dead", "cancelled"];

/** @param {Batch} b */
function verdict(b) {
  if (b.cancelled) return { title: "Cancelled", tone: "plain" };
  if (b.pending > 0) return { title: b.failed > 0 ? "In progress, with failures" : "In progress", tone: b.failed > 0 ? "warn" : "active" };
  return b.failed > 0 ? { title: "Failed", tone: "bad" } : { title: "Done", tone: "good" };
}

/** @param {Batch} b */
function progress(b) {
  const total = b.done + b.failed + b.pending;
  // A single failure stays visible among a million members.
  const failed = b.failed && Math.max((100 * b.failed) / total, 0.5);
  const done = Math.min((100 * b.done) / (total || 1), 100 - failed);
  return h("div", { class: "progress" },
    svg("svg", { "aria-hidden": "true" },
      svg("rect", { class: "good", width: `${done}%`, height: "100%" }),
      svg("rect", { class: "bad", x: `${done}%`, width: `${failed}%`, height: "100%" })),
    h("p", { class: "facts" },
      h("span", {}, `${integer(b.done)} of ${integer(total)} done`),
      b.failed > 0 && h("span", { class: "failure" }, `${integer(b.failed)} dead or cancelled`),
      b.pending > 0 && h("span", {}, `${integer(b.pending)} pending`),
      b.waiters > 0 && h("span", {}, `${plural(b.waiters, "job")} waiting for it`)));
}

/**
 * The lists of a batch's members and waiters. The address holds the choice.
 * @param {URLSearchParams} params
 * @param {() => Promise<void>} refresh
 */
function batchLists(params, refresh) {
  const [tabs, chips, content] = [h("div", { class: "tabs" }), h("div", { class: "chips spaced", role: "group", "aria-label": "State" }), h("div")];
  /** @type {ReturnType<typeof pagedList> | undefined} */
  let list;
  let version = "";
  /** @type {(queue: QueueDetail, b: Batch) => void} */
  function show(queue, b) {
    version = JSON.stringify(b);
    const [role, state] = [params.get("list") === "after" ? "after" : "batch", params.get("state") ?? ""];
    /** @type {(text: string, field: string, value: string, pressed: boolean) => HTMLElement} */
    const choice = (text, field, value, pressed) => h("button", {
      type: "button", "aria-pressed": String(pressed),
      onclick() {
        params.set(field, value);
        history.replaceState(null, "", `#/batch?${params}`);
        list = undefined;
        show(queue, b);
      },
    }, text);
    patch(tabs, ...Object.entries(roles).map(([value, text]) => choice(text, "list", value, value === role)));
    patch(chips, ...states.map((value) => choice(capital(value || "all"), "state", value, value === state)));
    if (list) return list.update(queue);
    list = pagedList(queue, { ...storedSource(queue, { [role]: b.batch, tenant: b.tenant ?? "", state }), version: () => version }, refresh);
    content.replaceChildren(list.element);
  }
  return { element: h("section", { class: "card", "aria-label": "Jobs" }, tabs, chips, content), show };
}

/**
 * @param {Target} queue
 * @param {Workflow} flow
 */
function drawing(queue, flow) {
  const { boxes, cut } = boxesOf(flow);
  return boxes.length > 0 && h("section", { class: "card", "aria-label": "Dependencies" }, h("h2", {}, "Dependencies"),
    h("div", { class: "graph", tabindex: "0" }, graph(queue, flow.batches, boxes)),
    (cut || flow.partial) && h("p", { class: "padded muted small" },
      "This shows the nearest batches, with the first jobs of each and its first dead ones. A batch's counts and its own page cover all of its jobs."));
}

/** @param {Visit} visit */
export function batchView({ params, signal }) {
  const target = { account: params.get("account") ?? "$G", stream: params.get("stream") ?? "" };
  const [batch, tenant] = [params.get("batch") ?? "", params.get("tenant") ?? ""];
  const [problem, content] = [h("div"), h("div", { class: "stack" })];
  const lists = batchLists(params, () => refresh());
  lists.element.hidden = true;

  /** @param {[QueueDetail, Workflow]} found */
  function show([queue, flow]) {
    const b = flow.batches.at(0);
    patch(problem);
    lists.element.hidden = !b;
    if (!b) {
      patch(content, h("div", { class: "card" }, empty("There is no such batch",
        tenant ? "It has had no member in this tenant" : "Search with its tenant, if it has one. Otherwise it has had no member",
        ", or was forgotten after holdfast.batch_keep or a purge.")));
      return;
    }
    const { title, tone } = verdict(b);
    // A job's letter precedes those of its dependents, and must be redriven first.
    const letters = flow.jobs.flatMap((job) => job.dead_seq ?? []).sort((x, y) => Number(x) - Number(y));
    const resumable = !flow.more_dead && letters.length > 0 && queue.letters?.may_delete && !flow.batches.some((o) => o.cancelled) &&
      flow.batches.some((o) => o.failed > 0);
    const note = h("p", {}, "These are the dead jobs of this batch and of the batches connected to it. Jobs that are done do not run again.");
    patch(content,
      h("div", { class: `card verdict line ${tone}` },
        h("div", {}, h("h2", {}, title),
          h("p", {}, "Created ", moment(b.created), b.ended && " · ended ", b.ended && moment(b.ended), !b.closed && " · open to new members")),
        h("div", { class: "buttons" },
          !resumable && b.failed > 0 && !b.cancelled && queue.letters &&
            h("a", { href: address("queue", target, { tab: "dead", tenant }) }, "Dead letters"),
          resumable && actionButton("Redrive dead jobs", () => redrive(target, letters, note).then(refresh)),
          b.pending > 0 && !b.cancelled && queue.store.may_delete && actionButton("Cancel batch", () => cancelBatch(target, b).then(refresh))),
        progress(b)),
      drawing(target, flow));
    lists.show(queue, b);
  }
  const refresh = poll(signal, () => Promise.all([get("queue", target), get("workflow", { ...target, batch, tenant })]), show,
    (error) => patch(problem, notice("bad", sentence(error))));
  matchMedia("(max-width: 960px)").addEventListener("change", refresh, { signal });
  return [
    h("div", {}, h("a", { href: address("queue", target), class: "back" }, name(target.stream)), h("h1", {}, "Batch ", name(batch)),
      tenant && h("p", { class: "facts" }, h("span", {}, "Tenant ", name(tenant)))),
    problem, content, lists.element,
  ];
}
