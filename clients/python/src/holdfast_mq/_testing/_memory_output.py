"""The output of one job in the test client. It keeps every line."""

import base64
import json
from typing import Any


class MemoryOutput:
    def __init__(self) -> None:
        self.restarted = False
        """Whether the current run has restarted the workflow."""
        self._keys: set[str] = set()  # of the values outside a workflow's steps
        self._lines: list[dict[str, Any]] = []
        self._open: dict[str | None, int] = {}  # the first position of each open scope; that of the run has no name
        self._received, self._attempt, self._incomplete = 0, 1, False

    def begin_run(self, attempt: int) -> None:
        self.end_run(succeeded=False)
        if self.restarted:
            self._keys.clear()
        self._received, self._attempt, self.restarted = 0, attempt, False

    def end_run(self, *, succeeded: bool) -> None:
        if succeeded:
            self._open.pop(None, None)
        for step in list(self._open):
            self._void(step)

    def apply(self, header: str, *, is_cancelled: bool) -> None:
        """Store the lines of an accepted reply. Those of a cancelled job's last tries stay, since nothing replaces them."""
        reply = json.loads(base64.b64decode(header))
        if reply["at"] > self._received:
            self._add({"type": "gap"})
        lines = reply["lines"][max(self._received - reply["at"], 0) :]
        last_of_step = {line.get("step"): line for line in lines}
        for line in lines:
            if not (is_cancelled and line.get("type") == "void" and line is last_of_step[line["step"]]):
                self._add(line)
        self._received = max(self._received, reply["at"] + len(reply["lines"]))
        for step in reply["keep"]:
            self._open.pop(step, None)

    def page(self, after: int, topics: list[str] | None) -> dict[str, Any]:
        gap = after > len(self._lines)
        later = self._lines if gap else self._lines[after:]
        lines = [line for line in later if "type" in line or not topics or line["topic"] in topics]
        return {"next": len(self._lines), "gap": gap, "lines": lines, "incomplete": self._incomplete}

    def _add(self, line: dict[str, Any]) -> None:
        if line.get("type") == "void":
            self._void(line["step"])
            return
        if (key := line.pop("once", None)) in self._keys:
            return
        line["position"] = len(self._lines) + 1
        self._lines.append(line)
        if key:
            self._keys.add(key)
        elif line.get("type") == "gap":
            self._incomplete = True
        elif line["topic"] == "log":
            line["attempt"] = self._attempt
        else:
            self._open.setdefault(line.get("step"), line["position"])

    def _void(self, step: str | None) -> None:
        if start := self._open.pop(step, None):
            self._lines.append({"position": len(self._lines) + 1, "type": "void", "step": step, "from": start})
