// A workflow's part of the page of a job: its waits, and the actions on its steps and waits.

import { post } from "./api.js";
import { askBody } from "./asks.js";
import { dump } from "./describe.js";
import { confirm } from "./dialog.js";
import { h } from "./dom.js";
import { integer, plural } from "./format.js";
import { redrive } from "./redrive.js";
import { actionButton, button, name } from "./widgets.js";

/** @import { Job, JournalEvent, QueueDetail, Step, Target, Timeline } from "./types.js" */

/**
 * Sends a signal or a message.
 * @param {Target} queue
 * @param {string} seq
 * @param {{ signal?: string, topic?: string }} source
 * @param {string} [text]
 */
function send({ account, stream }, seq, { signal, topic }, text) {
  const value = h("textarea", { rows: "4", spellcheck: "false" }, text);
  const id = topic && crypto.getRandomValues(new Uint32Array(4)).join("-"); // a second try of this dialog is harmless
  return confirm({
    title: `Send a ${topic ? "message" : "signal"} to job ${seq}?`,
    body: [h("p", {}, topic ? "Topic " : "Signal ", h("strong", {}, name(topic ?? signal ?? ""))), h("label", {}, "Value, as JSON", value)],
    verb: "Send",
    async run() {
      const { skipped } = await post("send", { account, stream, seq, signal, topic, message_id: id, value: value.value || "null" });
      return skipped > 0 ? "The job has it already, so this repeat was ignored." : "Sent it.";
    },
  });
}

/**
 * Whether a job can repeat a step now: it waits, or has a dead letter.
 * @param {Job} job
 */
export const mayRepeat = (job) => (job.ended ? Boolean(job.dead_seq) && !job.redriven_as : job.state !== "running" && job.state !== "dead");

/**
 * Makes a job forget a step, so that it runs again. A dead job is redriven for that.
 * @param {QueueDetail} queue
 * @param {Job} job
 * @param {string} [step] without it, the dialog asks for the name
 */
export function repeatStep(queue, job, step) {
  const [{ account, stream }, { seq, dead_seq: letter }] = [queue, job];
  if (letter) return redrive({ account, stream }, [letter], undefined, { queue, job, step });
  const typed = h("input", { required: true, autocomplete: "off", spellcheck: "false", value: step });
  return confirm({
    title: `Repeat a step of job ${seq}?`,
    body: [
      h("p", {}, "The job forgets the step", step && " ", step && h("strong", {}, name(step)),
        " and runs it again now, with its side effects. Later steps keep their saved values."),
      !step && h("label", {}, "Step", typed),
    ],
    verb: "Repeat",
    destructive: true,
    async run() {
      await post("forget", { account, stream, seq, forget: step ?? typed.value });
      return "The step runs again.";
    },
  });
}

/**
 * The button in an event's row of the timeline.
 * @param {QueueDetail} queue
 * @param {Job} job
 * @param {JournalEvent} event
 * @param {() => unknown} refresh
 */
export function eventButton(queue, job, event, refresh) {
  const { kind, state, value, name: step = "" } = event;
  if (kind === "quarantined" && !job.ended && !event.ask) {
    return actionButton("Send again", () => send(queue, job.seq, event, value?.binary ? "" : value?.text).then(refresh));
  }
  const [source, ...others] = state === "waiting" ? awaitedSources({ waits: job.waits?.filter((wait) => wait.name === step) }) : [];
  if (source && others.length === 0) return actionButton("Send", () => send(queue, job.seq, source).then(refresh), { "aria-label": `Send to the wait ${step}` });
  if (kind !== "step" || state === "retrying" || (job.ended && !mayRepeat(job))) return undefined;
  return actionButton("Repeat", mayRepeat(job) && (() => repeatStep(queue, job, step).then(refresh)),
    { "aria-label": `Repeat ${step}`, title: mayRepeat(job) ? undefined : "A step can be repeated once the job waits" });
}

/**
 * The signals and topics that a job waits for.
 * @param {Pick<Job, "waits" | "waiting_for_signal">} [job]
 * @returns {{ signal?: string, topic?: string }[]}
 */
export function awaitedSources({ waits = [], waiting_for_signal: awaited } = {}) {
  const signals = new Set([awaited ?? [], ...waits.map((wait) => wait.signals ?? [])].flat());
  const topics = new Set(waits.flatMap((wait) => wait.topics ?? []));
  return [...[...signals].map((signal) => ({ signal })), ...[...topics].map((topic) => ({ topic }))];
}

/**
 * @param {Target} queue
 * @param {string} seq
 * @param {{ signal?: string, topic?: string }} source
 * @param {(action: Promise<unknown>) => unknown} after
 */
export const sendButton = (queue, seq, source, after) =>
  actionButton(source.topic ? `Send to ${source.topic}` : `Signal ${source.signal}`, () => after(send(queue, seq, source)));

/**
 * The job's open asks, other waits and unread messages.
 * @param {Target} queue
 * @param {Job} job
 * @param {(action: Promise<unknown>) => unknown} after
 * @returns {Step[]}
 */
export const pendingSteps = (queue, job, after) => [
  ...(job.asks ?? []).map((ask) => ({
    time: ask.deadline ?? "", tone: "active future", title: name(ask.name),
    body: [h("p", { class: "muted small" }, "Waits for an answer"), ...askBody(queue, ask, after)],
  })),
  // The timeline shows a wait for children.
  ...(job.waits ?? []).filter(({ batch, ask }) => !batch && !ask).map(({ name: label, text, until, retry, signals = [], topics = [] }) => ({
    time: until ? new Date(until).toISOString() : "", tone: `${retry ? "warn" : "active"} future`, title: name(label),
    body: [
      h("p", { class: "muted small" }, "Waits for ", name(text)),
      h("div", { class: "buttons" }, ...signals.map((signal) => sendButton(queue, job.seq, { signal }, after)),
        ...topics.map((topic) => sendButton(queue, job.seq, { topic }, after))),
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
export function journalPager({ first, last, entries, limit, omitted = 0 }, go) {
  const [earlier, later] = [first > omitted + 1, last > 0 && last < entries];
  return (earlier || later) && h("div", { class: "pager", "data-key": "pager" },
    h("span", {}, `Entries ${integer(first)}–${integer(last)} of ${integer(entries)}`),
    button("First", earlier && (() => go(String(omitted + 1)))),
    button("Previous", earlier && (() => go(String(Math.max(first - limit, omitted + 1))))),
    button("Next", later && (() => go(last + limit < entries ? String(last + 1) : ""))),
    button("Last", later && (() => go(""))));
}
