"""The test client's answers to the requests of `_manage`."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from .._transport._labels import labels_of
from ._memory_holds import MemoryHolds
from ._memory_limits import MemoryLimits
from ._memory_rules import AllTenantsRequired, Rejection, check_rate
from ._memory_schedules import MemorySchedules, StoredSchedule
from ._memory_tenants import MemoryTenants
lazy from ._memory import Record

Json = dict[str, Any]
VERBS = ("CONFIGURE", "LIST", "SEARCH", "BULK", "REDRIVE")
_PENDING = ("blocked", "waiting", "delayed", "ready")
_LETTERS = {"state": "dead", "view": "ended"}


@dataclass
class MemoryManagement:
    jobs: list[Record]
    schedules: MemorySchedules
    info: Callable[[Record], Json]
    cancel: Callable[[Record], None]
    cancel_tree: Callable[[Record], None]
    redrive: Callable[[list[Record], Json], Json]
    has_failure_tasks: Callable[[str], bool]
    paused: dict[str, bool] = field(default_factory=dict)
    holds: MemoryHolds = field(default_factory=MemoryHolds)
    limits: MemoryLimits = field(default_factory=MemoryLimits)
    tenants: MemoryTenants = field(default_factory=MemoryTenants)

    def answer(self, verb: str, queue: str, request: Json) -> Json:
        match verb:
            case "CONFIGURE":
                for key, value in request.get("consumer", {}).items():
                    if key.endswith("rate") and value is not None:
                        check_rate(value)
                for patch in request.get("tenants", {}).values():
                    if patch and patch.get("rate") not in (None, "unlimited"):
                        check_rate(patch["rate"])
                self.limits.configure(queue, request.get("limits", {}))
                self.tenants.configure(queue, request)
                self.paused[queue] = request.get("paused", self.paused.get(queue, False))
                if request.get("paused") is False:
                    self.holds.lift(queue)
                return {}
            case "SEARCH" | "BULK" if request.get("state") == "schedule" and "tenant" in request:
                return self._erase_schedules(queue, request)
            case "BULK" if request.get("erase"):
                return {"changed": len([self.erase(self.jobs[seq - 1]) for seq in reversed(request["seqs"])])}
            case "SEARCH":
                return {"seqs": [job.seq for job in self._search(queue, request)], "to": len(self.jobs)}
            case "BULK" if "second_pass" in request:
                seqs = [job.seq for job in self._search(queue, request["second_pass"])]
                return self._remove_all(
                    queue, request | {"seqs": [seq for seq in seqs if seq >= request["second_pass"]["from"]]}
                )
            case "BULK":
                return self._remove_all(queue, request)
            case "REDRIVE":
                letters = [job for job in self._search(queue, request | _LETTERS) if request.get("seq", job.seq) == job.seq]
                return self.redrive(letters, request)
        return self._list(queue, request)

    def erase(self, job: Record) -> Json:
        """Hide a job from all requests. Its batches see it as cancelled."""
        job.erased = True
        if not job.ended:
            self.cancel(job)
        job.state, job.result, job.kept_for = "cancelled", b"", None
        return {}

    def _erase_schedules(self, queue: str, request: Json) -> Json:
        """Answer the SEARCH and the BULK with which a tenant's schedules are erased. The sequences mean nothing."""
        stored = self.schedules.stored
        found = [key for key in stored if key[:2] == (queue, request["tenant"])]
        for key in found if request.get("erase") else ():
            del stored[key]
        return {"seqs": [0] * len(found)}

    def _remove_all(self, queue: str, request: Json) -> Json:
        """Cancel or purge jobs, or delete their dead letters."""
        options, purges = request.get("removal", {}), request["action"] == "purge" and request["state"] != "dead"
        if purges and not options["skip_failure_tasks"] and self.has_failure_tasks(queue):
            remedy = "use cancel to start them, or purge with the option skip_failure_tasks"
            raise Rejection(f"the queue has failure tasks, which a purge does not start: {remedy}")
        jobs = [self.jobs[seq - 1] for seq in reversed(request["seqs"])]
        jobs = [job for job in jobs if job.ended or not job.failure_of or job.subject == f"{queue}.{options['task']}"]
        for job in jobs:
            job.letter_deleted = job.state == "dead"
            if job.ended:
                continue
            for other in [job, *job.descendants()] if purges else ():
                other.purged = not other.ended
            (self.cancel_tree if request["children"] else self.cancel)(job)
        return {"changed": len(jobs)}

    def _list(self, queue: str, request: Json) -> Json:
        if request.get("state") == "schedule":
            return {"jobs": [_describe(schedule) for key, schedule in self.schedules.stored.items() if key[0] == queue]}
        if request["view"] == "limits":
            return self.limits.describe(queue, request)
        infos = [self.info(job) for job in self._select(queue, request)]
        if request["view"] == "tenants":
            states = Counter(info["state"] for info in infos)
            load = {"running": states["running"], "queued": states["ready"] + states["delayed"] + states["waiting"]}
            return {"tenants": [self.tenants.describe((queue, request["tenant"])) | load]}
        if request["view"] != "summary":
            return {"jobs": [info | {"result": "", "checkpoint": "", "journal": {}} for info in infos]}
        counts = Counter([info["state"] for info in infos] + ["dead"] * len(self._select(queue, request | _LETTERS)))
        return {"counts": counts, "paused": self.paused.get(queue, False)}

    def _search(self, queue: str, request: Json) -> list[Record]:
        """Select the jobs that a request will change."""
        jobs = self._select(queue, request)
        if "labels" in request and not request.keys() & {"tenant", "all_tenants"} and any(job.scope[1] for job in jobs):
            raise AllTenantsRequired('the labels match the jobs of a tenant: name the tenant, or set "all_tenants"')
        return jobs

    def _select(self, queue: str, request: Json) -> list[Record]:
        ended = request["view"] in ("ended", "records")
        if not ended and request.get("state", "dead") not in (*_PENDING, "running", "dead"):
            raise Rejection(f'invalid "state" "{request["state"]}": use {", ".join(_PENDING)}, running or dead')

        def selects(job: Record) -> bool:
            has = {"state": self.info(job)["state"], "task": job.subject.partition(".")[2], "tenant": job.scope[1]}
            in_view = request["view"] != "pending" or has["state"] in _PENDING
            has_labels = request.get("labels", {}).items() <= labels_of(job.headers).items()
            return in_view and has_labels and all(request.get(name, value) == value for name, value in has.items())

        jobs = [job for job in self.jobs if job.scope[0] == queue and job.ended == ended and not (job.erased or job.purged)]
        return [job for job in jobs if (request["view"] == "records" or not job.letter_deleted) and selects(job)]


def _describe(schedule: StoredSchedule) -> Json:
    firings = [schedule.next]
    while len(firings) < 3 and (following := schedule.pattern(firings[-1])):
        firings.append(following)
    request, tenant = schedule.request, schedule.request["headers"].get("Holdfast-Tenant")
    return request | {"target": request["subject"], "tenant": tenant, "next": [time.isoformat() for time in firings]}
