// Crawls for many customers, with three calls per site. Run it with URLs to enqueue them, and without any as a worker.
import { Holdfast, RetryError } from "@holdfast-mq/client";

const queue = new Holdfast().queue("CRAWLS");

const fetchPage = queue.task("fetch", async ({ url }: { url: string }) => {
  const response = await fetch(url);
  if (response.status === 429) {
    throw new RetryError("busy", { after: response.headers.get("Retry-After"), hold: "limit" });
  }
  if (!response.ok) throw new Error(`${url} replied ${response.status}`);
  return (await response.bytes()).length;
});

const crawl = queue.workflow("crawl", async ({ urls }: { urls: string[] }, job) => {
  const pages = urls.map((url) => ({ url }));
  const sizes = await job.map("pages", fetchPage, pages, { labels: ({ url }) => ({ site: new URL(url).host }) });
  return sizes.reduce((sum, size) => sum + size, 0);
});

async function configure() {
  await queue.limit("sites").configure({ tasks: [fetchPage], by: "site", maxRunning: 3 });
  await queue.configure({ tenantMaxRunning: 2 });
  await queue.tenant("acme").configure({ maxRunning: 20 });
}

async function start(tenant: string, order: string, urls: string[]) {
  await crawl.enqueue({ urls }, { tenant, labels: { order } });
}

async function stop(tenant: string, order: string) {
  for await (const job of queue.jobs({ tenant, labels: { order } })) console.log(job.task, job.state, job.labels);
  await queue.cancel({ tenant, labels: { order } });
}

const urls = process.argv.slice(2);
if (urls.length === 0) {
  await queue.work({ concurrency: 50 });
} else {
  await configure();
  await start("acme", "17", urls);
  await start("trial", "17", urls);
  await start("trial", "18", urls);
  await stop("trial", "18");
}
