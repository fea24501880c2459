// The tabs and the search of a queue's page. The address holds both.

import { cancel, purge, remove, runEffects, runLabel, runNow } from "./actions.js";
import { runAgain } from "./add.js";
import { access } from "./api.js";
import { askPanel } from "./asks.js";
import { cancelSelected, changeAll, purgeJobs } from "./bulk.js";
import { h, patch } from "./dom.js";
import { capital, integer } from "./format.js";
import { letterPanel, letterSource } from "./letters.js";
import { limitPanel } from "./limits.js";
import { pagedList } from "./list.js";
import { messageList, scheduleTable } from "./messages.js";
import { byState, isJobQueue } from "./queues.js";
import { removalPanel } from "./removals.js";
import { finish } from "./results.js";
import { cancelSchedules } from "./schedules.js";
import { taskPanel } from "./tasks.js";
import { tenantPanel } from "./tenants.js";
import { actionButton, address, badge, button, choice, empty, name, setParams } from "./widgets.js";
import { workerPanel } from "./workers.js";

/** @import { Operation, Source } from "./list.js" */
/** @import { Preview, QueueDetail, Store, Target, Visit } from "./types.js" */
/** @typedef {{ element: HTMLElement, update: (queue: QueueDetail) => void, load?: () => unknown }} Panel */
/** @typedef {Record<string, string>} Query */

const labels = {
  job: "Sequence or ID", text: "Text in arguments or errors", label: "Label as name=value", key: "Key", tenant: "Tenant", batch: "Batch",
  filter: "Subject filter", error: "Error contains", from: "From sequence",
};
const periods = { "Any time": "", "Last 15 minutes": "900", "Last hour": "3600", "Last 24 hours": "86400", "Last 7 days": "604800" };

/** The parameters of each tab. With job, or a text without a tab or state, the page has the tab "found", which searches all the others. */
const common = ["job", "text", "label", "key", "tenant", "filter"];
const parameters = {
  messages: ["filter", "from"],
  stored: [...common, "state"],
  schedules: common,
  history: [...common, "state", "within"],
  dead: [...common, "error", "within", "group"],
  found: common,
  tasks: ["since"],
  tenants: ["tenant", "paused"],
  limits: ["limit"],
  asks: ["tenant"],
  workers: /** @type {string[]} */ ([]),
  removals: /** @type {string[]} */ ([]),
};

/** @param {Store} store */
const version = (store) => `${store.messages} ${store.last_seq}`;

/** @type {(messages?: Preview[]) => import("./types.js").Job[]} */
const jobsOf = (messages = []) => messages.flatMap(({ job }) => job ?? []);

/**
 * One operation for each effect that running a job can have. A job's page also offers to wake it.
 * @param {Target} queue
 * @returns {Operation[]}
 */
const runOperations = (queue) => /** @type {(keyof typeof runEffects)[]} */ (Object.keys(runEffects)).filter((verb) => verb !== "Wake")
  .map((verb) => ({ verb, applies: (m) => runLabel(m.job) === verb, run: (_seqs, _note, messages) => runNow(queue, jobsOf(messages), verb) }));

/**
 * @param {QueueDetail} queue
 * @param {Query} query
 * @returns {Source}
 */
export function storedSource(queue, query) {
  const target = { account: queue.account, stream: queue.stream };
  const schedules = query.state === "schedule";
  const noun = !isJobQueue(queue) ? "message" : schedules ? "schedule" : "job";
  const { may_delete: mayDelete } = queue.store;
  const narrowed = Object.values(query).some(Boolean) && !(query.job || query.batch || query.after);
  return {
    route: isJobQueue(queue) ? "jobs" : "messages", query, noun, layout: schedules ? scheduleTable : messageList,
    store: (q) => q.store,
    version: (q) => (query.state ? String(stateCounts(q)[query.state] ?? q.delayed) : version(q.store)),
    nothing: schedules
      ? ["No schedules", "A job with the header Nats-Schedule repeats."]
      : [query.state ? `No ${query.state} jobs` : `No ${noun}s`],
    unsearched: noun === "job" && query.text && !queue.records &&
      "This queue keeps no history, so it stores no errors of its waiting jobs. Only their arguments were searched.",
    options: { skip_schedules: "1" },
    operations: [
      ...runOperations(target),
      { verb: "Finish", applies: (m) => Boolean(m.job?.forever && queue.records), run: (_seqs, _note, messages) => finish(target, jobsOf(messages)) },
      {
        verb: "Cancel", applies: (m) => mayDelete && Boolean(m.job && !m.job.ended),
        run(seqs, _note, messages = []) {
          if (schedules) return cancelSchedules(target, messages);
          return seqs.length === 1 ? cancel(target, seqs[0]) : cancelSelected(target, seqs);
        },
      },
      { verb: "Delete", applies: (m) => mayDelete && !m.job, run: (seqs) => remove(target, seqs, noun) },
    ],
    buttons: ({ store }, after, listed) => [
      ...(noun === "job" && listed > 0 && narrowed ? [
        ["retrying", "delayed"].includes(query.state) && actionButton("Run all now", () => after(changeAll("run", target, query))),
        mayDelete && actionButton("Cancel all", () => after(changeAll("cancel", target, query)), { class: "danger" }),
      ] : []),
      store.may_purge && store.messages > 0 && !Object.values(query).some(Boolean) &&
        actionButton("Purge all", () => after(noun === "job" ? purgeJobs(target) : purge(queue.account, store, noun)), { class: "danger" }),
    ],
  };
}

