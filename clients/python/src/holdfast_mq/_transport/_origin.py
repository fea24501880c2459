"""Ties a job's sequence to its queue, because a later queue of the same name gives that sequence to another job."""

from typing import Any, NamedTuple


class Origin(NamedTuple):
    queue_id: str = ""
    """It is empty in a test client, and if the application has named the sequence."""
    seq: int = 0

    @classmethod
    def of(cls, reply: dict[str, Any]) -> Origin:
        """Return the origin of the job in a reply to INFO."""
        return cls(reply.get("queue_id", ""), reply["seq"])

    def headers(self) -> dict[str, str]:
        """Return the header that makes any other queue reject a request."""
        return {"X-Holdfast-Origin": f"{self.queue_id} {self.seq}"} if self.queue_id else {}


ANY_QUEUE = Origin()
