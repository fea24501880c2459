"""The limits after which a worker process is replaced."""

import mmap
import sys

from .._runtime import _clock as time
from ..errors import InvalidError


class Limits:
    """Counts the jobs of all queues of a process, on the loop of `_io`."""

    def __init__(self, jobs: int | None = None, memory: int | None = None) -> None:
        self.taken = 0
        self.reached: str | None = None
        """The limit that `capacity` has found to be reached."""
        self.paused_until = 0.0
        self._jobs, self._memory = jobs or sys.maxsize, memory

    def capacity(self) -> int:
        """Return how many more jobs the process may take. It always gets some, so that a low limit cannot stop all work."""
        if not self.reached:
            if self.taken >= self._jobs:
                self.reached = f"has reached --max-jobs {self._jobs}"
            elif self._memory and self.taken and (used := resident_memory()) > self._memory:
                self.reached = f"uses {used >> 20} MiB, more than --max-memory {self._memory >> 20}MiB"
        paused = self.paused_until and time.monotonic() < self.paused_until
        return 0 if self.reached or paused else self._jobs - self.taken


def resident_memory() -> int:
    """Return the bytes of this process that are in memory, or their peak on a system without /proc."""
    if sys.platform == "win32":
        raise InvalidError("--max-memory does not work on Windows; use --max-jobs")
    try:
        with open("/proc/self/statm", "rb", buffering=0) as sizes:
            return int(sizes.read().split()[1]) * mmap.PAGESIZE
    except OSError:
        import resource

        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
