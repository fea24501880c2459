// The holds that workers have put on a queue's consumers and tenants.

import { post } from "./api.js";
import { confirm } from "./dialog.js";
import { h } from "./dom.js";
import { plural } from "./format.js";
import { moment, name, notice, table } from "./widgets.js";

/** @import { Consumer, Target } from "./types.js" */
/** @typedef {(text: string, label: string, act: () => ReturnType<typeof confirm>) => HTMLElement} Control */

/** @param {string} tenant */
const tenantName = (tenant) => (tenant ? name(tenant) : h("em", {}, "jobs without a tenant"));

/**
 * @param {Target} queue
 * @param {string} consumer
 * @param {string} tenant
 */
const liftOne = (queue, consumer, tenant) =>
  confirm({
    title: "Lift the hold?",
    body: [h("p", {}, "The hold on ", h("strong", {}, tenantName(tenant)), " ends at once. A worker can ask for a new one.")],
    verb: "Lift",
    async run() {
      await post("lift", { ...queue, consumer, tenant });
      return "Lifted the hold.";
    },
  });

/**
 * @param {Target} queue
 * @param {string} consumer
 */
const liftAll = (queue, consumer) =>
  confirm({
    title: "Lift all holds?",
    body: [h("p", {}, "Every hold and any pause of ", h("strong", {}, name(consumer)), " ends at once. A worker can ask for a new hold.")],
    verb: "Lift all",
    async run() {
      await post("resume", { ...queue, consumer });
      return "Lifted all holds.";
    },
  });

/**
 * @param {Target} queue
 * @param {Consumer} consumer
 * @param {Control} control makes the button of an action
 */
export function holdsOf(queue, { name: consumer, holds }, control) {
  if (!holds) return [];
  const { until, tenant_count: held, tenants = [] } = holds;
  const rows = tenants.map(({ tenant, until: end }) => ({
    key: `tenant ${tenant}`,
    cells: [tenantName(tenant), moment(end), control("Lift", `Lift the hold on ${tenant || "jobs without a tenant"}`, () => liftOne(queue, consumer, tenant))],
  }));
  return [
    notice("warn", "At a worker's request, the consumer ", h("strong", {}, name(consumer)), " holds back ",
      ...(until ? ["all jobs, and continues ", moment(until)] : [`the jobs of ${plural(held, "tenant")}`]), ". ",
      held > tenants.length && `The table shows ${tenants.length} of ${plural(held, "held tenant")}. `,
      control("Lift all", `Lift all holds of ${consumer}`, () => liftAll(queue, consumer))),
    rows.length > 0 && h("div", { class: "card" }, table(`Holds of ${consumer}`, ["Held tenant", "Continues", ""], rows)),
  ];
}
