// Updates contacts in a CRM that replies 429.
import { Holdfast, RetryError } from "@holdfast-mq/client";

const queue = new Holdfast().queue("CRM");

queue.task("sync", async ({ contact }: { contact: string }) => {
  const response = await fetch(`${process.env.CRM_URL}/contacts`, {
    method: "POST",
    body: JSON.stringify({ name: contact }),
  });
  if (response.status === 429) {
    const after = response.headers.get("Retry-After");
    throw new RetryError("the CRM is busy", { after, hold: "tenant" });
  }
  if (!response.ok) throw new Error(`the CRM replied ${response.status}`);
});

await queue.work({ concurrency: 50 });
