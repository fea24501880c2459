// A paged list with actions on a selection. Its rows change only on request, so that they can be read. A pause is the
// exception, because it changes why the jobs wait.

import { access, get, retrying } from "./api.js";
import { letterNote } from "./describe.js";
import { toast } from "./dialog.js";
import { h, patch } from "./dom.js";
import { integer, sentence } from "./format.js";
import { awaitedSources, sendButton } from "./journal.js";
import { searched, searchProgress } from "./progress.js";
import { scheduleButtons, scheduleTitle } from "./schedules.js";
import { button, empty, notice, steps } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { Layout } from "./messages.js" */
/** @import { MessagePage, Preview, QueueDetail, Store } from "./types.js" */

/**
 * @typedef {object} Operation
 * @property {string} verb
 * @property {(m: Preview) => boolean} applies
 * @property {(seqs: string[], note?: Child, messages?: Preview[]) => Promise<unknown>} run
 */

/**
 * @typedef {object} Source
 * @property {"messages" | "jobs" | "records" | "letters"} route
 * @property {Record<string, string>} query the search
 * @property {Record<string, string>} [options] parameters of the route that are not part of the search
 * @property {string} noun
 * @property {Layout} layout
 * @property {(queue: QueueDetail) => Store} store
 * @property {(queue: QueueDetail) => string} version changes when the list is likely to have changed
 * @property {Operation[]} operations
 * @property {Child[]} nothing the title and the text of an empty list
 * @property {Child} [unsearched] what the search cannot find
 * @property {(queue: QueueDetail, after: (action: Promise<unknown>) => Promise<void>, listed: number) => Child[]} [buttons] for the whole list
 * @property {() => unknown} [onload] is called with each load of the first page
 */

/** The rows of a full page. */
const pageLength = 20;

/** A row offers this many signals and topics. The page of its job has all. */
const maxSendButtons = 2;

/** @param {QueueDetail} queue */
const pauses = (queue) => JSON.stringify([queue.paused, queue.paused_tenants, queue.held]);

/**
 * @param {QueueDetail} queue
 * @param {Source} source
 * @param {() => Promise<void>} refreshQueue
 */
