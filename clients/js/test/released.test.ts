// Sends random values through the code of earlier releases, which comes from git, and through today's.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { runInNewContext } from "node:vm";
import { buildSync } from "esbuild";
import { Holdfast } from "../src/index.js";
import { TestClient } from "../src/testing.js";
import { setCompat } from "./compat.js";

const today = { Holdfast, TestClient };
type Library = typeof today;

function loadRelease(commit: string): Library {
  const directory = mkdtempSync(join(tmpdir(), "holdfast-release-"));
  try {
    const archive = execFileSync("git", ["archive", commit, "src"], { maxBuffer: 1 << 26 });
    execFileSync("tar", ["-x", "-C", directory], { input: archive });
    const contents = 'export * from "./src/index.js"; export * from "./src/testing.js";';
    const outfile = join(directory, "library.cjs");
    buildSync({ stdin: { contents, resolveDir: directory }, bundle: true, packages: "external", platform: "node", outfile });
    return createRequire(outfile)(outfile) as Library;
  } finally {
    rmSync(directory, { recursive: true });
  }
}

class Point {
  x = 1;
}
class Registry extends Map {
  name = "registry";
}

const PLACES = ["argument", "signal", "message", "result", "step", "workflow step"] as const;
type Place = (typeof PLACES)[number];

/** The stated rejections: an argument, signal or message whose content would be lost. */
const LOST: unknown[] = [
  ...[
    new Blob(["a"]),
    new File(["a"], "a.txt"),
    new ArrayBuffer(2),
    new SharedArrayBuffer(2),
    new DataView(new ArrayBuffer(2)),
  ],
  ...[/a/, new FormData(), new URLSearchParams("a=1"), new Headers({ a: "1" }), new ReadableStream()],
  ...[[1].values(), new Map([[1, 2]]).keys(), (function* () {})(), (async function* () {})()],
  runInNewContext("new Map([[1, 2]])"),
];
const OTHERS: unknown[] = [
  ...[null, undefined, true, 0, -1.5, 2 ** 60, 1e21, "", "null {}", "\ud800", "12345678901234567891", {}, [], { 0: 1 }],
  ...[
    new Date(0),
    new Date(NaN),
    new URL("https://example.com"),
    Buffer.from("a"),
    new Point(),
    Object.create(null) as object,
  ],
  ...[new Error("e"), Object.assign(new Error("e"), { code: 7 }), new AggregateError([]), new DOMException("e")],
  ...[new Response(), new AbortController().signal, new WeakMap(), new Registry(), () => {}, Symbol("s")],
  ...[new Uint8Array(2), new Float32Array([0.5]), new Int16Array(0), { toJSON: () => new Uint8Array(1) }],
  ...[NaN, Infinity, 1n, 2n ** 63n + 1n, new Map(), new Set([1]), { promise: Promise.resolve() }, new Float64Array([NaN])],
];

/** Yields each leaf alone in every place, and then seeded combinations in one place each. */
function* generate(count: number): Generator<{ place: Place; value: unknown; losesContent: boolean }> {
  for (const value of [...LOST, ...OTHERS])
    for (const place of PLACES) yield { place, value, losesContent: LOST.includes(value) };
  let seed = 76;
  const below = (limit: number) => (seed = (seed * 48271) % 2147483647) % limit;
  for (let i = 0; i < count; i++) {
    let losesContent = false;
    const build = (depth: number): unknown => {
      if (depth > 0) {
        const items = Array.from({ length: 1 + below(2) }, () => build(below(depth)));
        return below(2) ? items : Object.fromEntries(items.map((item, key) => [below(4) ? `k${key}` : key, item]));
      }
      const leaves = below(6) === 0 ? LOST : OTHERS;
      losesContent ||= leaves === LOST;
      return leaves[below(leaves.length)];
    };
    const value = build(3);
    yield { place: PLACES[below(PLACES.length)]!, value, losesContent };
  }
}

type Arrival = { value: unknown } | { error: string };

/** Returns what the receiver of a value gets. Release 0.4.0 has a signal for a message, and no workflows. */
async function send(library: Library, place: Place, value: unknown, options?: { strict: true }): Promise<Arrival> {
  const holdfast = new library.Holdfast({ logger: { warn() {}, error() {} } });
  new library.TestClient(holdfast, options);
  const queue = holdfast.queue("Q");
  const hasWorkflows = Object.hasOwn(Object.getPrototypeOf(queue) as object, "workflow");
  const isWorkflow = hasWorkflows && /message|workflow/.test(place);
  let received: unknown;
  const task = queue[hasWorkflows ? "workflow" : "task"]("t", async (args: unknown, job) => {
    if (place === "result") return value;
    if (place === "argument") received = args;
    else if (place.endsWith("step")) received = await job.step("s", () => value);
    else received = await (isWorkflow ? job.receive("r", "topic") : job.waitFor("s"));
    await job.sleep("read it again", 1);
    return null;
  });
  try {
    const job = await task.enqueue(place === "argument" ? value : null);
    if (place === "signal" || place === "message")
      await (isWorkflow ? job.send("topic", value ?? null) : job.signal("s", value ?? null));
    const result = await job.result();
    return { value: place === "result" ? result : received };
  } catch (error) {
    return { error: String(error) };
  }
}

test("a value that a release could send arrives as it did there, or is a stated rejection", async (t) => {
  const [v040, v050] = [loadRelease("57e384f0"), loadRelease("c63cfddc")];
  const seen = { restored: 0, rejected: 0 };
  Error.stackTraceLimit = 0; // The stacks of rejections would take most of the time.
  for (const { place, value, losesContent } of generate(process.env.SOAK ? 10_000 : 150)) {
    const what = `${place} ${inspect(value, { depth: 4 })}`;
    const [before, last, now] = [
      await send(v040, place, value),
      await send(v050, place, value),
      await send(today, place, value),
    ];
    const strict = await send(today, place, value, { strict: true });
    assert.equal("error" in strict, "error" in last, `a strict test client differs from 0.5.0 for the ${what}`);
    if ("value" in last) assert.deepEqual(now, last, what);
    if ("error" in before) continue;
    if ("value" in now) {
      assert.deepEqual(now, before, what);
      seen.restored += Number("error" in last);
      continue;
    }
    assert.ok(losesContent && PLACES.indexOf(place) <= PLACES.indexOf("message"), `${what}: ${now.error}`);
    assert.match(now.error, /HOLDFAST_COMPAT=values/);
    setCompat(t, "values");
    assert.deepEqual(await send(today, place, value), before, what);
    setCompat(t, "");
    seen.rejected++;
  }
  assert.ok(seen.restored > 50 && seen.rejected > 50, inspect(seen));
});
