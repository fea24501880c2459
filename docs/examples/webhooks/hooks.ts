// Receives the webhooks of Stripe, GitHub and Slack. `node hooks.js links` prints the links, and `node hooks.js` works.
import { Holdfast, LinkSigner, PermanentError } from "@holdfast-mq/client";
import { verify } from "@octokit/webhooks-methods";
import { isValidSlackRequest } from "@slack/bolt";
import Stripe from "stripe";

type Webhook = { body: string; receivedAt: number };

const queue = new Holdfast().queue("HOOKS");

function readSecret(name: string): string {
  const secret = process.env[name];
  if (!secret) throw new Error(`set the variable ${name}`);
  return secret;
}

const makeSigner = () => new LinkSigner(process.env.GATEWAY_URL ?? "http://127.0.0.1:8222", process.env.HOLDFAST_LINK_SECRET);

const onEvent = queue.task("event", { timeout: "1m" }, ({ kind }: { kind: string; body: string }, job) => {
  console.log("handled", job.id, kind); // do the work here
});

const onStripe = queue.task("stripe", { timeout: "1m" }, async ({ body, receivedAt }: Webhook, job) => {
  const signature = job.headers["Stripe-Signature"] ?? "";
  const secret = readSecret("STRIPE_SECRET");
  let event: Stripe.Event;
  try {
    event = Stripe.webhooks.constructEvent(body, signature, secret, 300, undefined, receivedAt * 1000);
  } catch {
    throw new PermanentError("the signature is invalid or was too old");
  }
  await onEvent.enqueue({ kind: event.type, body }, { id: `stripe:${event.id}`, tenant: job.tenant, reuseId: true });
});

const stripeLink = () =>
  makeSigner().signTask(onStripe, "365d", { headers: ["Stripe-Signature"], body_field: "body", time_field: "receivedAt" });

const onGitHub = queue.task("github", { timeout: "1m" }, async ({ body }: { body: string }, job) => {
  const secret = readSecret("GITHUB_SECRET");
  const isGenuine = await verify(secret, body, job.headers["X-Hub-Signature-256"] ?? "").catch(() => false);
  if (!isGenuine) throw new PermanentError("the signature is invalid");
  const { "X-GitHub-Delivery": delivery, "X-GitHub-Event": kind } = job.headers;
  if (!delivery || !kind) throw new PermanentError("a header of GitHub is missing");
  await onEvent.enqueue({ kind, body }, { id: `github:${delivery}`, tenant: job.tenant, reuseId: true });
});

const gitHubLink = () =>
  makeSigner().signTask(onGitHub, "365d", {
    headers: ["X-Hub-Signature-256", "X-GitHub-Delivery", "X-GitHub-Event"],
    body_field: "body",
  });

const onSlack = queue.task("slack", { timeout: "1m" }, async ({ body, receivedAt }: Webhook, job) => {
  const isGenuine = isValidSlackRequest({
    signingSecret: readSecret("SLACK_SECRET"),
    body,
    headers: {
      "x-slack-signature": job.headers["X-Slack-Signature"] ?? "",
      "x-slack-request-timestamp": Number(job.headers["X-Slack-Request-Timestamp"]),
    },
    nowMilliseconds: receivedAt * 1000,
  });
  if (!isGenuine) throw new PermanentError("the signature is invalid or was too old");
  const callback = JSON.parse(body) as { type: string; event_id: string; event?: { type: string } };
  if (!callback.event) {
    // A notice such as app_rate_limited, which has no ID.
    const noticeId = `slack-notice:${job.headers["X-Slack-Signature"]}`;
    await onEvent.enqueue({ kind: callback.type, body }, { id: noticeId, tenant: job.tenant, reuseId: true });
    return;
  }
  const id = `slack:${callback.event_id}`;
  await onEvent.enqueue({ kind: callback.event.type, body }, { id, tenant: job.tenant, reuseId: true });
});

const slackLink = () =>
  makeSigner().signTask(onSlack, "365d", {
    headers: ["X-Slack-Signature", "X-Slack-Request-Timestamp"],
    body_field: "body",
    time_field: "receivedAt",
    echo_field: "challenge",
  });

if (process.argv[2] === "links") {
  for (const link of [stripeLink, gitHubLink, slackLink]) console.log(await link());
} else {
  await queue.work();
}
