// The redrive of dead letters. The server leaves a workflow that would die of a saved failure again, or whose failure task may
// have undone its steps. The dialog for one job then begins with the choice, and any other is followed by a second dialog.

import { apply, strong, subject } from "./actions.js";
import { get, post, retrying } from "./api.js";
import { jobLinks, linkJobs, namedJobLink } from "./describe.js";
import { confirm, resultView } from "./dialog.js";
import { h, patch } from "./dom.js";
import { integer, plural, sentence } from "./format.js";
import { notice } from "./widgets.js";

/** @import { Result, Work } from "./dialog.js" */
/** @import { Child } from "./dom.js" */
/** @import { Action, Choice, Job, Outcome, Preview, QueueDetail, Target } from "./types.js" */

/**
 * The job in the only letter of a redrive, and a step of it to repeat.
 * @typedef {{ queue: QueueDetail, job: Job, step?: string }} DeadJob
 */

/** The most warnings that are shown. */
const maxWarnings = 10;

/** The most choices in one reply of the server. */
const maxChoices = 256;

/** The labels of the options that the server's warnings name as flags. */
const optionLabels = new Map([["--retry-failed", "Retry failed"], ["--restart", "Restart"], ["--replay", "Replay"], ["--forget", "Step to forget"]]);

/** The ways to treat saved steps, by the member of the request. They exclude each other. */
const modes = {
  "": "Continue: keep the saved steps",
  retry_failed: "Retry failed: try the step that the job died of again",
  restart: "Restart: run all steps again, because a later step has undone earlier work",
  replay: "Replay: keep the failure, because the code now catches it",
};

const undoneModes = new Map([
  ["", "Continue: keep the saved steps, because the failure task has not undone them"],
  ["restart", "Restart: run all steps again, because the failure task has undone them"],
]);

/**
 * Whether a failure task may have undone the saved steps of a dead job.
 * @param {Job} [job]
 */
const isUndone = (job) => Boolean(job?.failure_seq && (job.workflow || job.saved?.some(({ kind }) => kind !== "signal")));

/**
 * Words a warning for the console. The quoted names of steps stay as they are.
 * @param {string} text
 */
export const redriveWarning = (text) =>
  sentence(text.replace(/"(?:\\.|[^"\\])*"|--[a-z-]+/g, (word) => (optionLabels.has(word) ? `the option ${optionLabels.get(word)}` : word)));

/** @param {string[]} warnings */
const warningList = (warnings) =>
  warnings.length > 0 && h("div", { class: "stack warnings", tabindex: "0" }, ...warnings.map((text) => notice("warn", redriveWarning(text))));

/**
 * A plain redrive would be skipped for either cause, so the user must then choose.
 * @param {boolean} replays whether the job would die of a saved failure again
 * @param {boolean} undone whether a failure task may have undone its steps
 */
function modeField(replays, undone) {
  const required = replays || undone;
  const offered = Object.entries(modes).filter(([value]) => (replays ? value : !undone || value === "" || value === "restart"));
  const radios = offered.map(([value, text]) => ({
    text: (undone && undoneModes.get(value)) || text, input: h("input", { type: "radio", name: "mode", value, required, checked: !required && !value }),
  }));
  const chosen = () => radios.find(({ input }) => input.checked)?.input.value;
  return {
    element: h("fieldset", { "aria-label": "Saved steps" }, ...radios.map(({ text, input }) => h("label", { class: "check" }, input, text))),
    members: () => ({ retry_failed: chosen() === "retry_failed", restart: chosen() === "restart", replay: chosen() === "replay" }),
  };
}

/**
 * @param {Outcome} outcome
 * @param {number} [selected] how many letters the request has named
 */
