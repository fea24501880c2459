// Reads what a failed job has saved, for its failure job.
import { decodeResult, readBatch, type ResultPage } from "../codec/results.js";
import { History, type Saved } from "./history.js";
import type { Host } from "./host.js";
import { addPage, requestLines } from "./journal.js";

interface FailedWork {
  steps: Record<string, unknown>;
  children: Record<string, Record<number, unknown>>;
}

export async function readFailedWork(host: Host): Promise<FailedWork> {
  const history = new History();
  for (let from = 0, added = 1; added > 0; from += added) {
    added = addPage(history, await requestLines(host, `+READ ${from} failure`));
  }
  const steps = Object.entries(history.values());
  const children: [string, Record<number, unknown>][] = [];
  for (const map of history.maps()) {
    const { members } = await readChildren(host, history, map);
    const done = members.filter(({ state }) => state === "done");
    if (done.length === map.count) {
      steps.push([map.name, done.map(resultOrNull)]);
    } else {
      children.push([map.name, Object.fromEntries(done.map((member) => [member.position, resultOrNull(member)]))]);
    }
  }
  return { steps: Object.fromEntries(steps), children: Object.fromEntries(children) };
}

async function readChildren(host: Host, history: History, { batch = "", count }: Saved) {
  const saved = history.members(batch);
  if (saved || !count) return { members: saved ?? [] };
  return readBatch(async (from) => {
    const answer = await host.ask(`+RESULTS ${from} ${batch}`);
    if (answer.startsWith("+RESULTS ")) return JSON.parse(answer.slice("+RESULTS ".length)) as ResultPage;
    if (answer.startsWith("-ERR bad batch")) return {};
    throw host.stopped ?? new Error(`the server replied "${answer}" to +RESULTS`);
  });
}

/** A result that is not JSON must not keep the failure task from undoing the rest. */
function resultOrNull(member: { seq: number; result?: string }): unknown {
  try {
    return decodeResult(member);
  } catch {
    return null;
  }
}
