// Dashboards find the spans of a task by their names.
// Since: 0.4.0
// Broken: 0.5.0
// Compat: span-names
// Output:
// enqueue ship, run ship
import { BasicTracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-base";
import { Holdfast } from "@holdfast-mq/client";
import { openTelemetry } from "@holdfast-mq/client/otel";
import { TestClient } from "@holdfast-mq/client/testing";

const spans = new InMemorySpanExporter();
const tracer = new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(spans)] }).getTracer("shop");
const holdfast = new Holdfast({ middleware: [openTelemetry({ tracer })] });
const jobs = new TestClient(holdfast);
const ship = holdfast.queue(process.env.QUEUE).task("ship", () => {});
await ship.enqueue();
await jobs.drain();
const names = spans.getFinishedSpans().map((span) => span.name);
console.log(names.join(", "));
