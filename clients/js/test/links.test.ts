import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Holdfast, type LinkPath, LinkSigner } from "../src/index.js";

interface Case {
  secret: string;
  method: "GET";
  segments: LinkPath;
  parameters: Record<string, string>;
  issued: number;
  expires: number;
  link: string;
}

test("links equal the shared vectors", async (t) => {
  const cases = JSON.parse(readFileSync("../../testenv/cases/links.json", "utf8")) as Case[];
  assert.ok(cases.length > 0);
  const now = t.mock.method(Date, "now");
  for (const { secret, method, segments, parameters, issued, expires, link } of cases) {
    now.mock.mockImplementation(() => issued * 1000 + 900);
    const query: Record<string, string | string[]> = {};
    for (const [name, value] of Object.entries(parameters).reverse()) {
      query[name] = name === "topics" || name === "headers" ? value.split(",") : value;
    }
    const signer = new LinkSigner("https://example.com/jobs/", `${secret}\nthe-older-secret\n`);
    assert.equal(await signer.sign(method, segments, `${expires - issued}s`, query), `https://example.com/jobs${link}`);
  }
});

test("a signer rejects mistakes", async () => {
  const about = (text: string) => ({ code: "invalid", message: new RegExp(text) });
  const secret = "s".repeat(32);
  for (const gateway of ["", "example.com", "https://", "https://u:p@example.com", "https://example.com?a"]) {
    assert.throws(() => new LinkSigner(gateway, secret), about("URL"));
  }
  for (const short of [undefined, "", `${secret.slice(1)}\n`]) {
    assert.throws(() => new LinkSigner("https://example.com", short), about("secret new"));
  }

  const signer = new LinkSigner("https://example.com", secret);
  const job = ["Q", "jobs", 1] as const;
  await assert.rejects(signer.sign("get" as never, job, "1h"), about("method"));
  for (const lifetime of [0, 60, Date.now()]) await assert.rejects(signer.sign("GET", job, lifetime), about("lifetime"));
  for (const path of ["Q/jobs/1", ...["", "..", undefined, NaN, "\ud800"].map((id) => ["Q", "ids", id])]) {
    await assert.rejects(signer.sign("GET", path as never, "1h"), about("path"));
  }
  await assert.rejects(signer.sign("GET", job, "1h", new URLSearchParams("tenant=a") as never), about("plain object"));
  for (const [name, value] of Object.entries({
    expires: "1",
    tenant: undefined,
    headers: [],
    topics: ["a,log"],
    value: true,
  })) {
    await assert.rejects(signer.sign("GET", job, "1h", { [name]: value as never }), about(name));
  }
});

test("the link of a task has its options", async () => {
  const signer = new LinkSigner("https://example.com", "s".repeat(32));
  const queue = new Holdfast().queue("PAY");
  const onFailure = queue.task("refund");
  const charge = queue.task("charge", { maxAttempts: 1, key: "ledger", ttl: "30s", headers: { A: "b" }, onFailure });
  const path = "/v1/queues/PAY/tasks/charge?failure_task=true&fixed_headers=%7B%22A%22%3A%22b%22%7D";
  const link = await signer.signTask(charge, "1h", { key: "other", reuse_id: true, decode: false });
  assert.ok(link.includes(`${path}&key=other&max_attempts=1&reuse_id=true&ttl=30s&issued=`), link);
  await assert.rejects(signer.signTask(charge, "1h", { idField: "id" }), /id_field/);
});

test("a link has only the routes and parameters of the gateway", async () => {
  const routes = JSON.parse(readFileSync("../../testenv/cases/link_routes.json", "utf8")) as Record<string, string[]>;
  const links = new LinkSigner("https://jobs.example.com", "s".repeat(32));
  const sign = (route: string, query = {}) => {
    const [method, ...path] = route.split(/[ /]/);
    return links.sign(method as "GET", ["Q", ...path] as never, "1h", query);
  };
  for (const [route, known] of Object.entries(routes)) {
    for (const name of new Set(["id_feild", ...Object.values(routes).flat()])) {
      const link = sign(route, { [name]: "true" });
      if (known.includes(name)) assert.ok((await link).includes(`?${name}=`));
      else await assert.rejects(link, /no parameter/);
    }
  }
  for (const route of ["GET tasks/t", "POST jobs/1", "POST ids/a/signal/go"]) await assert.rejects(sign(route), /no route/);
  const task = new Holdfast().queue("Q").task("t");
  for (const value of ["id", false]) await assert.rejects(links.signTask(task, "1h", { id_feild: value }), /id_feild/);
});
