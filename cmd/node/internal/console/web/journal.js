// A workflow's part of the page of a job: its saved steps, its waits, and the actions on them.

import { post } from "./api.js";
import { batchLink, dump, extent } from "./describe.js";
import { confirm } from "./dialog.js";
import { h } from "./dom.js";
import { capital, elapsed, integer, plural } from "./format.js";
import { actionButton, name, steps } from "./widgets.js";

/** @import { Job, JournalEvent, Step, Target, Timeline } from "./types.js" */

/**
 * Sends a signal or a message.
 * @param {Target} queue
 * @param {string} seq
 * @param {{ signal?: string, topic?: string }} source
 * @param {string} [text]
 */
function send(queue, seq, { signal, topic }, text) {
  const value = h("textarea", { rows: "4", spellcheck: "false" }, text);
  const id = topic && crypto.getRandomValues(new Uint32Array(4)).join("-"); // a second try of this dialog is harmless
  return confirm({
    title: `Send a ${topic ? "message" : "signal"} to job ${seq}?`,
    body: [h("p", {}, topic ? "Topic " : "Signal ", h("strong", {}, name(topic ?? signal ?? ""))), h("label", {}, "Value, as JSON", value)],
    verb: "Send",
    async run() {
      const { skipped } = await post("send", { ...queue, seq, signal, topic, message_id: id, value: value.value || "null" });
      return skipped > 0 ? "The job has it already, so this repeat was ignored." : "Sent it.";
    },
  });
}

/**
 * @param {Target} queue
 * @param {string} seq
 */
export function forget(queue, seq) {
  const step = h("input", { required: true, autocomplete: "off", spellcheck: "false" });
  return confirm({
    title: `Forget a step of job ${seq}?`,
    body: [h("p", {}, "The step runs again now, with its side effects. Later steps keep their saved values."), h("label", {}, "Step", step)],
    verb: "Forget",
    destructive: true,
    async run() {
      await post("forget", { ...queue, seq, forget: step.value });
      return "Forgot the step.";
    },
  });
}

const tones = new Map([["done", "good"], ["failed", "bad"], ["retrying", "warn"], ["quarantined", "warn"], ["busy", "warn"]]);

/** @param {JournalEvent} event */
const title = ({ kind, name: label }) => h("span", {}, name(kind === "any" ? "Wait" : capital(kind)), label && " ", label && name(label));

/**
 * The events of the current page of the journal.
 * @param {Target} queue
 * @param {Job} job
 * @param {() => unknown} refresh
 * @returns {Step[]}
 */
export const journalSteps = (queue, job, refresh) => (job.timeline?.events ?? []).map((event) => {
  const { time, kind, state, status, took_ms: took, batch, error, value } = event;
  const resend = () => send(queue, job.seq, event, value?.binary ? "" : value?.text).then(refresh);
  return {
    time, tone: tones.get(state ?? kind) ?? "plain", title: title(event),
    body: [
      h("p", { class: "muted small" }, name(capital(status || "saved")), took !== undefined && ` · took ${elapsed(took / 1000)}`,
        batch && " · ", batch && batchLink(queue, batch, job.tenant)),
      error && (kind === "step" && state === "done"
        ? h("p", { class: "muted small" }, "Earlier error: ", name(error)) : h("p", { class: "failure" }, name(error))),
      value && dump(value),
      value && value.shown < value.size && h("p", { class: "muted small" }, extent(value)),
      kind === "quarantined" && !job.ended && actionButton("Send again", resend),
    ],
  };
});

/**
 * The job's open waits and unread messages.
 * @param {Target} queue
 * @param {Job} job
 * @param {() => unknown} refresh
 * @returns {Step[]}
 */
export const pendingSteps = (queue, job, refresh) => [
  ...(job.waits ?? []).map(({ name: label, text, until, batch, retry, signals = [], topics = [] }) => ({
    time: until ? new Date(until).toISOString() : "", tone: `${retry ? "warn" : "active"} future`, title: name(label),
    body: [
      h("p", { class: "muted small" }, "Waits for ", name(text), batch && " · ", batch && batchLink(queue, batch, job.tenant)),
      h("div", { class: "buttons" },
        ...signals.map((signal) => actionButton(`Signal ${signal}`, () => send(queue, job.seq, { signal }).then(refresh))),
        ...topics.map((topic) => actionButton(`Send to ${topic}`, () => send(queue, job.seq, { topic }).then(refresh)))),
    ],
  })),
  ...Object.entries(job.unread ?? {}).map(([topic, n]) => ({
    time: "", tone: job.ended ? "warn" : "plain", title: h("span", {}, plural(n, "unread message"), " on ", name(topic)),
    body: (job.unread_messages ?? []).filter((message) => message.topic === topic).map(({ value }) => dump(value)),
  })),
];

/**
 * @param {Timeline} page
 * @param {(from: string) => unknown} go gets the first entry, or "" for the newest page, which follows the job
 */
export const journalPager = ({ first, last, entries, limit, omitted = 0 }, go) =>
  steps(`Entries ${integer(first)}–${integer(last)} of ${integer(entries)}`,
    first > omitted + 1 && (() => go(String(Math.max(first - limit, omitted + 1)))),
    last > 0 && last < entries && (() => go(last + limit < entries ? String(last + 1) : "")));
