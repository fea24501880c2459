"""Finds the source files that have changed, for --reload. Polling also works on the mounted volumes of containers."""

import contextlib
import importlib.util
import os
import time
from collections.abc import Iterable, Iterator

_SKIPPED = {"__pycache__", "node_modules", "site-packages", "dist-packages"}


class Sources:
    """Some files, and the Python files below some directories. It needs no import to succeed."""

    def __init__(self, paths: Iterable[str]) -> None:
        self._paths = {os.path.abspath(path) for path in paths}
        self._versions, self._next_scan = self._scan(), 0.0

    def poll(self) -> list[str]:
        """Return the files that were added, edited or removed since the last scan."""
        if (started := time.monotonic()) < self._next_scan:
            return []
        before, self._versions = self._versions, self._scan()
        self._next_scan = started + min(max(0.5, 10 * (time.monotonic() - started)), 5)
        changed = sorted({path for path, _ in before.items() ^ self._versions.items()})
        for path in changed:  # Python's cache misses an edit of the same size within the same second
            with contextlib.suppress(OSError):
                os.remove(importlib.util.cache_from_source(path))
        return changed

    def _scan(self) -> dict[str, tuple[int, int]]:
        versions = {}
        for path in {path for root in self._paths for path in _find_sources(root)}:
            with contextlib.suppress(OSError):
                stat = os.stat(path)
                versions[path] = stat.st_mtime_ns, stat.st_size
        return versions


def _find_sources(root: str) -> Iterator[str]:
    if os.path.isfile(root):
        yield root
    for directory, subdirectories, files in os.walk(root):
        is_environment = directory != root and ("pyvenv.cfg" in files or "conda-meta" in subdirectories)
        if is_environment or directory == os.sep:
            subdirectories.clear()
        subdirectories[:] = [name for name in subdirectories if name not in _SKIPPED and not name.startswith(".")]
        yield from (os.path.join(directory, name) for name in files if name.endswith(".py") and not name.startswith("."))
