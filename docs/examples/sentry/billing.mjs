import { setTimeout } from "node:timers/promises";
import { Holdfast } from "@holdfast-mq/client";
import * as Sentry from "@sentry/node";

Sentry.init(); // reads SENTRY_DSN

const sentry = {
  run: (job, next) =>
    Sentry.withIsolationScope(async (scope) => {
      scope.setTags({ "holdfast.queue": job.queue, "holdfast.task": job.task });
      try {
        return await next();
      } catch (error) {
        if (!job.suspended) Sentry.captureException(error);
        throw error;
      }
    }),
};
const queue = new Holdfast({ middleware: [sentry] }).queue("BILLING");

queue.task("charge", async ({ user }) => {
  Sentry.setUser({ id: user });
  await setTimeout(100); // the bank
  throw new Error(`the card of ${user} was declined`);
});

await queue.work();
await Sentry.close(2000);