function summarize({ redriven, skipped, relatives = 0, resumed = 0, already = 0, first_seq: first, last_seq: last }, selected) {
  const gone = selected ? selected - (redriven - relatives) - skipped - already : 0;
  return [
    `Redrove ${plural(redriven, "dead letter")}${relatives > 0 ? `, including ${plural(relatives, "relative")}` : ""}.`,
    first && (first === last ? `The new job is ${first}.` : `The new jobs are between job ${first} and job ${last}.`),
    resumed > 0 && `Resumed ${plural(resumed, "cancelled descendant")}.`,
    skipped > 0 && `Skipped ${integer(skipped)}.`,
    gone > 0 && `Already gone: ${integer(gone)}.`,
    already > 0 && `Already back with a relative: ${integer(already)}.`,
  ].filter(Boolean).join(" ");
}

/** @param {Outcome} outcome */
const explain = ({ skipped, why, warnings = [] }) => [
  ...(skipped > 0 ? [why ? `Skipped, because ${why}.` : "The leader has changed. Redrive again to see why letters are skipped."] : []),
  ...warnings.slice(0, maxWarnings).map(({ text }) => redriveWarning(text)),
  ...(warnings.length > maxWarnings ? [`${plural(warnings.length - maxWarnings, "more warning")} not shown.`] : []),
];

/**
 * Leaves out the choices that an ancestor's choice covers. To restart both would run the descendant twice.
 * @param {Choice[]} choices
 */
function topmost(choices) {
  const byLetter = new Map(choices.map((choice) => [choice.letter, choice]));
  return [...byLetter.values()].filter(({ ancestors = [] }) => !ancestors.some((letter) => byLetter.has(letter)));
}

/**
 * The option to include the furthest ancestor of a job that is dead too.
 * @param {DeadJob} [dead]
 */
function ancestorField(dead) {
  const [element, box] = [h("div"), h("input", { type: "checkbox", checked: true })];
  /** @type {string | undefined} */
  let letter;
  /** @type {Work} */
  async function prepare(_, closed) {
    if (!dead?.job.parent) return "Redrive";
    const { queue, job: { parent } } = dead;
    const { ancestors } = await retrying(() => get("relatives", { account: queue.account, stream: queue.stream, parent }), () => !closed.aborted);
    const top = ancestors.find((_, i) => ancestors.slice(i).every((m) => m.job?.dead_seq));
    letter = top?.job?.dead_seq;
    patch(element, top && h("label", { class: "check" }, box, h("span", {}, "Also redrive its dead ancestor ", namedJobLink(queue, top))));
    return "Redrive";
  }
  return { element, prepare, letter: () => (box.checked ? letter : undefined) };
}

/** @type {(queue: Target, jobs: string[]) => HTMLElement} */
const undoneNote = (queue, jobs) =>
  h("p", {}, "The failure task of ", ...jobLinks(queue, jobs), " has run or will run, and may undo the saved steps. Check what it does before you choose.");

/**
 * Redrives a dead job. If a dead ancestor has a failure task, the job can come back only with that ancestor.
 * @param {QueueDetail} queue
 * @param {Job} job
 * @param {Preview[] | undefined} ancestors
 * @param {Child} note
 */
export function redriveJob(queue, job, ancestors = [], note) {
  const target = { account: queue.account, stream: queue.stream };
  const top = ancestors.find((m, i) => isUndone(m.job) && ancestors.slice(i).every((below) => below.job?.dead_seq));
  if (!top?.job) return redrive(target, [job.dead_seq ?? ""], note, { queue, job });
  const why = h("p", {}, `Job ${job.seq} can come back only with its dead ancestor `, namedJobLink(queue, top), ".");
  return redrive(target, [top.job.dead_seq ?? ""], why, { queue, job: top.job });
}

/**
 * Redrives the letter in a row of a list.
 * @param {QueueDetail} queue
 * @param {Preview} letter
 * @param {Child} note
 */