/** @type {(queue: QueueDetail, query: Query) => Source} */
const recordSource = (queue, query) => ({
  route: "records", query, noun: "record", layout: messageList, store: (q) => q.records ?? q.store,
  // A job with a dead letter is redriven instead.
  operations: [{ verb: "Run again", applies: (m) => !m.job?.dead_seq && !m.job?.payload_cut, run: (seqs) => runAgain(queue, seqs) }],
  version: (q) => q.records?.last_seq ?? "",
  nothing: [query.state ? `No ${query.state} jobs in the history` : "No job has ended yet"],
});

/** @type {(queue: QueueDetail) => Record<string, number>} */
const stateCounts = (queue) => ({ ...byState(queue), dead: queue.dead - (queue.letters?.messages ?? 0) });

/**
 * @param {Visit} visit
 * @param {() => Promise<void>} refreshQueue
 */
export function tabbedLists({ session, params, signal }, refreshQueue) {
  const tabs = h("div", { class: "tabs" });
  const form = h("form", { class: "toolbar search", role: "search" });
  const chips = h("div", { class: "chips", role: "group", "aria-label": "State" });
  const content = h("div");
  /** @type {QueueDetail} */
  let queue;
  /** @type {Panel[] | undefined} */
  let panels;
  /** Ends when the panels are replaced. */
  let opened = new AbortController();

  /** @returns {keyof typeof parameters} */
  function currentTab() {
    const tab = params.get("tab");
    if (!isJobQueue(queue)) return "messages";
    if (tab === "schedules") return tab;
    if (params.get("job") || (params.get("text") && !tab && !params.get("state"))) return "found";
    if (tab === "tasks" || tab === "workers" || tab === "tenants" || tab === "limits" || tab === "asks" || tab === "removals") return tab;
    return tab === "history" || (tab === "dead" && queue.letters) ? tab : "stored";
  }

  /** @param {Query} change */
  function go(change) {
    setParams(params, change);
    panels = undefined;
    show(queue);
  }

  function showForm() {
    const fields = parameters[currentTab()].filter((field) => field in labels || field === "within")
      .filter((field) => !access.hidesPayloads || !["text", "error", "label"].includes(field));
    if (queue.records && currentTab() !== "schedules" && currentTab() !== "asks") fields.splice(fields.indexOf("tenant") + 1, 0, "batch");
    const control = (/** @type {string} */ field) => {
      const label = field === "job" && currentTab() === "schedules" ? "Name" : labels[/** @type {keyof typeof labels} */ (field)];
      return field === "within"
        ? h("select", { name: field, "data-key": field, "aria-label": "Period", onchange: () => form.requestSubmit() },
          ...Object.entries(periods).map(([text, value]) => h("option", { value }, text)))
        : h("input", {
          name: field, "data-key": field, placeholder: label.replace(" filter", ""), "aria-label": label, autocapitalize: "off", spellcheck: "false",
          pattern: field === "from" && "[0-9]*",
        });
    };
    const clear = () => go(Object.fromEntries([...fields, "group"].map((field) => [field, ""])));
    patch(form, ...fields.map(control), h("button", { "data-key": "find" }, "Find"),
      fields.some((field) => params.get(field)) && button("Clear", clear, { class: "link" }));
    for (const field of fields) Reflect.set(form.elements.namedItem(field) ?? {}, "value", params.get(field) ?? "");
    form.onsubmit = (event) => {
      event.preventDefault();
      const query = Object.fromEntries([...new FormData(form)].map(([field, value]) => [field, String(value).trim()]));
      if (query.batch) location.hash = address("batch", queue, { batch: query.batch, tenant: query.tenant });
      else go(query.text && currentTab() === "stored" && !params.get("state") ? { ...query, tab: "" } : query);
    };
  }

  /** @returns {Panel[]} */
  function open() {
    const tab = currentTab();
    /** @type {Query} */
    const query = Object.fromEntries([...params].filter(([field]) => parameters[tab].includes(field)));
    opened.abort();
    opened = new AbortController();
    const shown = AbortSignal.any([signal, opened.signal]);
    if (tab === "tasks") return [taskPanel(queue, query.since ?? "1h", shown, go)];
    if (tab === "asks") return [askPanel(queue, query, shown)];
    if (tab === "removals") return [removalPanel(queue, shown, refreshQueue)];
    if (tab === "workers") return [workerPanel(queue, shown)];
    if (tab === "limits") return [limitPanel(queue, query, shown)];
    if (tab === "tenants") return [tenantPanel(queue, query, shown, go, refreshQueue)];
    const list = (/** @type {Source} */ source) => pagedList(queue, source, refreshQueue);
    /** @type {(title: string, panel: Panel) => Panel} */
    const titled = (title, { element, update }) =>
      ({ element: h("section", { class: "found", "aria-label": title }, h("h3", {}, title), element), update });
    if (tab === "found") {
      return [
        titled("In the queue", list(storedSource(queue, query))),
        ...(queue.store.messages > queue.jobs ? [titled("In the schedules", list(storedSource(queue, { ...query, state: "schedule" })))] : []),
        ...(queue.records ? [titled("In the history", list(recordSource(queue, query)))] : []),
        ...(queue.letters ? [titled("In the dead letters", list(letterSource(queue, query)))] : []),
      ];
    }
    if (tab === "history" && !queue.records) {
      const command = h("code", {}, "holdfast queue edit ", name(queue.stream), " --history");
      return [{ element: empty("This queue keeps no history", "To record how its jobs end:", command), update() {} }];
    }
    if (tab === "history") return [list(recordSource(queue, query))];
    if (tab === "dead") return [letterPanel(queue, query, refreshQueue, go)];
    if (tab === "schedules") return [list(storedSource(queue, { ...query, state: "schedule" }))];
    return [list(storedSource(queue, query))];
  }

  /** @type {(text: string, pressed: boolean, change: Query, n?: number, alarming?: boolean) => HTMLElement} */
  const counted = (text, pressed, change, n, alarming) =>
    choice(text, pressed, () => go(change), n !== undefined && badge(integer(n), alarming && n > 0 ? "bad" : "plain"));

  function showChoices() {
    const [current, jobs] = [currentTab(), isJobQueue(queue)];
    // The tenants are searched for a part of a name, but the other tabs take a whole name.
    const cleared = { job: "", state: "", group: "", paused: "", ...(current === "tenants" && { tenant: "" }) };
    /** @type {(tab: string, text: string, n?: number) => HTMLElement} */
    const tab = (tab, text, n) => counted(text, tab === current, { tab, ...cleared }, n, tab === "dead");
    patch(tabs, jobs ? tab("stored", "Jobs", queue.jobs) : tab("messages", "Messages", queue.messages),
      jobs && tab("tasks", "Tasks"), jobs && tab("workers", "Workers"), jobs && tab("tenants", "Tenants"), jobs && tab("limits", "Limits"),
      jobs && queue.records && tab("asks", "Asks"), jobs && tab("schedules", "Schedules"), jobs && tab("history", "History", queue.records?.messages),
      queue.letters && tab("dead", "Dead letters", queue.letters.messages), jobs && tab("removals", "Removals"));
    const counts = current === "stored" ? stateCounts(queue) : {};
    const states = current === "stored"
      ? ["ready", "running", "retrying", "delayed", "blocked", ...(queue.records ? ["waiting"] : []), ...(counts.dead > 0 ? ["dead"] : [])]
      : current === "history" && queue.records ? ["done", "dead", "cancelled"] : [];
    chips.hidden = states.length === 0 || Boolean(session.locked);
    // The counts are those of the whole queue, and would mislead beside a search.
    const whole = !common.some((field) => params.get(field));
    patch(chips, ...["", ...states].map((state) => counted(capital(state || "all"),
      state === (params.get("state") ?? ""), { state, ...(params.get("text") && { tab: current }) }, whole ? counts[state] : undefined, state === "dead")));
  }

  /** @param {QueueDetail} latest */
  function show(latest) {
    queue = latest;
    showChoices();
    form.hidden = Boolean(session.locked) || ["tasks", "workers", "removals"].includes(currentTab());
    if (session.locked) {
      patch(content, empty("Messages are locked", "This node has no admin token."));
    } else if (panels) {
      for (const panel of panels) panel.update(queue);
    } else {
      showForm();
      panels = open();
      content.replaceChildren(...panels.map((panel) => panel.element));
    }
  }
  const element = h("section", { class: "card", "aria-label": "Messages" }, tabs, form, chips, content);
  /** @param {Promise<unknown>} action */
  async function after(action) {
    await action;
    await refreshQueue();
    for (const panel of panels ?? []) panel.load?.();
  }
  return { element, show, after };
}
