// A subclass of RetryError holds the queue. Its job uses an attempt, and a redrive and a resume finish both jobs.
// Output:
// dead 3600000
// hold
// sent sent
import { Holdfast, RetryError } from "@holdfast-mq/client";

class RateLimited extends RetryError {
  constructor(seconds) {
    super("too many requests", { after: seconds * 1000, hold: "queue", usesAttempt: true });
  }
}

const holdfast = new Holdfast();
const queue = holdfast.queue(process.env.QUEUE);
let rejection = new RateLimited(3600);
const send = queue.task("send", () => (rejection ? Promise.reject(rejection) : "sent"));
queue.worker();

const first = await send.enqueue(null, { maxAttempts: 1 });
console.log(await first.result().catch((error) => error.code), rejection.after);
const second = await send.enqueue(null);
console.log((await second.info()).heldBy);
rejection = undefined;
await first.redrive();
await queue.resume();
console.log(await first.result(), await second.result());
await holdfast.close();
