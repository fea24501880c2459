"""The test client's redrive, which brings a dead job back together with the relatives that it needs."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from .._transport._redrive import SKIP_CAUSES
from .._workflow._journal import Entry, Journal
lazy from ._memory import Record


@dataclass
class MemoryRedrive:
    """One request."""

    jobs: list[Record]
    dependencies: Callable[[Record], list[Record]]
    """Returns the members of the batches in a job's header `Holdfast-After`."""
    reason_to_skip: Callable[[Record], str | None]
    revive: Callable[[Record], None]
    request: dict[str, Any]
    now: int
    _redriven: int = 0
    _warnings: dict[str, None] = field(default_factory=dict)

    def run(self, letters: list[Record]) -> dict[str, Any]:
        if self.request.get("restart"):
            for job in [job for job in letters if self.reason_to_skip(job) != "duplicate"]:
                self._forget_work(job)
        reasons = (self._redrive_letter(job) for job in letters if job.ended)
        skipped = Counter(filter(None, reasons))
        for job in [job for job in letters if not job.ended]:
            topmost = job
            while topmost.parent and topmost.parent.has_letter:
                topmost = topmost.parent
            if topmost is not job:
                self._warn(f"job {topmost.seq}, an ancestor of a redriven job, is still dead: redrive it to finish it")
        warnings = [{"text": text} for text in self._warnings]
        return {"redriven": self._redriven, "skipped": skipped.total(), "skipped_for": skipped, "warnings": warnings}

    def _redrive_letter(self, job: Record) -> str | None:
        if job.passed_on:
            return "done"
        return "superseded" if _is_outdated(job) else self.reason_to_skip(job) or self._redrive_tree(job)

    def _forget_work(self, job: Record) -> None:
        if job.passed_on:
            return
        for child in [other for other in self.jobs if other.parent is job]:
            child.outdated = True
        job.journal, job.children, job.acted, job.version = type(job.journal)(), [], set(), 0
        job.output.restarted = True
        for other in [other for other in self.jobs if other.kept_for is job]:
            other.kept_for = None

    def _warn(self, text: str) -> None:
        self._warnings[text] = None

    def _redrive_tree(self, root: Record) -> str | None:
        """Return the reason for which the job is skipped, if any."""
        tree = [root]
        relatives = self.request.get("relatives", True)
        for job in tree:
            for other in self._needed_by(job):
                reason = self.reason_to_skip(other)
                if other.kept_for and reason and relatives:
                    cause = f"its death cancelled job {other.seq}, which cannot continue: {SKIP_CAUSES[reason]}"
                    self._warn(f"job {root.seq} was not redriven: {cause}")
                    return "children"
                if reason or not (other.kept_for or (other.has_letter and relatives)):
                    self._warn(f"job {job.seq} may fail again, because job {other.seq} did not come back")
                elif other not in tree:
                    tree.append(other)
        if self._would_die_again(tree):
            return "replay"
        for job in reversed(tree):
            self._redriven += job.has_letter
            self._revive_and_retry(job)
            job.kept_for, job.redriven_with = None, 0 if job is root else root.seq
        return None

    def _would_die_again(self, tree: list[Record]) -> bool:
        """Report whether a job died of a failure that it has acted on, unless the request has chosen a remedy."""
        if self.request.get("retry_failed") or self.request.get("replay"):
            return False
        replays = [(job, *_replayed_failures(job)) for job in tree if job.has_letter]
        for job, fatal, later in replays:
            for call in fatal:
                problem = f"died of the failure of {call.kind} {call.name!r}, and would die of it again"
                remedy = "Unless one of those has undone earlier work, redrive with retry_failed=True"
                self._warn(f"job {job.seq} {problem}. Saved after the failure: {later}. {remedy}")
        return any(fatal for _, fatal, _ in replays)

    def _revive_and_retry(self, job: Record) -> None:
        retried = _replayed_failures(job)[0] if self.request.get("retry_failed") else []
        self.revive(job)
        for call in retried:
            job.journal.note(self.now, kind="retry", name=call.name)
            job.journal.note(self.now, kind="forget", name=call.name)
            if call.kind == "map":
                job.journal.note(self.now, **call.with_batch("waiting").head)
                job.acted.discard(call.head["batch"])

    def _needed_by(self, job: Record) -> list[Record]:
        """Return the failed jobs without which a job cannot succeed, and those that its death has cancelled."""
        retried = _replayed_failures(job)[0] if self.request.get("retry_failed") else []
        acted = job.acted - {call.head.get("batch") for call in retried}

        def is_awaited(batch: str) -> bool:
            if job.journal.lines:
                return batch not in acted and any(batch.encode() in line for line in job.journal.lines)
            return batch in job.children[-1].names("Holdfast-Batch")

        needed = [] if job.headers.get("Holdfast-On-Failure") == "run" else self.dependencies(job)
        for child in job.children:
            if is_awaited(child.names("Holdfast-Batch")[0]):
                needed += [child] if child.ended else self._needed_by(child)
        needed += [other for other in self.jobs if other.kept_for is job]
        return [other for other in needed if other.state in ("dead", "cancelled")]


def _is_outdated(job: Record) -> bool:
    """Report whether a restarted ancestor does the work of a dead job again."""
    return job.outdated or (job.parent is not None and job.parent.has_letter and _is_outdated(job.parent))


def _replayed_failures(job: Record) -> tuple[list[Entry], list[str]]:
    """Return the failures that a job has acted on and died of, and the calls that were done after the first."""
    journal = Journal()
    journal.read(b"".join(job.journal.lines))
    calls = journal.calls.values()
    fatal = [call for call in calls if call.name in journal.acted and call.name in journal.escaped]
    return fatal, [call.name for call in calls if fatal and call.order > fatal[0].order and call.state == "done"]
