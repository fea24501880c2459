// The errors of HTTP clients store their codes, and nothing of the request. The application's own keep their data.
// Output:
// axios task ERR_BAD_RESPONSE 503 safe
// axios step ERR_BAD_RESPONSE 503 safe
// got task ERR_NON_2XX_3XX_RESPONSE 503 safe
// got step ERR_NON_2XX_3XX_RESPONSE 503 safe
// wrapped task sold_out Try tomorrow safe
// wrapped step sold_out Try tomorrow safe
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { Holdfast } from "@holdfast-mq/client";
import axios from "axios";
import got from "got";

const echo = createServer((request, response) => {
  response.writeHead(503, { "content-type": "application/json", "x-echo": request.url });
  request.pipe(response);
});
await once(echo.listen(0, "127.0.0.1"), "listening");
const url = `http://127.0.0.1:${echo.address().port}/swordfish?q=swordfish`;
const json = { login: "swordfish", password: "swordfish", card: 987654321098 };
const headers = { "x-custom": "swordfish" };

class SoldOut extends Error {}
const calls = {
  axios: () => axios.post(url, json, { headers, proxy: false }),
  got: () => got.post(url, { json, headers, retry: { limit: 0 } }),
  wrapped: () =>
    calls.axios().catch((original) => {
      throw Object.assign(new SoldOut(), { code: "sold_out", advice: "Try tomorrow", token: "swordfish", original });
    }),
};

const queue = new Holdfast().queue(process.env.QUEUE);
const children = {
  task: queue.task("task", { maxAttempts: 1 }, (name) => calls[name]()),
  step: queue.workflow("step", { maxAttempts: 1 }, (name, job) => job.step("call", calls[name])),
};
const parent = queue.workflow("parent", async ([name, kind], job) => {
  const [{ reason }] = await job.map("child", children[kind], [name], { settled: true });
  return { seq: reason.cause.seq, fields: reason.fields };
});

const worker = queue.worker();
for (const name of Object.keys(calls)) {
  for (const kind of Object.keys(children)) {
    const { seq, fields } = await (await parent.enqueue([name, kind])).result();
    const info = JSON.parse(execFileSync("holdfast", ["job", "info", queue.name, String(seq), "--json"]));
    const stored = JSON.stringify([fields, info.errors.map((error) => error.fields), info.journal]);
    // The message of got has the URL, in which only credentials are masked.
    const leaks = /swordfish|987654321098/.test(stored.replace(/\\"message\\":\\"Request failed[^"]*/, ""));
    const detail = fields.advice ?? fields.response?.status ?? fields.response?.statusCode;
    console.log(name, kind, fields.code, detail, leaks ? stored : "safe");
  }
}
await worker.stop();
process.exit();
