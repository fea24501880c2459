// The suite's commands about asks.
import { type Ask, type Job, LinkSigner, PermanentError, type Queue } from "@holdfast-mq/client";

export interface AskCommand {
  name: string;
  ms: number;
  value: unknown;
  tenant?: string;
  question?: unknown;
  answer?: boolean;
  integer?: boolean;
  text?: string;
  ask: string;
  gateway?: string;
}

const ofTenant = ({ tenant }: AskCommand) => (tenant === undefined ? {} : { tenant });

export async function ask(job: Job, { name, question, ms, answer, integer, text }: AskCommand): Promise<unknown> {
  const announce = async (open: Ask) => {
    if (answer === undefined) throw new Error(text);
    await open.answer(answer);
    if (text) throw new PermanentError(text);
  };
  const notify = answer !== undefined || text ? announce : undefined;
  const value = integer
    ? await job.ask(name, question, { timeout: ms, notify: () => {}, schema: (await import("zod")).int() })
    : await job.ask(name, question, { timeout: ms, notify });
  return { received: value !== undefined, value: value ?? null };
}

export async function listAsks(queue: Queue, command: AskCommand): Promise<unknown[]> {
  const signer = command.gateway && new LinkSigner(command.gateway, process.env.HOLDFAST_LINK_SECRET);
  const found: unknown[] = [];
  for await (const open of queue.asks(ofTenant(command))) {
    const { id, name, question, seq, tenant } = open;
    found.push({ id, name, question, seq, tenant, link: signer && (await open.link(signer, command.value)) });
  }
  return found;
}

export const answer = (queue: Queue, command: AskCommand) => queue.answer(command.ask, command.value, ofTenant(command));
