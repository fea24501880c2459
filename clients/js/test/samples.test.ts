// Sends sample values in every way. Programs rely on what arrives, so a change of these tables needs an upgrade step.
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { runInNewContext } from "node:vm";
import { Holdfast } from "../src/index.js";
import { TestClient } from "../src/testing.js";
import { acceptChangedValues } from "./harness.js";

class Point {
  x = 1;
}
class Registry extends Map {
  name = "registry";
}

const INPUTS = ["argument", "signal", "message"] as const;
const PLACES = [...INPUTS, "result", "step"] as const;
type Place = (typeof PLACES)[number];

type Sample = [sent: unknown, arrives: unknown];
const unchanged = (values: unknown[]) => values.map((value): Sample => [value, value]);
const emptied = (values: unknown[]) => values.map((value): Sample => [value, {}]);

/** Each group has the places where a client rejects its values, and those where a test client does. */
const GROUPS: { name: string; rejected: readonly Place[]; strictly: readonly Place[]; samples: Sample[] }[] = [
  {
    name: "plain data",
    rejected: [],
    strictly: [],
    samples: [
      ...unchanged([null, true, 0, -1.5, 2 ** 60, 1e21, 2n ** 63n + 1n, {}, [], { 0: 1 }]),
      ...unchanged(["", "null {}", "\ud800", "12345678901234567891"]),
      [new Date(0), "1970-01-01T00:00:00.000Z"],
      [new URL("https://example.com"), "https://example.com/"],
      [Buffer.from("a"), { type: "Buffer", data: [97] }],
      [new Point(), { x: 1 }],
      [Object.create(null), {}],
      [Object.assign(new Error("e"), { code: 7 }), { code: 7 }],
      [new Registry(), { name: "registry" }],
    ],
  },
  {
    name: "values that change",
    rejected: INPUTS,
    strictly: PLACES,
    samples: [
      [new Date(NaN), null],
      [new Uint8Array(2), { 0: 0, 1: 0 }],
      [new Float32Array([0.5]), { 0: 0.5 }],
      [new Int16Array(0), {}],
      [{ toJSON: () => new Uint8Array(1) }, { 0: 0 }],
    ],
  },
  {
    name: "objects that hold no data",
    rejected: INPUTS,
    strictly: INPUTS,
    samples: emptied([
      ...[new Error("e"), new AggregateError([]), new DOMException("e")],
      ...[new Response(), new AbortController().signal, new WeakMap()],
    ]),
  },
  {
    name: "headers and streams",
    rejected: INPUTS,
    strictly: INPUTS,
    samples: emptied([new Headers({ a: "1" }), new ReadableStream()]),
  },
  {
    name: "values whose content is lost",
    rejected: INPUTS,
    strictly: PLACES,
    samples: emptied([
      ...[new Blob(["a"]), new File(["a"], "a.txt"), /a/, new FormData(), new URLSearchParams("a=1")],
      ...[new ArrayBuffer(2), new SharedArrayBuffer(2), new DataView(new ArrayBuffer(2))],
      ...[[1].values(), new Map([[1, 2]]).keys(), (function* () {})(), (async function* () {})()],
      runInNewContext("new Map([[1, 2]])"),
    ]),
  },
  {
    name: "values without JSON",
    rejected: PLACES,
    strictly: PLACES,
    samples: unchanged([NaN, Infinity, 1n, new Map(), new Set([1]), { later: Promise.resolve() }, new Float64Array([NaN])]),
  },
];

/** Returns what the receiver of a value gets. */
async function send(place: Place, value: unknown, strict: boolean): Promise<unknown> {
  const holdfast = new Holdfast({ logger: { warn() {}, error() {} } });
  new TestClient(holdfast);
  const queue = strict ? holdfast.queue("Q") : acceptChangedValues(holdfast, "Q");
  let received: unknown;
  const task = queue.workflow("t", async (args: unknown, job) => {
    if (place === "result") return value;
    if (place === "argument") received = args;
    else if (place === "step") received = await job.step("s", () => value);
    else received = await (place === "message" ? job.receive("r", "topic") : job.waitFor("s"));
    await job.sleep("read it again", 1);
    return null;
  });
  const job = await task.enqueue(place === "argument" ? value : null);
  if (place === "signal") await job.signal("s", value);
  if (place === "message") await job.send("topic", value);
  const result = await job.result();
  return place === "result" ? result : received;
}

const nest = (value: unknown) => ({ list: [1, value] });

for (const { name, rejected, strictly, samples } of GROUPS) {
  test(`samples of ${name} arrive or are rejected as their table says`, async () => {
    for (const [sent, arrives] of [...samples, ...samples.map((sample) => sample.map(nest))]) {
      for (const place of PLACES) {
        for (const strict of [false, true]) {
          const what = `${place} ${inspect(sent, { depth: 4 })}, strict: ${strict}`;
          const received = send(place, sent, strict);
          if ((strict ? strictly : rejected).includes(place)) await assert.rejects(received, /is not JSON/, what);
          else assert.deepEqual(await received, arrives, what);
        }
      }
    }
  });
}

test("a function or a symbol is rejected everywhere", async () => {
  for (const value of [() => {}, Symbol("s")]) {
    for (const place of PLACES) await assert.rejects(send(place, value, false), /is not JSON/);
  }
});
