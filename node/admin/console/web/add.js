// The actions that store a job: adding one by hand, and running one again.

import { enqueue, NoReply, Unavailable } from "./api.js";
import { linkJobs } from "./describe.js";
import { confirm } from "./dialog.js";
import { h } from "./dom.js";
import { plural } from "./format.js";

/** @import { QueueDetail, Target } from "./types.js" */

const priorities = { Normal: "", Low: "1", High: "7", Urgent: "9" };

/** A dialog keeps its message ID, so that submitting it again after a lost reply stores nothing twice. */
const messageID = () => `console-${[...crypto.getRandomValues(new Uint32Array(2))].map((n) => n.toString(16)).join("")}`;

/** @param {string} text */
function isJSON(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** @param {QueueDetail} queue */
export function addJob({ account, stream, subjects }) {
  const plain = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
  /** @type {(label: string, field: string, attributes?: Record<string, string | boolean>) => HTMLElement} */
  const input = (label, field, attributes) => h("label", {}, label, h("input", { name: field, ...plain, ...attributes }));
  const prefix = `${stream.toLowerCase()}.`;
  const named = (subjects ?? []).some((subject) => subject.startsWith(prefix));
  const hint = h("p", { class: "muted small", hidden: true }, "This is not JSON, which the client libraries expect. It is stored as typed.");
  /** @type {HTMLTextAreaElement} */
  const payload = h("textarea", {
    name: "payload", rows: "5", placeholder: '{"to":"ada@example.com"}', ...plain,
    oninput: () => (hint.hidden = payload.value === "" || isJSON(payload.value)),
  });
  const id = messageID();
  /** @type {string | undefined} the fields of the first try that may have stored the job */
  let unanswered;
  return confirm({
    title: `Add a job to ${stream}`,
    body: [
      input(named ? "Task" : "Subject", "task", { required: true, placeholder: named ? "send" : (subjects ?? []).join(" or ") }),
      h("label", {}, "Payload", payload), hint,
      h("details", { class: "options", open: subjects?.some((subject) => subject.startsWith(`${prefix}*.`)) },
        h("summary", {}, "Options"),
        h("div", {},
          input("Delay", "delay", { placeholder: "10m" }),
          h("label", {}, "Priority",
            h("select", { name: "priority" }, ...Object.entries(priorities).map(([text, value]) => h("option", { value }, text)))),
          input("Tenant", "tenant"), input("Key", "key"), input("ID", "id"), input("Unique name", "unique"),
          input("Max. attempts", "max_attempts", { inputmode: "numeric", pattern: "[0-9]*" }))),
    ],
    verb: "Add job",
    async run() {
      const fields = Object.fromEntries([...new FormData(payload.form ?? undefined)].map(([field, value]) => [field, String(value).trim()]));
      const job = { ...fields, payload: payload.value, msg_id: id, account, stream };
      const { seq, duplicate, repeat } = await enqueue("add", job).catch((error) => {
        if (error instanceof Unavailable || error instanceof NoReply) unanswered ??= JSON.stringify(job);
        throw error;
      });
      const edited = repeat && unanswered !== JSON.stringify(job) ? " An earlier try had stored it, so it lacks your later changes." : "";
      return linkJobs({ account, stream }, duplicate ? `Nothing was added, because job ${seq} has the same ID or unique name.` : `Added job ${seq}.${edited}`);
    },
  });
}

/**
 * @param {Target} queue
 * @param {string[]} seqs of jobs that have ended
 */
export function runAgain({ account, stream }, seqs) {
  const id = messageID();
  return confirm({
    title: `Run ${seqs.length === 1 ? `job ${seqs[0]}` : plural(seqs.length, "job")} again?`,
    body: [
      h("p", {}, seqs.length === 1 ? "A new job gets its" : "New jobs get their", " task, payload, tenant, key, labels and priority, ",
        "but not the ID, batches, saved steps or custom headers."),
    ],
    verb: "Run again",
    async run() {
      const added = [];
      for (const seq of seqs.toSorted((a, b) => Number(a) - Number(b))) {
        added.push((await enqueue("rerun", { account, stream, seq, msg_id: `${id}-${seq}` })).seq);
      }
      return linkJobs({ account, stream }, `Added ${added.map((seq) => `job ${seq}`).join(", ")}.`);
    },
  });
}
