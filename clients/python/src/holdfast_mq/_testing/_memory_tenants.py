"""The settings of the test client's tenants. It applies only pauses and the limits of stored jobs."""

from collections import defaultdict
from dataclasses import dataclass, field
from typing import Any

from .._transport._endpoint import FROM_HANDLER
from ._memory_rules import Rejection
lazy from ._memory import Record

Json = dict[str, Any]
Scope = tuple[str, str]

HANDLER_MULTIPLE = 10
"""How many times its limit a tenant may hold through the enqueues of its running jobs."""


class TenantFull(Rejection):
    def to_json(self) -> dict[str, object]:
        return {"err_code": 10077, "description": str(self), "reason": "tenant_full"}


@dataclass
class _Tenant:
    own: Json = field(default_factory=dict)
    services: dict[str, Json] = field(default_factory=dict)
    counted: set[Record] = field(default_factory=set)
    """The jobs that count towards its limit while they have not ended. Those from before the limit do not."""


class MemoryTenants:
    def __init__(self) -> None:
        self._tenants: defaultdict[Scope, _Tenant] = defaultdict(_Tenant)
        """By queue and name. The empty name has the queue's defaults."""

    def configure(self, queue: str, request: Json) -> None:
        """Apply the fields of a CONFIGURE request that concern tenants."""
        if "tenant_max_jobs" in request:
            self._tenants[queue, ""].own = {"max_jobs": request["tenant_max_jobs"]}
        for name, patch in request.get("tenants", {}).items():
            tenant = self._tenants[queue, name]
            if patch is None:
                tenant.own, tenant.services = {}, {}
            elif service := request.get("service"):
                merged = tenant.services | {service: _merge(tenant.services.get(service, {}), patch)}
                tenant.services = {name: limits for name, limits in merged.items() if limits}
            else:
                tenant.own = _merge(tenant.own, patch)

    def is_paused(self, scope: Scope) -> bool:
        return bool(self._tenants[scope].own.get("paused"))

    def admit(self, job: Record) -> None:
        """Raise unless the tenant of a new job has space for it."""
        scope, limit = job.scope, self._max_jobs(job.scope)
        multiple = HANDLER_MULTIPLE if job.headers.get(FROM_HANDLER) == "true" else 1
        if 0 < limit * multiple <= self._count(scope):
            raise TenantFull(f'tenant "{scope[1]}" has reached its limit of {limit} stored jobs')

    def add(self, job: Record) -> None:
        """Count a job that is stored or redriven."""
        default = self._tenants[job.scope[0], ""].own.get("max_jobs") or 0
        if max(self._max_jobs(job.scope), default) > 0 or self._count(job.scope):
            self._tenants[job.scope].counted.add(job)

    def describe(self, scope: Scope) -> Json:
        tenant = self._tenants[scope]
        return tenant.own | {"services": tenant.services, "jobs": self._count(scope) if self._max_jobs(scope) > 0 else None}

    def _max_jobs(self, scope: Scope) -> int:
        limit = self._tenants[scope].own.get("max_jobs") or self._tenants[scope[0], ""].own.get("max_jobs")
        return limit if limit and scope[1] else 0

    def _count(self, scope: Scope) -> int:
        tenant = self._tenants[scope]
        tenant.counted = {job for job in tenant.counted if not job.ended}
        return len(tenant.counted)


def _merge(old: Json, patch: Json) -> Json:
    return {name: value for name, value in (old | patch).items() if value is not None}
