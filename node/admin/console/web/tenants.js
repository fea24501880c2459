// The tab that shows a queue's tenants with their load and limits, and pauses them.

import { get, post } from "./api.js";
import { confirm } from "./dialog.js";
import { h, patch } from "./dom.js";
import { integer, plural, sentence } from "./format.js";
import { poll } from "./poll.js";
import { actionButton, address, badge, count, empty, name, notice, table } from "./widgets.js";

/** @import { Target, Tenant, TenantLimits, TenantList, TenantSettings } from "./types.js" */

const columns = ["Tenant", "Running", "Queued", "Max running", "Rate", "Weight", "Max jobs", ""];
const legend = "A grey limit is the queue's default; \"holdfast tenant edit\" gives a tenant its own. " +
  "Queued jobs are ready, delayed or waiting, and leave out those that are blocked by their key.";

/** Milliseconds between two refreshes, because each reads all tenants. */
const every = 5000;

/** @param {number | string | undefined} value */
const limitText = (value) => (typeof value === "string" ? value : value && value > 0 ? integer(value) : "unlimited");

/** @type {(own: number | string | undefined, otherwise: number | string | undefined) => HTMLElement} */
const limit = (own, otherwise) => h("span", { class: own === undefined && "muted" }, limitText(own ?? otherwise));

/** @param {TenantLimits} own */
const serviceLimits = ({ max_running: running, rate, burst }) =>
  [running && `max running ${limitText(running)}`, rate && `rate ${rate}`, burst && `burst ${burst}`].filter(Boolean).join(", ");

/**
 * @param {Target} queue
 * @param {Tenant} t
 */
const togglePause = ({ account, stream }, { tenant, paused }) =>
  confirm({
    title: paused ? "Resume the tenant?" : "Pause the tenant?",
    body: [h("p", {}, "The jobs of ", h("strong", {}, name(tenant)),
      paused ? " are delivered again." : " wait until it is resumed. Its running jobs continue, and so does publishing.")],
    verb: paused ? "Resume" : "Pause",
    async run() {
      await post(paused ? "resume-tenant" : "pause-tenant", { account, stream, tenant });
      return paused ? "Resumed the tenant." : "Paused the tenant.";
    },
  });

/**
 * @param {Target} queue
 * @param {Tenant} t
 * @param {TenantSettings} defaults
 */
function cellsOf(queue, t, defaults) {
  const full = t.jobs !== undefined && t.jobs >= (t.max_jobs ?? defaults.max_jobs ?? 0);
  const burst = t.burst ?? defaults.burst;
  return [
    h("div", {},
      h("div", { class: "inline" }, h("a", { href: address("queue", queue, { tenant: t.tenant }), title: "List its jobs" }, name(t.tenant)),
        t.paused && badge("paused", "warn"), full && badge("full", "bad")),
      ...Object.entries(t.services ?? {}).map(([service, own]) => h("div", { class: "muted" }, name(service), `: ${serviceLimits(own)}`))),
    count(t.running), count(t.queued), limit(t.max_running, defaults.max_running),
    h("span", {}, limit(t.rate, defaults.rate), burst !== undefined && ", burst ", burst !== undefined && limit(t.burst, defaults.burst)),
    limit(t.weight, 1),
    h("span", {}, t.jobs !== undefined && `${integer(t.jobs)} of `, limit(t.max_jobs, defaults.max_jobs)),
  ];
}

/**
 * @param {Target} queue
 * @param {string} tenant the only one to show, or empty
 * @param {AbortSignal} signal
 */
export function tenantPanel(queue, tenant, signal) {
  const element = h("div", {}, empty("Loading…"));
  /** @param {Tenant} t */
  function control(t) {
    const verb = t.paused ? "Resume" : "Pause";
    return actionButton(verb, () => togglePause(queue, t).then(refresh), { "aria-label": `${verb} the tenant ${t.tenant}` });
  }
  /** @param {TenantList} list */
  function show({ tenants, defaults, omitted, partial }) {
    const rows = tenants.map((t) => ({ key: t.tenant, cells: [...cellsOf(queue, t, defaults), control(t)] }));
    patch(element,
      rows.length === 0 ? empty("No tenant has jobs or settings") : table("Tenants", columns, rows),
      omitted > 0 && h("p", { class: "padded muted" },
        `Not shown: ${partial ? "over " : ""}${plural(omitted, "more tenant")}. Search for one by its name.`),
      rows.length > 0 && h("p", { class: "legend" }, legend));
  }
  const refresh = poll(signal, () => get("tenants", { account: queue.account, stream: queue.stream, tenant }), show,
    (error) => patch(element, notice("bad", sentence(error))), every);
  return { element, update() {} };
}
