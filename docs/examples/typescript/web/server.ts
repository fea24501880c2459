// A web application whose page starts a job, shows its output live, and approves it.
// The application only enqueues and signs. The page gets the output from the gateway, and sends its decision there.
import { readFile } from "node:fs/promises";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { Holdfast, LinkSigner } from "@holdfast-mq/client";

const posts = new Holdfast().queue("POSTS");

/** Stands in for a language model. */
async function* model(subject: string): AsyncGenerator<string> {
  for (const token of `Dear customers, we have news. ${subject} We hope that you like it.`.split(/(?= )/)) {
    await sleep(60);
    yield token;
  }
}

const announce = posts.workflow("announce", async ({ subject }: { subject: string }, job) => {
  const draft = await job.step("draft", async () => {
    let written = "";
    for await (const token of model(subject)) {
      job.emit("token", token);
      written += token;
    }
    return written;
  });
  const approved = await job.ask("approval", "Publish the draft?", {
    timeout: "1h",
    async notify(ask) {
      job.emit("review", { draft, approve: await ask.link(links, true), discard: await ask.link(links, false) });
    },
  });
  if (!approved) return "Discarded.";
  await job.step("publish", () => console.log(`published ${JSON.stringify(draft)}`));
  return "Published.";
});

const links = new LinkSigner(process.env.GATEWAY_URL ?? "http://127.0.0.1:8222", process.env.HOLDFAST_LINK_SECRET);

async function start(subject: string): Promise<string> {
  const { seq } = await announce.enqueue({ subject });
  return links.sign("GET", ["POSTS", "jobs", seq, "events"], "2h", { topics: ["token", "review"] });
}

export type Review = { draft: string; approve: string; discard: string };

async function serve(request: IncomingMessage, response: ServerResponse): Promise<ServerResponse> {
  const reply = (status: number, type: string, body: string | Buffer) =>
    response.writeHead(status, { "Content-Type": type }).end(body);
  switch (`${request.method} ${request.url}`) {
    case "GET /":
      return reply(200, "text/html", await readFile(new URL("index.html", import.meta.url)));
    case "GET /page.js":
      return reply(200, "text/javascript", await readFile(new URL("page.js", import.meta.url)));
    case "POST /posts":
      // A real application checks its user's login here.
      if (request.headers["sec-fetch-site"] !== "same-origin") return reply(403, "text/plain", "Use the page.");
      if (Number(request.headers["content-length"] ?? Infinity) > 4096) return reply(413, "text/plain", "That is too long.");
      return reply(200, "text/plain", await start(await text(request)));
    default:
      return reply(404, "text/plain", "There is no such page.");
  }
}

const port = Number(process.env.PORT ?? 3000);
const server = createServer((request, response) => {
  serve(request, response).catch((error: unknown) => {
    console.error(error);
    response.writeHead(500).end("The request failed.");
  });
});
server.listen(port, "127.0.0.1", () => console.log(`Open http://127.0.0.1:${port}/`));
await posts.work();
server.close();
