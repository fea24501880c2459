// The tab that shows a queue's tenants with their load and limits, and pauses them.

import { get, post, retrying } from "./api.js";
import { confirm } from "./dialog.js";
import { h, patch } from "./dom.js";
import { integer, plural, sentence } from "./format.js";
import { poll } from "./poll.js";
import { actionButton, address, badge, choice, count, empty, name, notice, table } from "./widgets.js";

/** @import { Target, Tenant, TenantLimits, TenantList, TenantSettings } from "./types.js" */

const columns = ["Tenant", "Running", "Queued", "Blocked", "Max running", "Rate", "Weight", "Max jobs", ""];
const legend = "A grey limit is the queue's default; \"holdfast tenant edit\" gives a tenant its own. " +
  "Queued jobs are ready, delayed or waiting. Blocked jobs wait for an earlier job of their key.";

/** Milliseconds between two refreshes, because each reads all tenants. */
const every = 5000;

/** @param {number | string | undefined} value */
const limitText = (value) => (typeof value === "string" ? value : value && value > 0 ? integer(value) : "unlimited");

/**
 * An own setting, or else in grey the inherited one.
 * @type {(own: number | string | undefined, otherwise: number | string | undefined) => HTMLElement}
 */
export const setting = (own, otherwise) => h("span", { class: own === undefined && "muted" }, limitText(own ?? otherwise));

/** @param {TenantLimits} own */
const serviceLimits = ({ max_running: running, rate, burst }) =>
  [running && `max running ${limitText(running)}`, rate && `rate ${rate}`, burst && `burst ${burst}`].filter(Boolean).join(", ");

/**
 * @param {Target} queue
 * @param {Tenant} t
 */
function togglePause({ account, stream }, { tenant, paused, running, queued, blocked }) {
  const idle = !paused && running + queued + blocked === 0;
  return confirm({
    title: paused ? "Resume the tenant?" : idle ? "Pause a tenant that has no jobs?" : "Pause the tenant?",
    body: [
      idle && notice("warn", "No job in this queue has the tenant ", h("strong", {}, name(tenant)), ". Names must match exactly, also in case."),
      h("p", {}, idle ? "Any future jobs of " : "The jobs of ", h("strong", {}, name(tenant)),
        paused ? " are delivered again." : " wait until it is resumed. Its running jobs continue, and so does publishing."),
    ],
    verb: paused ? "Resume" : idle ? "Pause anyway" : "Pause",
    async run(_, closed) {
      await retrying(() => post(paused ? "resume-tenant" : "pause-tenant", { account, stream, tenant }), () => !closed.aborted);
      return paused ? "Resumed the tenant." : `Paused the tenant${idle ? ", which has no jobs" : ""}.`;
    },
  });
}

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
    count(t.running), count(t.queued), count(t.blocked), setting(t.max_running, defaults.max_running),
    h("span", {}, setting(t.rate, defaults.rate), burst !== undefined && ", burst ", burst !== undefined && setting(t.burst, defaults.burst)),
    setting(t.weight, 1),
    h("span", {}, t.jobs !== undefined && `${integer(t.jobs)} of `, setting(t.max_jobs, defaults.max_jobs)),
  ];
}

/**
 * @param {Target} queue
 * @param {Record<string, string>} query tenant is a part of the name, and paused selects the paused tenants
 * @param {AbortSignal} signal
 * @param {(change: Record<string, string>) => void} go
 * @param {() => Promise<void>} refreshQueue
 */
export function tenantPanel(queue, { tenant = "", paused: onlyPaused = "" }, signal, go, refreshQueue) {
  const element = h("div", {}, empty("Loading…"));
  /** @param {Tenant} t */
  function control(t) {
    const verb = t.paused ? "Resume" : "Pause";
    return actionButton(verb, () => togglePause(queue, t).then(() => Promise.all([refresh(), refreshQueue()])), { "aria-label": `${verb} the tenant ${t.tenant}` });
  }
  /** @param {TenantList} list */
  function show({ tenants, defaults, omitted, partial, paused }) {
    const rows = tenants.map((t) => ({ key: t.tenant, cells: [...cellsOf(queue, t, defaults), control(t)] }));
    const unknown = tenant !== "" && !onlyPaused && !tenants.some((t) => t.tenant === tenant);
    const nothing = onlyPaused ? `No ${tenant && "such "}tenant is paused` : tenant ? "No tenant's name contains this text" : "No tenant has jobs or settings";
    patch(element,
      h("div", { class: "chips", role: "group", "aria-label": "Tenants to show" },
        choice("All", !onlyPaused, () => go({ paused: "" })),
        choice("Paused", Boolean(onlyPaused), () => go({ paused: "1" }), badge(integer(paused), paused > 0 ? "warn" : "plain"))),
      rows.length === 0 ? empty(nothing) : table("Tenants", columns, rows),
      unknown && h("p", { class: "legend", "data-key": "unknown" }, "No tenant with jobs or settings is named exactly ", h("strong", {}, name(tenant)), ". ",
        actionButton("Pause that name", () => togglePause(queue, { tenant, running: 0, queued: 0, blocked: 0 }).then(refresh), { class: "link" })),
      omitted > 0 && h("p", { class: "legend" }, `Not shown: ${plural(omitted, "tenant")} with fewer jobs. Search for a part of the name.`),
      partial && h("p", { class: "legend" }, "The queue has more tenants than this list has read. A search for the exact name finds any of them."),
      rows.length > 0 && h("p", { class: "legend" }, legend));
  }
  const refresh = poll(signal, () => get("tenants", { account: queue.account, stream: queue.stream, tenant, paused: onlyPaused }), show,
    (error) => patch(element, notice("bad", sentence(error))), every);
  return { element, update() {} };
}
