// The dead letters of a queue: their groups by reason, above the list.

import { purge, redrive, remove } from "./actions.js";
import { get } from "./api.js";
import { failure } from "./describe.js";
import { h, patch } from "./dom.js";
import { integer, plural, sentence } from "./format.js";
import { pagedList } from "./list.js";
import { messageList } from "./messages.js";
import { button, notice } from "./widgets.js";

/** @import { Source } from "./list.js" */
/** @import { QueueDetail, ReasonGroup, ReasonList } from "./types.js" */

/**
 * @param {QueueDetail} queue
 * @param {Record<string, string>} query
 * @returns {Source}
 */
export function letterSource(queue, query) {
  const store = (/** @type {QueueDetail} */ q) => q.letters ?? q.store;
  const { account, stream } = queue;
  const applies = () => store(queue).may_delete;
  return {
    route: "letters", query, noun: "dead letter", layout: messageList, store, nothing: ["No dead letters"],
    version: (q) => `${store(q).messages} ${store(q).last_seq}`,
    operations: [
      { verb: "Redrive", applies, run: (seqs, note) => redrive({ account, stream }, seqs, note) },
      { verb: "Delete", applies, run: (seqs, note) => remove({ account, stream: store(queue).stream }, seqs, "dead letter", note) },
    ],
  };
}

/**
 * @param {QueueDetail} queue
 * @param {Record<string, string>} query
 * @param {() => Promise<void>} refreshQueue
 * @param {(change: Record<string, string>) => void} go
 */
export function letterPanel(queue, query, refreshQueue, go) {
  const target = { account: queue.account, stream: queue.stream };
  const searching = Object.values(query).some(Boolean);
  const source = letterSource(queue, query);
  const groups = h("div", { class: "reasons", "aria-label": "Reasons", role: "group" });
  /** @type {ReasonList | undefined} */
  let found;
  let latest = 0;

  /** @type {(group: ReasonGroup, all: number) => HTMLElement} */
  function row({ reason, detail, seqs }, all) {
    const note = () => h("p", { class: "clamp" }, failure(reason, detail));
    const [again, erase] = source.operations.map((o) => source.store(queue).may_delete &&
      button(o.verb, () => list.after(o.run(seqs, note())), { "aria-label": `${o.verb} ${integer(seqs.length)}: ${detail || reason}` }));
    return h("div", { class: "reason", "data-key": `${reason} ${detail}` },
      h("strong", {}, integer(seqs.length)), h("meter", { value: String(seqs.length / all), "aria-hidden": "true" }),
      h("button", { type: "button", class: "link clamp", title: "Show only these", onclick: () => go({ reason, detail }) },
        failure(reason, detail)),
      h("div", { class: "buttons" }, again, erase));
  }

  async function loadGroups() {
    const request = ++latest;
    found = undefined;
    if (!groups.hasChildNodes()) patch(groups, h("p", { class: "muted" }, "Counting the reasons…"));
    const [result] = await Promise.allSettled([get("reasons", { ...target, ...query })]);
    if (request !== latest) return;
    if (result.status === "rejected") {
      patch(groups, notice("bad", sentence(result.reason), " ", button("Try again", loadGroups)));
      return;
    }
    const { seqs, partial, groups: largest } = (found = result.value);
    const others = largest.reduce((n, group) => n - group.seqs.length, seqs.length);
    patch(groups, ...largest.map((group) => row(group, seqs.length)),
      others > 0 && h("p", { class: "muted" }, `${plural(others, "more letter")} with other errors. Search for a part of their text.`),
      partial && h("p", { class: "muted" }, `These counts cover the newest ${plural(seqs.length, "matching letter")}.`),
      query.reason && h("p", {}, button("Show all reasons", () => go({ reason: "", detail: "" }), { class: "link" })));
    list.update(queue);
  }

  const list = pagedList(queue, {
    ...source,
    onload: loadGroups,
    buttons(current, after) {
      const store = source.store(current);
      const seqs = found?.seqs ?? [];
      if (searching) {
        return store.may_delete && seqs.length > 0
          ? source.operations.map((o) => button(`${o.verb} ${integer(seqs.length)} found`, () => after(o.run(seqs))))
          : [];
      }
      return store.messages === 0 ? [] : [
        button("Redrive all", () => after(redrive(target))),
        store.may_purge && button("Purge all", () => after(purge(target.account, store, "dead letter")), { class: "danger" }),
      ];
    },
  }, refreshQueue);
  return {
    element: h("div", {}, groups, list.element),
    /** @param {QueueDetail} current */
    update: (current) => list.update((queue = current)),
  };
}
