// The environment has variables that are meant for the application's other NATS server.
// Since: 0.4.0
// Broken: 0.5.0
// Compat: nats-variables
// Output:
// ready
import { Holdfast } from "@holdfast-mq/client";

Object.assign(process.env, { NATS_JS_DOMAIN: "hub", NATS_TLS_FIRST: "true" });
const job = await new Holdfast().queue(process.env.QUEUE).task("t").enqueue();
console.log((await job.info()).state);
