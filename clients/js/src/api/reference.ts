// Reads the arguments that name a job and its tenant.
import { checkOptions } from "../codec/options.js";
import { invalid } from "../errors.js";

/** Confines a handle to the jobs of a tenant. `undefined` stands for the jobs without one. */
export interface OfTenant {
  tenant?: string | undefined;
}

/** Names a job by its ID or its sequence number, and optionally its tenant. A bare string is an ID. */
export type JobRef = string | (OfTenant & ({ id: string | number; seq?: undefined } | { seq: number; id?: undefined }));

/**
 * Returns the tenant to which a handle is confined: "" for the jobs without one, or nothing for any job. A key without a
 * value is usually a mistake, so it must not reach the jobs of every tenant.
 *
 * @internal
 */
export function readTenant(options: OfTenant, ofTask?: string): string | undefined {
  checkOptions(options, ["tenant"]);
  const tenant = String(options.tenant ?? "") || ofTask;
  return "tenant" in options ? (tenant ?? "") : tenant;
}

/**
 * Like `readTenant`, for a tenant in either the reference or the options.
 *
 * @internal
 */
export function tenantOfRef(ref: unknown, options: OfTenant, ofTask?: string): string | undefined {
  const ofOptions = readTenant(options, ofTask);
  if (typeof ref !== "object" || ref === null || !("tenant" in ref)) return ofOptions;
  const tenant = readTenant({ tenant: ref.tenant as string | undefined }, ofTask);
  if ("tenant" in options && tenant !== ofOptions)
    throw invalid("the reference and the options name different tenants; give the tenant only once");
  return tenant;
}

/** Whether an object is a job's info, a handle or an error, whose other keys describe the job. */
const describesJob = (ref: object) => "enqueuedAt" in ref || "duplicate" in ref || ref instanceof Error;

/**
 * Returns an ID as a string, a sequence number as a number, and a unique name as an object.
 *
 * @internal
 */
export function readRef(ref: JobRef | { unique: string } | number): string | number | { unique: string } {
  if (typeof ref === "string") return ref;
  if (typeof ref === "number") {
    throw invalid(`${ref} may be an ID or a sequence number; write job({ id: "${ref}" }) or job({ seq: ${ref} })`);
  }
  const given: Partial<Record<"id" | "seq" | "unique" | "tenant", unknown>> = ref ?? {};
  if (!describesJob(Object(given) as object)) checkOptions(given, ["id", "seq", "unique", "tenant"]);
  const { id, seq, unique } = given;
  if ([id, seq, unique].filter((name) => name !== undefined).length === 1) {
    if (typeof seq === "number") return seq;
    if (typeof id === "string" || typeof id === "number") return String(id);
    if (typeof unique === "string" || typeof unique === "number") return { unique: String(unique) };
  }
  throw invalid("name a job either by { id }, or by { seq } with a number, or by its task and { unique }");
}
