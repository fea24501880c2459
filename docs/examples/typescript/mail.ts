import { Holdfast } from "@holdfast-mq/client";

export const holdfast = new Holdfast();
export const mail = holdfast.queue("MAIL");

type Email = { to: string; subject: string };
const deliver = async (email: Email) => `sent ${email.subject} to ${email.to}`;
export const send = mail.task("send", { maxAttempts: 5, backoff: "2s" }, deliver);

export async function signUp(to: string) {
  await send.enqueue({ to, subject: "tips" }, { delay: "3d", unique: to });
  return send.enqueue({ to, subject: "welcome" }, { priority: "high" });
}

const report = mail.task("report", async (_: void, job) => (await job.results(send)).length);

export function newsletter(readers: string[]) {
  const emails = readers.map((to) => ({ to, subject: "news" }));
  return send.fanOut(emails, report);
}
