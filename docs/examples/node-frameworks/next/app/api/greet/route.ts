import { greet } from "../../../lib/tasks";

export async function POST(request: Request) {
  const job = await greet.enqueue(await request.text());
  return new Response(await job.result({ timeout: "30s" }));
}
