"""The events of a job's output, and the lines that they add up to."""

from dataclasses import dataclass
from typing import Any, Literal


@dataclass(frozen=True)
class OutputEvent:
    """An event of `Handle.follow`. It is plain data, so `dataclasses.asdict` prepares it for JSON.

    A line has a `topic`, a `value`, and the innermost `step` that has emitted it. In the topic log, the value is a text
    with a `level`, a `time` in Unix milliseconds, and an `attempt`.
    A void follows a failed try. Drop the values from `since` on that have its `step`, or with `all` any step.
    A gap marks missing lines, and may have a `reason`. With `reset`, drop all lines, because the oldest stored one follows.
    The end has the job's `state`: done, dead or cancelled. If the output is `incomplete`, use the job's result instead.
    """

    kind: Literal["line", "void", "gap", "end"]
    position: int
    topic: str | None = None
    value: Any = None
    step: str | None = None
    level: str | None = None
    time: int | None = None
    attempt: int | None = None
    since: int = 0
    all: bool = False
    reason: str | None = None
    reset: bool = False
    state: str | None = None
    incomplete: bool = False


class Transcript:
    """Collects the output of a job, without the lines of its failed tries."""

    def __init__(self) -> None:
        self.lines: list[OutputEvent] = []
        """The lines that count, oldest first."""
        self.position = 0
        """The `after` with which to continue."""
        self.incomplete = False
        """Whether lines are missing, or are not those of the run that has finished the job."""
        self.ended = False

    def add(self, event: OutputEvent) -> None:
        self.position, self.ended = event.position, event.kind == "end"
        self.incomplete |= event.incomplete or event.kind == "gap"
        if event.kind == "line":
            self.lines.append(event)
        elif event.kind == "void":
            self.lines = [line for line in self.lines if not _withdraws(event, line)]
        elif event.reset:
            self.lines = []

    def values(self, topic: str) -> list[Any]:
        return [line.value for line in self.lines if line.topic == topic]

    def text(self, topic: str) -> str:
        """Join the values of a topic that are strings, such as a model's tokens."""
        return "".join(value for value in self.values(topic) if isinstance(value, str))


def _withdraws(void: OutputEvent, line: OutputEvent) -> bool:
    return line.position >= void.since and line.topic != "log" and (void.all or line.step == void.step)
