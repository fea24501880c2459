// A webhook's link stores an event once, and two further links approve its job and follow its output.
// Output:
// 202 {"seq":1,"duplicate":false}
// 202 {"seq":1,"duplicate":true}
// 403
// true
// ["approved: true"]
import { execFileSync, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { Holdfast, LinkSigner } from "@holdfast-mq/client";

const { QUEUE } = process.env;
const secret = execFileSync("holdfast", ["secret", "new"], { encoding: "utf8" }).trim();
execFileSync("holdfast", ["queue", "add", QUEUE]);
const gateway = spawn("sh", ["-c", "exec holdfast http --listen 127.0.0.1:0 2>&1"], {
  env: { ...process.env, HOLDFAST_LINK_SECRET: secret },
});
let address;
for await (const line of createInterface(gateway.stdout)) {
  address = /Listening on \D*(127\.0\.0\.1:\d+)/.exec(line)?.[1];
  if (address) break;
}
const links = new LinkSigner(`http://${address}`, secret);
const post = (link, body) => fetch(link, { method: "POST", body, headers: { "Content-Type": "application/json" } });

const holdfast = new Holdfast();
const queue = holdfast.queue(QUEUE);
queue.workflow("order", async (_, job) => job.emit("status", `approved: ${await job.waitFor("approval", "1m")}`));
queue.worker();

const hook = await links.sign("POST", [QUEUE, "tasks", "order"], "1h", { id_field: "event.id" });
for (const copy of [1, 2]) {
  const reply = await post(hook, JSON.stringify({ event: { id: "e1" }, copy }));
  console.log(reply.status, JSON.stringify(await reply.json()));
}
const approve = await links.sign("POST", [QUEUE, "jobs", 1, "signals", "approval"], "1h", { value: "true" });
console.log((await post(approve.replace("value=true", "value=false"))).status);
console.log((await post(approve)).ok);
const events = await fetch(await links.sign("GET", [QUEUE, "jobs", 1, "events"], "1h", { topics: ["status"] }));
const data = [...(await events.text()).matchAll(/^data: (.*)/gm)].map(([, json]) => JSON.parse(json));
console.log(JSON.stringify(data.filter((line) => line.topic === "status").map((line) => line.value)));
gateway.kill();
await holdfast.close();
