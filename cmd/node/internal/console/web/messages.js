// The stored messages or the dead letters of a queue. The list changes only on request, so that it can be read.

import { purge, redrive, remove } from "./actions.js";
import { get, payload } from "./api.js";
import { toast } from "./dialog.js";
import { h, patch } from "./dom.js";
import { bytes, plural, sentence } from "./format.js";
import { badge, button, empty, name, notice, steps } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { Death, Preview, QueueDetail, Store, Target } from "./types.js" */

const reasons = new Map([["term", "Terminated by its worker"], ["nak", "Failed"], ["ack_wait", "Timed out"]]);

/**
 * The headers of a message that would have an effect only in a job queue.
 * @param {Preview} m
 */
const jobHeaders = (m) =>
  m.headers.map(([key]) => key).filter((key) => /^holdfast-(delay|deliver-at|priority|key|unique|tenant)$/i.test(key));

/** @param {Death} death */
const cause = ({ reason, detail, job, consumer, deliveries }) =>
  h("p", { class: "cause" },
    h("strong", {}, reasons.get(reason) ?? name(reason), detail && ": ", name(detail)), " ",
    h("span", { class: "muted" }, "Job ", name(job), `, after ${plural(Number(deliveries), "attempt")} on `, name(consumer)));

/**
 * @param {Target} target
 * @param {string} seq
 */
async function download(target, seq) {
  try {
    const href = URL.createObjectURL(await payload(target, seq));
    h("a", { href, download: `${target.stream}-${seq}.bin` }).click();
    URL.revokeObjectURL(href);
  } catch (error) {
    toast(sentence(error));
  }
}

/**
 * @param {Target} target
 * @param {Preview} m
 * @param {Child[]} buttons
 * @param {string[]} ignored the headers without an effect
 */
function item(target, m, buttons, ignored) {
  const snippet = m.size === 0 ? "No payload" : m.binary ? `Binary payload, ${bytes(m.size)}` : m.text.slice(0, 200);
  const size = m.shown < m.size ? `The first ${bytes(m.shown)} of ${bytes(m.size)}` : bytes(m.size);
  return h("li", { "data-key": m.seq },
    h("div", { class: "line" },
      h("div", { class: "inline" },
        h("span", { class: "muted" }, `#${m.seq}`), h("strong", {}, name(m.subject)), m.schedule && badge("schedule"),
        ignored.length > 0 && badge(`${ignored.join(", ")} ignored: not a job queue`, "warn"),
        h("time", { class: "muted", datetime: m.time, title: m.time }, new Date(m.time).toLocaleString())),
      h("div", { class: "buttons" }, ...buttons)),
    m.dead && cause(m.dead),
    h("details", {},
      h("summary", {}, name(snippet)),
      m.headers.length > 0 &&
        h("dl", {}, ...m.headers.flatMap(([key, value]) => [h("dt", {}, name(key)), h("dd", {}, name(value))])),
      m.more_headers > 0 && h("p", { class: "muted" }, `Not shown: ${plural(m.more_headers, "more header")}`),
      m.size > 0 && h("pre", { tabindex: "0", class: m.binary ? "hex" : undefined }, m.text),
      m.size > 0 && h("div", { class: "line muted" }, size, button("Download", () => download(target, m.seq)))));
}

/**
 * @param {QueueDetail} queue
 * @param {boolean} dead whether to list its dead letters
 * @param {() => Promise<void>} refreshQueue
 */
export function messagePanel(queue, dead, refreshQueue) {
  /** @param {QueueDetail} q */
  const storeOf = (q) => (dead && q.letters) || q.store;
  /** @param {Store} s */
  const version = (s) => `${s.messages} ${s.last_seq}`;
  let store = storeOf(queue);
  const source = { account: queue.account, stream: queue.stream };
  const target = { account: queue.account, stream: store.stream };
  const noun = dead ? "dead letter" : queue.kind === "job queue" ? "job" : "message";
  const plain = !["job queue", "dead letters"].includes(queue.kind);
  /** The applied filter, and the first sequence of each page up to the current one. */
  let selection = { filter: "", pages: [""] };
  /** The version of the stream that the list shows. */
  const listed = { version: "", empty: true };
  let latest = 0;

  const filter = h("input", { placeholder: "Subject filter", "aria-label": "Subject filter", autocapitalize: "off" });
  const from = h("input", {
    placeholder: "From #", "aria-label": "From sequence", inputmode: "numeric", pattern: "[0-9]*", class: "narrow",
  });
  /** @param {Event} event */
  function onsubmit(event) {
    event.preventDefault();
    selection = { filter: filter.value.trim(), pages: [from.value] };
    void load();
  }
  const bulk = h("div", { class: "buttons" });
  const list = h("div", { tabindex: "-1" }, empty("Loading…"));

  /** @param {Promise<unknown>} action */
  async function after(action) {
    await action;
    await refreshQueue();
    await load();
    if (document.activeElement === document.body) list.focus(); // the button has gone with its message
  }

  /** @param {Preview} m */
  function buttons(m) {
    const [verb, what] = noun !== "job" ? ["Delete", noun] : ["Cancel", m.schedule ? "schedule" : noun];
    return [
      dead && button("Redrive", () => after(redrive(source, { seq: m.seq })), { "aria-label": `Redrive ${noun} ${m.seq}` }),
      store.may_delete && button(verb, () => after(remove(target, m, verb, what)), { "aria-label": `${verb} ${what} ${m.seq}` }),
    ];
  }

  function showBulk() {
    const any = store.messages > 0;
    patch(bulk,
      listed.version !== version(store) && button("Show changes", load, { class: "link" }),
      dead && h("span", { "data-key": "redrive" },
        button("Redrive all", any && (() => after(redrive(source, { filter: selection.filter }))))),
      store.may_purge && h("span", { "data-key": "purge" },
        button("Purge all", any && (() => after(purge(target.account, store, noun))), { class: "danger" })));
  }

  async function load() {
    const request = ++latest;
    const { pages } = selection;
    listed.version = version(store);
    showBulk();
    const [result] = await Promise.allSettled([get("messages", { ...target, filter: selection.filter, from: pages.at(-1) ?? "" })]);
    if (request !== latest) return;
    if (result.status === "rejected") {
      patch(list, notice("bad", sentence(result.reason), " ", button("Try again", load)));
      return;
    }
    const { messages, next } = result.value;
    /** @param {string[]} to */
    const turn = (to) => () => {
      selection.pages = to;
      void load();
    };
    listed.empty = messages.length === 0;
    patch(list,
      listed.empty
        ? empty(selection.filter || pages.at(-1) ? `No ${noun}s match` : `No ${noun}s`)
        : h("ol", { class: "messages" }, ...messages.map((m) => item(target, m, buttons(m), plain ? jobHeaders(m) : []))),
      steps(`Page ${pages.length}`, pages.length > 1 && turn(pages.slice(0, -1)), next ? turn([...pages, next]) : false));
  }

  return {
    element: h("div", {},
      h("div", { class: "toolbar" }, h("form", { onsubmit }, filter, from, h("button", {}, "Find")), bulk), list),
    /** @param {QueueDetail} current */
    update(current) {
      store = storeOf(current);
      if (listed.empty && listed.version !== version(store)) void load();
      else showBulk();
    },
  };
}
