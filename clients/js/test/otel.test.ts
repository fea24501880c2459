import assert from "node:assert/strict";
import { test } from "node:test";
import { context, propagation, ROOT_CONTEXT } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { W3CBaggagePropagator } from "@opentelemetry/core";
import { TracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from "@opentelemetry/sdk-trace";
import { Holdfast } from "../src/index.js";
import { openTelemetry } from "../src/otel.js";
import { TestClient } from "../src/testing.js";

test("spans use the global propagator", async () => {
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  propagation.setGlobalPropagator(new W3CBaggagePropagator());
  const spans = new InMemorySpanExporter();
  const tracer = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: spans })] }).getTracer("test");
  const holdfast = new Holdfast({ middleware: [openTelemetry({ tracer })] });
  const jobs = new TestClient(holdfast);
  const ship = holdfast.queue("Q").workflow("ship", { maxAttempts: 1 }, async (_: number, job) => {
    await job.sleep("pause", "1h");
    throw new RangeError(propagation.getActiveBaggage()?.getEntry("user")?.value);
  });

  await context.with(propagation.extract(ROOT_CONTEXT, { baggage: "user=ada" }), () => ship.enqueue(17));
  await assert.rejects(jobs.drain(), /ada/);
  const names = ["messaging.operation.name", "holdfast.suspended", "error.type"];
  assert.deepEqual(
    spans.getFinishedSpans().map((span) => [span.name, ...names.map((name) => span.attributes[name])]),
    [
      ["send ship", "send", undefined, undefined],
      ["process ship", "process", true, undefined],
      ["process ship", "process", undefined, "RangeError"],
    ],
  );
});
