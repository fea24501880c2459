// Loads a job's descendants, as far as the user has unfolded them. At first, the path to a dead or unfinished one is unfolded.

import { get } from "./api.js";
import { sentence } from "./format.js";

/** @import { ChildPage, Job, Preview, Target } from "./types.js" */

/**
 * A job with its unfolded groups of children, by batch. The jobs of a group have a branch if they are unfolded too.
 * @typedef {{ job: Job, groups: Map<string, Group> }} Branch
 * @typedef {ChildPage & { branches: Map<string, Branch>, problem?: string }} Group
 */

/** How many children a group shows at first, after each "Show more", and at most. */
export const [firstChildren, moreChildren, maxChildren] = [8, 48, 200];

/** Nothing unfolds automatically below this level, and at the first level only this many groups do. */
const [maxDepth, firstGroups] = [8, 3];

/** @param {Job} job */
export const hasBranch = (job) => Boolean(job.workflow || job.steps);

/**
 * The batches of a job's children, those that most need attention first.
 * @param {Job} job
 */
function batchesOf({ timeline, waits = [], steps = [] }) {
  const events = timeline?.events.toReversed() ?? [];
  const batches = [...events.filter(({ state }) => state === "failed"), ...waits, ...events].flatMap(({ batch }) => batch ?? []);
  return [...new Set([...batches, ...steps])];
}

/** @param {Preview[]} children */
function mostUrgent(children) {
  const jobs = children.flatMap(({ job }) => (job && hasBranch(job) ? job : []));
  return jobs.find(({ state }) => state === "dead") ?? jobs.find(({ ended }) => !ended);
}

/** @param {Target} queue */
export function jobTree(queue) {
  /**
   * What is unfolded, by "batch NAME" or "job SEQ". An automatic choice is kept too, so that no row vanishes while it is read.
   * @type {Map<string, boolean>}
   */
  const unfolded = new Map();
  /** @type {Map<string, number>} */
  const limits = new Map();

  /** @type {(key: string, automatic: boolean) => boolean} */
  function isUnfolded(key, automatic) {
    if (automatic && !unfolded.has(key)) unfolded.set(key, true);
    return unfolded.get(key) ?? false;
  }

  /** @type {(job: Job, batch: string, path: string[]) => Promise<[string, Group]>} */
  async function loadGroup(job, batch, path) {
    /** @type {Omit<Group, "branches">} */
    const page = await get("children", { ...queue, batch, tenant: job.tenant ?? "", limit: String(limits.get(batch) ?? firstChildren) })
      .catch((error) => ({ jobs: [], more: false, problem: sentence(error) })); // the rest of the page is still of use
    const first = mostUrgent(page.jobs);
    // Otherwise each child of a running map would unfold in its turn.
    const hasChoice = first?.state !== "dead" && page.jobs.some(({ seq }) => unfolded.has(`job ${seq}`));
    const urgent = hasChoice || path.length >= maxDepth ? undefined : first;
    const open = page.jobs.filter(({ seq }) => !path.includes(seq) && isUnfolded(`job ${seq}`, seq === urgent?.seq));
    /** @type {Map<string, Branch>} */
    const branches = new Map();
    await Promise.all(open.map(async ({ seq }) => {
      const child = (await get("job", { ...queue, seq }))?.job;
      if (child) branches.set(seq, await load(child, path));
    }));
    return [batch, { ...page, branches }];
  }

  /**
   * @param {Job} job
   * @param {string[]} ancestors
   * @returns {Promise<Branch>}
   */
  async function load(job, ancestors = []) {
    const open = batchesOf(job).filter((batch, i) => isUnfolded(`batch ${batch}`, i < (ancestors.length === 0 ? firstGroups : 1)));
    return { job, groups: new Map(await Promise.all(open.map((batch) => loadGroup(job, batch, [...ancestors, job.seq])))) };
  }

  return {
    load,
    isUnfolded: (/** @type {string} */ key) => isUnfolded(key, false),
    toggle: (/** @type {string} */ key) => unfolded.set(key, !unfolded.get(key)),
    showMore: (/** @type {string} */ batch) => limits.set(batch, Math.min((limits.get(batch) ?? firstChildren) + moreChildren, maxChildren)),
  };
}

/**
 * Reports whether a workflow has continued after the failures of a map, and has not died of them either.
 * @param {Job} job
 * @param {string} batch
 * @param {Preview[]} children
 */
function hasHandled({ timeline, waits = [], state, errors }, batch, children) {
  if (!timeline || waits.some((wait) => wait.batch === batch)) return false;
  const named = state === "dead" ? [...(errors?.at(-1)?.text ?? "").matchAll(/\bjob (\d+)\b/g)].map(([, seq]) => seq) : [];
  if (children.some(({ seq }) => named.includes(seq))) return false;
  const map = timeline.events.findLast((event) => event.batch === batch && event.kind === "map");
  const acted = timeline.events.some(({ kind, names }) => kind === "acted" && names?.includes(map?.name ?? ""));
  return !map || map.state === "done" || (map.state === "failed" && acted);
}

/**
 * Finds the deepest dead job among the loaded descendants whose deaths are not handled. A child has the depth 1.
 * @param {Branch} branch
 * @returns {{ m: Preview, depth: number } | undefined}
 */
export function deepestDead({ job, groups }) {
  const found = [...groups].filter(([batch, { jobs }]) => !hasHandled(job, batch, jobs)).flatMap(([, { jobs, branches }]) => jobs.flatMap((m) => {
    const branch = branches.get(m.seq);
    const below = m.job?.state !== "done" && branch && deepestDead(branch);
    if (below) return { m: below.m, depth: below.depth + 1 };
    return m.job?.state === "dead" ? { m, depth: 1 } : [];
  }));
  return found.toSorted((a, b) => b.depth - a.depth).at(0);
}
