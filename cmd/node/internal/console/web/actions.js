// The actions on queues. Each asks first, and resolves when its dialog has closed.

import { post } from "./api.js";
import { confirm } from "./dialog.js";
import { h } from "./dom.js";
import { integer, plural } from "./format.js";
import { name } from "./widgets.js";

/** @import { Preview, Store, Target } from "./types.js" */

/** @param {string} text */
const strong = (text) => h("strong", {}, name(text));

/**
 * Moves one dead letter, or all that match a subject filter, back to the queue.
 * @param {Target} queue
 * @param {{ seq?: string, filter?: string }} selection
 */
export const redrive = (queue, { seq, filter }) =>
  confirm({
    title: seq ? `Redrive dead letter ${seq}?` : "Redrive all dead letters?",
    body: [
      h("p", {}, seq ? "It returns to " : "They return to ", strong(queue.stream),
        seq ? " as a new job." : " as new jobs, oldest first."),
      filter && h("p", {}, "Only those on ", strong(filter), " are moved."),
    ],
    verb: "Redrive",
    async run() {
      const { redriven, skipped } = await post("redrive", { ...queue, seq, filter });
      const why = "a stored job has the same unique name, or the queue no longer accepts the subject, size or priority";
      return `Redrove ${plural(redriven, "dead letter")}.${skipped > 0 ? ` Skipped ${integer(skipped)}: ${why}.` : ""}`;
    },
  });

/**
 * @param {Target} target
 * @param {Preview} message
 * @param {string} verb
 * @param {string} noun
 */
export const remove = (target, { seq, subject }, verb, noun) =>
  confirm({
    title: `${verb} ${noun} ${seq}?`,
    body: [
      h("p", {}, `The ${noun} on `, strong(subject), " is permanently removed from ", strong(target.stream), "."),
      noun === "job" && h("p", {}, "A worker that is already running it is not stopped."),
    ],
    verb: `${verb} ${noun}`,
    destructive: true,
    async run() {
      await post("cancel", { ...target, seq });
      return `Removed ${noun} ${seq}.`;
    },
  });

/**
 * Purges the messages that the user has seen counted, and none that arrive later.
 * @param {string} account
 * @param {Store} store
 * @param {string} noun
 */
export function purge(account, { stream, messages, last_seq: seq }, noun) {
  /** @type {HTMLInputElement} */
  const typed = h("input", {
    required: true, autocomplete: "off", autocapitalize: "off", spellcheck: "false",
    oninput: () => typed.setCustomValidity(typed.value.trim() === stream ? "" : "The name does not match."),
  });
  return confirm({
    title: `Purge ${plural(messages, noun)}?`,
    body: [
      h("p", {}, "Everything in ", strong(stream), ` up to sequence ${seq} is permanently removed`,
        noun === "job" ? ", including delayed jobs and schedules. No dead letters are made." : "."),
      h("p", {}, "A subject filter does not limit the purge."),
      h("label", {}, "Type the name to confirm", typed),
    ],
    verb: "Purge",
    destructive: true,
    run: async () => `Purged ${plural((await post("purge", { account, stream, seq })).purged, noun)}.`,
  });
}

/**
 * @param {Target} queue
 * @param {string} consumer
 */
export function pause(queue, consumer) {
  const choices = { "Until resumed": 0, "For 5 minutes": 300, "For 1 hour": 3600, "For 24 hours": 86400 };
  const length = h("select", {}, ...Object.entries(choices).map(([text, s]) => h("option", { value: String(s) }, text)));
  return confirm({
    title: "Pause the consumer?",
    body: [
      h("p", {}, strong(consumer), " gets no more deliveries. Work in progress continues, and so does publishing."),
      h("label", {}, "How long", length),
    ],
    verb: "Pause",
    async run() {
      await post("pause", { ...queue, consumer, seconds: Number(length.value) });
      return "Paused the consumer.";
    },
  });
}

/**
 * @param {Target} queue
 * @param {string} consumer
 */
export const resume = (queue, consumer) =>
  confirm({
    title: "Resume the consumer?",
    body: [h("p", {}, "Deliveries to ", strong(consumer), " continue at once.")],
    verb: "Resume",
    async run() {
      await post("resume", { ...queue, consumer });
      return "Resumed the consumer.";
    },
  });
