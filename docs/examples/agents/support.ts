// An agent of the AI SDK runs as a workflow. The provider reads OPENAI_API_KEY, and optionally OPENAI_BASE_URL.
import { openai } from "@ai-sdk/openai";
import { Holdfast } from "@holdfast-mq/client";
import { runAgent } from "@holdfast-mq/client/ai";
import { tool, ToolLoopAgent } from "ai";
import { z } from "zod";

const queue = new Holdfast().queue("SUPPORT");

const refund = tool({
  inputSchema: z.object({ order: z.int() }),
  needsApproval: true,
  execute({ order }) {
    console.log(`refunding order ${order}`);
    return `Order ${order} is refunded.`;
  },
});

const agent = new ToolLoopAgent({ id: "support", model: openai.chat("gpt-4o-mini"), tools: { refund } });

queue.workflow("support", async ({ prompt }: { prompt: string }, job) => {
  const result = await runAgent(job, agent, { prompt, approvalTimeout: "1d" });
  return result.text;
});

await queue.work();
