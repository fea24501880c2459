// The formats of subjects, headers and coalesced messages.
import { invalid } from "../errors.js";
import { TextDecoder, TextEncoder } from "../runtime/globals.js";

export type Headers = Record<string, string>;

/** The most entries of a coalesced message. */
export const MAX_ENTRIES = 1000;
/** The part of `max_payload` that is kept for the headers of a coalesced message. */
export const HEADER_ROOM = 512;

/** The largest coalesced message. A node behind another NATS server takes no more by default, whatever that one allows. */
export const MAX_COALESCED = 1 << 20;
/** Says that the subject holds no tenant, so that a queue which expects one there rejects the job. */
export const NO_TENANT = "X-Holdfast-No-Tenant";
/** Lets a job pass its tenant's limit, because a running job of that tenant could not finish without it. */
export const FROM_HANDLER = "X-Holdfast-From-Handler";
/** Has a scope and a duration, for which the server delivers no job of the reply's tenant or queue. */
export const HOLD = "X-Holdfast-Hold";

export const LEASE_LOST = "-ERR lease lost";
export const CANCELLED = "-ERR cancelled";
export const TOO_LARGE = "-ERR too large";
export const OVER_QUOTA = "-ERR quota";
export const NO_HISTORY = "-ERR no history";
/** Returns a job to its queue without using an attempt. */
export const RETURN = "+SNOOZE 0s";
/** Marks the snooze of a job whose handler was never called, which therefore uses no rate. */
export const UNSTARTED = "X-Holdfast-Unstarted: true\r\n";

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

export const toBytes = (text: string) => encoder.encode(text);
export const toText = (bytes: Uint8Array) => decoder.decode(bytes);

/** Shortens a text to at most so many bytes. */
export const cut = (text: string, bytes: number) => text.slice(0, encoder.encodeInto(text, new Uint8Array(bytes)).read);

/** Its conversions are several times faster than the portable ones. Edge runtimes lack it. */
const nodeBuffer = (globalThis as { Buffer?: typeof Buffer }).Buffer;

export const byteLength = (text: string) => nodeBuffer?.byteLength(text) ?? toBytes(text).length;

export const toBase64 = (text: string) => nodeBuffer?.from(text).toString("base64") ?? toBytes(text).toBase64();

export const fromBase64 = (base64 = "") =>
  nodeBuffer?.from(base64, "base64").toString() ?? toText(Uint8Array.fromBase64(base64));

/** An upper bound for the encoded size of a field, which is much cheaper than its exact size. */
export const fieldBound = (field: string) => 4 + 3 * field.length;

export function encodeFields(fields: readonly string[]): Uint8Array {
  const buffer = new Uint8Array(fields.reduce((size, field) => size + 4 + byteLength(field), 0));
  const native = nodeBuffer?.from(buffer.buffer);
  const view = new DataView(buffer.buffer);
  const write = (field: string, at: number) =>
    native ? native.write(field, at) : encoder.encodeInto(field, buffer.subarray(at)).written;
  let end = 0;
  for (const field of fields) {
    const length = field === "" ? 0 : write(field, end + 4);
    view.setUint32(end, length);
    end += 4 + length;
  }
  return buffer;
}

export function decodeFields(data: Uint8Array): string[] {
  const view = new DataView(data.buffer, data.byteOffset, data.byteLength);
  const native = nodeBuffer?.from(data.buffer, data.byteOffset, data.byteLength);
  const read = (start: number, end: number) =>
    native ? native.toString(undefined, start, end) : toText(data.subarray(start, end));
  const fields: string[] = [];
  for (let end = 0; end < data.length;) {
    const start = end + 4;
    end = start + view.getUint32(end);
    if (end > data.length) throw new RangeError("a field of a coalesced message is incomplete");
    fields.push(start === end ? "" : read(start, end));
  }
  return fields;
}

export function encodeHeaders(headers: Headers): string {
  let lines = "";
  for (const name in headers) {
    const value = headers[name];
    if (!/^[!-9;-~]+$/.test(name)) throw invalid(`${JSON.stringify(name)} is not a valid header name`);
    if (typeof value !== "string" || /\p{Cc}|^ | $/u.test(value)) {
      throw invalid(`${name} must be a string without control characters or spaces at its ends: ${JSON.stringify(value)}`);
    }
    lines += `${name}: ${value}\r\n`;
  }
  return lines;
}

export function decodeHeaders(lines: string): Headers {
  const headers: Headers = {};
  for (const line of lines.split("\r\n")) {
    const colon = line.indexOf(":");
    if (colon > 0) headers[line.slice(0, colon)] = line.slice(colon + 1).replace(/^ +| +$/g, "");
  }
  return headers;
}

/** Checks a name that becomes one token of a subject. */
export function checkToken(what: string, name: string): string {
  if (typeof name === "string" && /^[^\s\p{Cc}.*>]+$/u.test(name)) return name;
  throw invalid(`${what} ${JSON.stringify(name)} must not be empty, or contain spaces, control characters, ".", "*" or ">"`);
}

export function checkTaskName(name: string): string {
  if (typeof name === "string" && /^[^\s\p{Cc}.*>]+(\.[^\s\p{Cc}.*>]+)*$/u.test(name)) return name;
  throw invalid(`the task name ${JSON.stringify(name)} must be words between dots, without spaces, "*" or ">"`);
}

/** Returns the task of a job's subject. `tenantToken` is the position of the tenant in it, or 0. */
export function taskOf(subject: string, tenantToken: number): string {
  if (tenantToken === 0) return subject.slice(subject.indexOf(".") + 1);
  const tokens = subject.split(".");
  tokens.splice(tenantToken - 1, 1);
  return tokens.slice(1).join(".");
}

/** Splits an ack subject into the prefix of its consumer, and the numbers of its delivery. */
export function parseAck(ack: string): { prefix: string; attempt: number; seq: number } {
  const tokens = ack.split(".");
  return { prefix: tokens.slice(0, -5).join("."), attempt: Number(tokens.at(-5)), seq: Number(tokens.at(-4)) };
}