export async function redriveLetter(queue, { seq, dead, headers }, note) {
  const target = { account: queue.account, stream: queue.stream };
  // The choice comes first if the job is known. Otherwise it follows the redrive.
  const mayBeUndone = headers.some(([header]) => /^holdfast-(dead-failure|parent)$/i.test(header));
  const job = mayBeUndone ? (await get("job", { ...target, seq: dead?.job ?? "" }).catch(() => null))?.job : undefined;
  const relatives = job?.parent ? await get("relatives", { ...target, parent: job.parent }).catch(() => undefined) : undefined;
  if (document.querySelector("dialog[open]")) return undefined; // a second click has opened it meanwhile
  const needsChoice = job?.dead_seq === seq && [job, ...(relatives?.ancestors ?? []).map((m) => m.job)].some(isUndone);
  return needsChoice ? redriveJob(queue, job, relatives?.ancestors, note) : redrive(target, [seq], note);
}

/**
 * Moves the selected dead letters back to the queue, or all of them.
 * @param {Target} queue
 * @param {string[]} [seqs]
 * @param {Child} [note] what they have in common
 * @param {DeadJob} [dead]
 */
export async function redrive(queue, seqs, note, dead) {
  const warnings = dead?.step ? [] : (dead?.job.redrive_warnings ?? []);
  const [replays, undone] = [warnings.some((text) => text.includes("--replay")), isUndone(dead?.job)];
  const mustChoose = replays || undone;
  const [mode, ancestor] = [modeField(replays, undone), ancestorField(dead)];
  const [force, relatives] = [h("input", { type: "checkbox" }), h("input", { type: "checkbox", checked: true })];
  const step = h("input", { autocomplete: "off", spellcheck: "false", placeholder: "Optional", value: dead?.step });
  mode.element.onchange = () => (step.disabled = mode.members().restart); // a restart forgets every step
  /** @type {{ choices: Choice[], result: Result, more: boolean, redriven: number, replays: boolean } | undefined} */
  let undecided;
  /** @type {Choice[]} the letters that wait for the choice about their failure tasks */
  let undoneLetters = [];
  /** @type {Set<string>} the letters that the user has chosen to continue despite their failure tasks */
  const forced = new Set();

  /** @type {(action: Action) => Promise<Outcome>} */
  const repeatStep = (action) => post("redrive", { ...action, seq: seqs?.[0], job: dead?.job.seq, forget: step.value });

  /**
   * Redrives the ancestor too. It returns the result, unless a choice remains.
   * @type {(done: Outcome, letters: string[] | undefined, closed: AbortSignal) => Promise<Result | undefined>}
   */
  async function complete(done, letters, closed) {
    const top = done.skipped === 0 ? ancestor.letter() : undefined;
    // The options are for the job alone: forcing its ancestor could continue an order that has been refunded.
    const above = top && !letters?.includes(top) ? await apply("redrive", { ...queue, relatives: relatives.checked }, [top], () => {}, closed) : undefined;
    if (above) done.warnings = done.warnings?.filter(({ letter }) => letter !== top);
    const result = {
      summary: linkJobs(queue, summarize(done, letters?.length) + (above ? ` Its ancestor: ${summarize(above, 1)}` : "")),
      details: [...explain(done), ...(above ? explain(above) : [])].map((text) => linkJobs(queue, text)),
    };
    const { choices: replaying = [], undone: skipped = [] } = above ?? done;
    undoneLetters = [...undoneLetters.filter(({ letter }) => !letters?.includes(letter)), ...skipped];
    const choices = replaying.length > 0 ? replaying : undoneLetters;
    if (choices.length === 0 || closed.aborted) return result;
    const more = !letters && choices.length === maxChoices;
    undecided = { choices: topmost(choices), result, more, redriven: done.redriven, replays: replaying.length > 0 };
    return undefined;
  }

  /** @param {NonNullable<typeof undecided>} question */
  function choose({ choices, result, more, redriven, replays }) {
    const [choice, letters] = [modeField(replays, !replays), choices.map(({ letter }) => letter)];
    const selected = letters.every((letter) => !seqs || seqs.includes(letter));
    const repeats = step.value !== "" && redriven === 0;
    const reasons = h("div");
    /**
     * The result has no warning about an ancestor that was not selected.
     * @type {Work}
     */
    async function explainAncestor(_, closed) {
      const m = await retrying(() => get("job", { ...queue, seq: choices[0].job }), () => !closed.aborted);
      patch(reasons, warningList(m?.job?.redrive_warnings ?? []));
      return "Redrive";
    }
    return confirm({
      title: `How should ${choices.length === 1 ? `job ${choices[0].job}` : plural(choices.length, "workflow")} continue?`,
      body: [
        ...(selected || redriven > 0 || seqs?.length !== 1 ? resultView(result) : [h("p", {}, "Nothing was redriven, because the job can come back only with its ancestor.")]),
        replays
          ? h("p", {}, "A redrive would make ", ...jobLinks(queue, choices.map(({ job }) => job)), " die of a saved failure again, because ",
            "another call began after the failure. Check in the timeline whether that call has undone earlier work.")
          : undoneNote(queue, choices.map(({ job }) => job)),
        reasons, choice.element,
        repeats && !selected && h("p", { class: "muted" }, "Retry failed also repeats the step ", strong(step.value), "."),
        more && h("p", { class: "muted" }, `This choice covers the first ${integer(maxChoices)} letters. Redrive again for any others.`),
      ],
      verb: "Redrive",
      prepare: selected ? undefined : explainAncestor,
      async run(report, closed) {
        if (!replays && !choice.members().restart) for (const letter of letters) forced.add(letter);
        const forces = (selected && force.checked) || (!choice.members().restart && letters.every((letter) => forced.has(letter)));
        const action = { ...queue, ...choice.members(), force: forces, relatives: relatives.checked };
        if (repeats && selected && !action.restart) return complete(await repeatStep(action), letters, closed);
        if (repeats && action.retry_failed) {
          // The ancestor would bring this job back with the step. So the job goes first, although its failure still counts as handled.
          const own = await repeatStep({ ...action, force: force.checked || !dead?.job.failure_seq });
          if (own.skipped > 0) return { summary: [summarize(own)], details: explain(own).map((text) => [text]) };
        }
        return complete(await apply("redrive", action, letters, report, closed), letters, closed);
      },
    });
  }

  await confirm({
    title: `Redrive ${dead ? `job ${dead.job.seq}` : seqs ? subject(seqs, "dead letter") : "all dead letters"}?`,
    body: [
      note,
      dead?.step && h("p", {}, "It forgets the step ", strong(dead.step), " and runs it again, with its side effects."),
      seqs?.length === 1
        ? h("p", {}, "It returns to ", strong(queue.stream), " as a new job, with the dead children and dependencies that it needs.")
        : h("p", {}, "They return to ", strong(queue.stream), " as new jobs, oldest first, with the dead children and dependencies that they need."),
      ancestor.element,
      warningList(warnings),
      undone && undoneNote(queue, [dead?.job.seq ?? ""]),
      mustChoose && mode.element,
      h("details", { class: "options", open: warnings.length > 0 && !mustChoose }, h("summary", {}, "Options"),
        !mustChoose && mode.element,
        h("label", { class: "check" }, force, "Force: even if a parent or a failure task has handled the failure"),
        h("label", { class: "check" }, relatives, "Relatives: include the dead children and dependencies"),
        dead?.job.timeline && h("label", {}, "Step to forget and run again", step)),
    ],
    verb: "Redrive",
    prepare: dead?.job.parent ? ancestor.prepare : undefined,
    async run(report, closed) {
      if (undone && !mode.members().restart) forced.add(seqs?.[0] ?? "");
      const action = { ...queue, ...mode.members(), force: force.checked || forced.size > 0, relatives: relatives.checked };
      if (step.value && !action.restart) return complete(await repeatStep(action), seqs, closed);
      return complete(await (seqs ? apply("redrive", action, seqs, report, closed) : post("redrive", action)), seqs, closed);
    },
  });
  while (undecided) {
    const question = undecided;
    undecided = undefined;
    await choose(question);
  }
}
