// The program of the connection thread.
import { hostname } from "node:os";
import { parentPort, receiveMessageOnPort, workerData } from "node:worker_threads";
import { LEASE_LOST, MAX_ENTRIES } from "../../codec/wire.js";
import { HoldfastError, messageOf } from "../../errors.js";
import { NatsLink } from "../../transport/link.js";
import type { Sizes } from "../../transport/transport.js";
import { Consumer } from "./consumer.js";
import { emergency } from "./emergency.js";
import { Probes } from "./probe.js";
import type { Call, FromThread, ThreadData, ToThread } from "./protocol.js";

// nats.js builds an error for every answered request. Only the messages of this thread's errors reach the application.
Error.stackTraceLimit = 0;

const { options, env, family } = workerData as ThreadData;
Object.assign(process.env, env);
const link = new NatsLink(options);
const consumers = new Map<number, Consumer>();
const probes = new Probes(family);
let sizes: Sizes = {};
const outgoing: FromThread[] = [];

/** The answers of a coalesced message cross to the application's thread together. Jobs wait for nothing. */
function post(message: FromThread): void {
  outgoing.push(message);
  if (message.op === "event" && message.event.op === "jobs") flush();
  else if (outgoing.length === 1) void Promise.resolve().then(flush);
}

function flush(): void {
  if (outgoing.length > 0) parentPort!.postMessage(outgoing.splice(0));
}

async function answer(call: Call): Promise<unknown> {
  switch (call.op) {
    case "request": {
      const reply = await link.request(call.request);
      const { messageSize, maxPayload } = link;
      if (messageSize !== sizes.messageSize || maxPayload !== sizes.maxPayload) {
        post({ op: "sizes", sizes: (sizes = { messageSize, maxPayload }) });
      }
      // The data is a view of a larger buffer, all of which would be copied.
      return reply.failure ? reply : { ...reply, data: new Uint8Array(reply.data) };
    }
    case "work": {
      const { config } = call;
      const { worker, healthListen, keepHealthPort } = config;
      config.name ??= options.name ?? `${hostname()}-${process.pid}`;
      const consumer = new Consumer(link, config, emergency, (event) => post({ op: "event", worker, event }));
      consumers.set(worker, consumer);
      const run = () => consumer.run();
      const running = healthListen === undefined ? run() : probes.serve({ healthListen, keepHealthPort }, consumer, run);
      return running.finally(() => consumers.delete(worker));
    }
    case "ask":
      return consumers.get(call.worker)?.leases.ask(call.lease, call.headers, call.body, call.suspends) ?? LEASE_LOST;
    case "problem":
      return (await link.problem()) ?? call.workers.map((worker) => consumers.get(worker)?.problem).find(Boolean);
    case "close":
      return link.close();
  }
}

function receive(message: ToThread): void {
  if (message.op === "call") {
    const { id } = message;
    return void answer(message.call).then(
      (value) => post({ op: "return", id, value }),
      (error) =>
        post({ op: "throw", id, code: error instanceof HoldfastError ? error.code : undefined, message: messageOf(error) }),
    );
  }
  const consumer = consumers.get(message.worker);
  if (message.op === "collect") consumer?.leases.collect();
  else if (message.op === "finish") consumer?.leases.finish(message.outcomes);
  else if (message.op === "progress") consumer?.leases.progress(message.lease, message.header);
  else if (message.op === "explain") consumer?.leases.explainTimeout(message.lease, message.text);
  else if (message.op === "late") consumer?.leases.replyWithoutLease(message.ack, message.body);
  else if (message.op === "stalled") consumer?.setStall(message.problem);
  else if (message.op === "resize") consumer?.resize(message.concurrency);
  else if (message.op === "versions") consumer?.setVersions(message.versions);
  else if (message.op === "stop") consumer?.stop();
  else consumer?.stop(0);
}

// Replies that are handled in one turn share a message to the server.
parentPort!.on("message", (message: ToThread) => {
  receive(message);
  for (let i = 0, next; i < MAX_ENTRIES && (next = receiveMessageOnPort(parentPort!)); i++)
    receive(next.message as ToThread);
});