export function pagedList(queue, source, refreshQueue) {
  const { noun } = source;
  const operations = access.readOnly ? [] : source.operations;
  const searching = Object.entries(source.query).some(([field, value]) => field !== "state" && value);
  /** Where each page begins, up to the current one. */
  let pages = [source.query.from ?? ""];
  /** @type {MessagePage | undefined} */
  let page;
  let listedVersion = "";
  let latest = 0;
  /** Whether the search for the rest of the page is continuing. */
  let running = false;
  /** @type {Set<string>} */
  const selected = new Set();
  const bar = h("div", { class: "toolbar selection" });
  const list = h("div", { tabindex: "-1" }, empty("Loading…"));

  /** @param {Promise<unknown>} action */
  async function after(action) {
    await action;
    await refreshQueue();
    await load();
    if (document.activeElement === document.body) list.focus(); // the button has gone with its message
  }

  /** @type {(label: string, messages: Preview[]) => HTMLElement} */
  const checkbox = (label, messages) => h("input", {
    type: "checkbox", "aria-label": label, checked: messages.every((m) => selected.has(m.seq)),
    onclick() {
      const all = messages.every((m) => selected.has(m.seq));
      for (const m of messages) selected[all ? "delete" : "add"](m.seq);
      show();
    },
  });

  /** @param {Preview} m */
  function entry(m) {
    const possible = operations.filter((o) => o.applies(m));
    const what = m.job?.state === "schedule" ? `schedule ${scheduleTitle(m)}` : `${noun} ${m.seq}`;
    return {
      m,
      box: possible.length > 0 && checkbox(`Select ${what}`, [m]),
      buttons: [...scheduleButtons(queue, m.job, after),
        ...awaitedSources(m.job).slice(0, maxSendButtons).map((source) => sendButton(queue, m.seq, source, after)),
        ...possible.map((o) => button(o.verb, () => after(o.run([m.seq], letterNote(m), [m])), { "aria-label": `${o.verb} ${what}` }))],
    };
  }

  function showBar() {
    const selectable = page?.messages.filter((m) => operations.some((o) => o.applies(m))) ?? [];
    const chosen = selectable.filter((m) => selected.has(m.seq));
    const onSelection = operations.map((o) => {
      const messages = chosen.filter(o.applies);
      const seqs = messages.map((m) => m.seq);
      return seqs.length > 0 && button(`${o.verb} ${integer(seqs.length)} selected`, () => after(o.run(seqs, undefined, messages)));
    });
    const buttons = [
      listedVersion !== source.version(queue) && button("Show changes", load, { class: "link" }),
      ...(chosen.length > 0 ? [] : (source.buttons?.(queue, after, page?.messages.length ?? 0) ?? [])),
    ];
    bar.hidden = selectable.length === 0 && !buttons.some(Boolean);
    patch(bar,
      h("div", { class: "inline" },
        selectable.length > 0 && h("label", {}, checkbox("Select the page", selectable), chosen.length === 0 && "Select the page"),
        ...onSelection),
      h("div", { class: "buttons" }, ...buttons));
  }

  /** @param {string[]} to */
  const turn = (to) => () => {
    pages = to;
    selected.clear();
    void load();
  };

  function show() {
    showBar();
    if (page) {
      const { messages, next, partial } = page;
      const [title, ...hint] = searching || pages.length > 1 ? [`No ${noun}s match${partial ? " so far" : ""}`, source.unsearched] : source.nothing;
      patch(list,
        messages.length === 0
          ? empty(String(title), ...hint)
          : source.layout(queue, { account: queue.account, stream: source.store(queue).stream }, messages.map(entry)),
        partial && next && searchProgress(searched(source.store(queue), next, source.route === "jobs" ? "oldest" : "newest"),
          running, running ? stop : searchFurther),
        steps(`Page ${pages.length}`, pages.length > 1 && turn(pages.slice(0, -1)), next && !partial ? turn([...pages, next]) : false));
    }
    // A click separates the state of a checkbox from its attribute.
    for (const box of element.querySelectorAll("input")) box.checked = box.defaultChecked;
  }

  /** @param {string} from */
  function fetchPage(from) {
    const request = latest;
    return retrying(() => get(source.route, { account: queue.account, stream: queue.stream, ...source.query, ...source.options, from }),
      () => searching && request === latest && element.isConnected);
  }

  function stop() {
    latest++;
    running = false;
    show();
  }

  /** Adds matches to a partial page, until it is full, the search ends or the user leaves. */
  async function searchFurther() {
    const request = ++latest;
    for (running = true; page?.partial && page.next && page.messages.length < pageLength && element.isConnected;) {
      show();
      const [result] = await Promise.allSettled([fetchPage(page.next)]);
      if (request !== latest) return;
      if (result.status === "rejected") {
        toast(sentence(result.reason));
        break;
      }
      const known = new Set(page.messages.map((m) => m.seq));
      /** @type {Preview[]} */
      const messages = [...page.messages, ...result.value.messages.filter((m) => !known.has(m.seq))];
      page = { ...result.value, messages, partial: result.value.partial && messages.length < pageLength };
    }
    stop();
  }

  async function load() {
    const request = ++latest;
    running = false;
    listedVersion = source.version(queue);
    showBar();
    if (pages.length === 1) source.onload?.();
    list.ariaBusy = "true";
    const [result] = await Promise.allSettled([fetchPage(pages.at(-1) ?? "")]);
    if (request !== latest) return;
    list.ariaBusy = null;
    page = result.status === "fulfilled" ? result.value : undefined;
    show();
    if (result.status === "rejected") patch(list, notice("bad", sentence(result.reason), " ", button("Try again", load)));
    else if (page?.partial && !page.indexed) void searchFurther();
  }

  const element = h("div", {}, bar, list);
  void load();
  return {
    element,
    after,
    load,
    /** @param {QueueDetail} current */
    update(current) {
      const repaused = source.route === "jobs" && pauses(queue) !== pauses(current);
      queue = current;
      const idle = page?.messages.length === 0 && !searching && !page.partial && !list.ariaBusy;
      const fired = noun === "schedule" && !list.ariaBusy && page?.messages.some((m) => Date.parse(m.job?.due ?? "") < Date.now());
      const failed = !page && !list.ariaBusy; // the queue replies again, so the list may too
      if (failed || fired || repaused || (idle && listedVersion !== source.version(queue))) void load();
      else show();
    },
  };
}
