// The dead letters of a queue: their groups by reason, above the list.

import { purge, remove } from "./actions.js";
import { access, get, retrying } from "./api.js";
import { failure } from "./describe.js";
import { h, patch } from "./dom.js";
import { integer, plural, sentence } from "./format.js";
import { pagedList } from "./list.js";
import { messageList } from "./messages.js";
import { searched, searchProgress } from "./progress.js";
import { redrive, redriveLetter } from "./redrive.js";
import { actionButton, button, notice } from "./widgets.js";

/** @import { Source } from "./list.js" */
/** @import { QueueDetail, ReasonGroup, ReasonList } from "./types.js" */

/** How many groups are listed, and how many letters are counted, before the user has to ask for more. */
const groupsAtOnce = 8;
const lettersAtOnce = 20_000;

/**
 * Adds the counts of older letters.
 * @param {ReasonList | undefined} newer
 * @param {ReasonList} older
 * @returns {ReasonList}
 */
function combine(newer, older) {
  const groups = new Map(newer?.groups.map((group) => [group.id, group]));
  for (const group of older.groups) {
    const known = groups.get(group.id) ?? { ...group, seqs: [] };
    // Each text has a * for the values that differ among its own letters.
    const detail = group.detail.split("*").length > known.detail.split("*").length ? group.detail : known.detail;
    groups.set(group.id, { ...group, detail, seqs: known.seqs.concat(group.seqs) });
  }
  const largestFirst = [...groups.values()].sort((a, b) => b.seqs.length - a.seqs.length);
  return { seqs: (newer?.seqs ?? []).concat(older.seqs), next: older.next, groups: largestFirst };
}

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
      {
        verb: "Redrive", applies,
        run: (seqs, note, messages) => (messages?.length === 1 ? redriveLetter(queue, messages[0], note) : redrive({ account, stream }, seqs, note)),
      },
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
  /** Whether older letters are being counted. There are no actions meanwhile, because the groups still grow. */
  let running = false;
  let listed = groupsAtOnce;

  /** @type {(group: ReasonGroup, all: number) => HTMLElement} */
  function row({ id, reason, detail, seqs }, all) {
    const note = () => h("p", { class: "clamp" }, failure(reason, detail));
    const [again, erase] = source.operations.map((o) => source.store(queue).may_delete && !access.readOnly &&
      button(o.verb, !running && (() => list.after(o.run(seqs, note()))), { "aria-label": `${o.verb} ${integer(seqs.length)}: ${detail || reason}` }));
    return h("div", { class: "reason", "data-key": id },
      h("strong", {}, integer(seqs.length)), h("meter", { value: String(seqs.length / all), "aria-hidden": "true" }),
      h("button", { type: "button", class: "link clamp", title: "Show only these", onclick: () => go({ group: id }) },
        failure(reason, detail)),
      h("div", { class: "buttons" }, again, erase));
  }

  function showGroups() {
    if (!found) return;
    const { seqs, next, groups: all } = found;
    const others = all.slice(listed).reduce((n, group) => n + group.seqs.length, 0);
    const showMore = () => {
      listed += groupsAtOnce;
      showGroups();
    };
    patch(groups, ...all.slice(0, listed).map((group) => row(group, seqs.length)),
      others > 0 && h("p", { class: "muted" }, `${plural(others, "more letter")} with other errors. `, button("Show more", showMore, { class: "link" })),
      next && !running && h("p", { class: "muted" }, `These counts and actions cover the newest ${plural(seqs.length, "matching letter")}.`),
      next && searchProgress(searched(source.store(queue), next, "newest"), running, running ? stop : () => count(next)),
      query.group && h("p", {}, button("Show all reasons", () => go({ group: "" }), { class: "link" })));
    list.update(queue);
  }

  function stop() {
    latest++;
    running = false;
    showGroups();
  }

  /** @param {string} from where to continue the count, or "" to begin it */
  async function count(from) {
    const request = ++latest;
    if (!from) found = undefined;
    if (!groups.hasChildNodes()) patch(groups, h("p", { class: "muted" }, "Counting the reasons…"));
    const limit = (found?.seqs.length ?? 0) + lettersAtOnce;
    running = true;
    do {
      showGroups();
      const older = () => get("reasons", { ...target, ...query, from: found?.next ?? "" });
      const [result] = await Promise.allSettled([retrying(older, () => request === latest && groups.isConnected)]);
      if (request !== latest) return;
      if (result.status === "rejected") {
        patch(groups, notice("bad", sentence(result.reason), " ", button("Try again", () => count(found?.next ?? ""))));
        return;
      }
      found = combine(found, result.value);
    } while (found.next && found.seqs.length < limit && groups.isConnected);
    stop();
  }

  const list = pagedList(queue, {
    ...source,
    onload: () => count(""),
    buttons(current, after) {
      const store = source.store(current);
      const seqs = running ? [] : (found?.seqs ?? []);
      if (searching) {
        return store.may_delete && seqs.length > 0
          ? source.operations.map((o) => actionButton(`${o.verb} ${integer(seqs.length)} found`, () => after(o.run(seqs))))
          : [];
      }
      return store.messages === 0 ? [] : [
        actionButton("Redrive all", () => after(redrive(target))),
        store.may_purge && actionButton("Purge all", () => after(purge(target.account, store, "dead letter")), { class: "danger" }),
      ];
    },
  }, refreshQueue);
  return {
    element: h("div", {}, groups, list.element),
    /** @param {QueueDetail} current */
    update: (current) => list.update((queue = current)),
  };
}
