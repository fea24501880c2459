// Warns of a tenant that a call was given, but cannot use.
import type { Definition } from "../worker/definition.js";

/** The members of a batch get the tenant of their parent or their join. */
export function warnOfReplacedTenant({ queue, name, defaults }: Definition, tenant: string | undefined): void {
  const own = defaults["Holdfast-Tenant"];
  if (!own || own === tenant) return;
  const cause = "the jobs of a map have their parent's tenant, and those of a fanOut their join's";
  queue.log.once(`queue ${queue.name}: the tenant "${own}" of task ${name} is ignored, because ${cause}`);
}
