// The stored fields of errors. The corpus has programs with real HTTP clients.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { runInThisContext } from "node:vm";
import { buildSync } from "esbuild";
import "../src/runtime/context.js";
import { Redaction } from "../src/codec/redaction.js";
import { Holdfast, type HoldfastOptions, type JobFailedError, PermanentError } from "../src/index.js";
import { createMask } from "../src/runtime/secrets.js";
import { TestClient } from "../src/testing.js";

interface Case {
  name: string;
  own?: boolean;
  keep?: string[];
  omit?: string[];
  omitted?: string[];
  fields: object;
  stored: object;
}

test("the rules agree with the shared table", () => {
  const cases = JSON.parse(readFileSync("../../testenv/cases/error_fields.json", "utf8")) as Case[];
  for (const { name, own, keep = [], omit = [], omitted = [], fields, stored } of cases) {
    const redaction = new Redaction({ keep, omit, mask: createMask([]) });
    const trust = own ? "application" : "dependency";
    const kept = Object.entries(fields).map(([key, value]) => [key, redaction.field(trust, key, value)]);
    assert.deepEqual(Object.fromEntries(kept.filter(([, value]) => value !== undefined)), stored, name);
    assert.deepEqual([...redaction.omitted].sort(), omitted, name);
  }
});

/** Returns the fields and the warnings of two jobs that die of an error. */
async function store(error: unknown, options: HoldfastOptions = {}) {
  const warnings: string[] = [];
  const holdfast = new Holdfast({ ...options, logger: { warn: (text) => warnings.push(text), error() {} } });
  new TestClient(holdfast);
  const task = holdfast.queue("Q").task("t", { maxAttempts: 1 }, () => Promise.reject(error as Error));
  await task.enqueue();
  const { fields } = (await (await task.enqueue()).result().catch((failure: unknown) => failure)) as JobFailedError;
  return { fields, warnings };
}

const thrownIn = (file: string, fields: object, message = "no") =>
  Object.assign(new Error(message), { stack: `Error: ${message}\n    at Array.map (<anonymous>)\n    at ${file}` }, fields);

test("the place at which an error was created decides whose it is", async () => {
  const fields = { code: "E1", detail: "no seats" };
  const quoted = "failed\n    at run (/app/main.js:1:1)";
  for (const [error, isOwn] of [
    [thrownIn("book (/app/src (old)/book.js:3:9)", fields), true],
    [thrownIn("file:///app/book.mjs:3:9", fields), true],
    [Object.assign(new PermanentError("copied"), fields, { routine: "a b" }), false],
    [thrownIn("Parser.parse (/app/node_modules/pg/parser.js:3:9)", fields, quoted), false],
    [thrownIn("async node:internal/fs/promises:3:9", fields), false],
    [fields, false],
  ] as const) {
    assert.deepEqual((await store(error)).fields, isOwn ? fields : { code: "E1" });
  }
});

test("in a bundle, a driver's fields give its error away", () => {
  const contents = `import { ErrorFields } from "./src/workflow/fields.ts";
    const fields = new ErrorFields({ keep: [], omit: [], mask: String }, () => {});
    for (const more of [{}, { sql: "a b" }]) report(fields.of(Object.assign(new Error("no"), { detail: "a b" }, more)));`;
  const [bundle] = buildSync({ stdin: { contents, resolveDir: "." }, bundle: true, write: false }).outputFiles;
  const stored: string[] = [];
  const run = runInThisContext(`(report) => { ${bundle!.text} }`) as (report: (it: object) => void) => void;
  run((it) => stored.push(JSON.stringify(it)));
  assert.deepEqual(stored, ['{"detail":"a b"}', "{}"]);
});

test("a dependency's error stays one inside the application's, and options overrule the rules", async () => {
  const response: Record<string, unknown> = { status: 503, data: { message: "try later" } };
  response.request = { response };
  const foreign = thrownIn("/app/node_modules/http/index.js:1:1", { response });
  const driver = thrownIn("/app/node_modules/pg/index.js:1:1", { code: "23505", detail: "a b" });
  const own = Object.assign(new PermanentError("no"), { order: "A-17", causes: [driver] });

  const { fields, warnings } = await store(own);
  assert.deepEqual(fields, { order: "A-17", causes: [{ code: "23505" }] });
  assert.equal(warnings.length, 1);
  assert.match(warnings[0]!, /secrets: causes\.detail; .*keepErrorFields/);
  assert.deepEqual((await store(own, { omitErrorFields: ["causes"] })).fields, { order: "A-17" });
  assert.deepEqual((await store(foreign)).fields, { response: { status: 503 } });
  const kept = await store(foreign, { keepErrorFields: ["response.data.message"] });
  assert.deepEqual(kept, { fields: { response: { status: 503, data: { message: "try later" } } }, warnings: [] });
  assert.throws(() => new Holdfast({ keepErrorFields: "detail" as never }), /keepErrorFields must be a list/);
});

test("secrets are masked by the shared rules", () => {
  const cases = ["secrets", "secrets_in_text"].flatMap(
    (table) => JSON.parse(readFileSync(`../../testenv/cases/${table}.json`, "utf8")) as { text: string; masked: string }[],
  );
  for (const { text, masked } of cases) assert.deepEqual([text, masked].map(createMask([])), [masked, masked]);
  assert.throws(() => new Holdfast({ secretPatterns: [/x*/] }), /secretPatterns must be/);
});

test("the values of credential variables are masked", (t) => {
  const mask = createMask([]);
  const variables = { BOT_TOKEN: "123:ab", db_password: "123:abcd\n", USE_AUTH: "false", SHOP_REGION: "europe" };
  t.after(() => Object.keys(variables).forEach((name) => delete process.env[name]));
  Object.assign(process.env, variables);
  assert.equal(mask("/bot123:ab/send -p123:abcd false europe"), "/bot***/send -p*** false europe");
});

test("the test client stores a masked error, and throws the original", async () => {
  const client = new Holdfast({ secretPatterns: [/sk_\w+/], logger: { warn() {}, error() {} } });
  const error = Object.assign(new PermanentError("sk_1 sk_2", { cause: new Error("/?sig=S3") }), { account: "sk_1" });
  const task = client.queue("Q").task("t", () => Promise.reject(error));
  const memory = new TestClient(client);
  const job = await task.enqueue();
  await assert.rejects(memory.drain(), { message: "sk_1 sk_2" });
  await assert.rejects(job.result(), {
    lastError: /^PermanentError: \*{3} \*{3}\n.*sig=\*{3}\n/s,
    fields: { account: "***" },
  });
});
