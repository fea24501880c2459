"""The flags that `holdfast-mq` and Django's `holdfast_work` share."""

import argparse
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any

from .._transport._wire import seconds
from .._worker._health import ADDRESS_VARIABLE
from .._worker._limits import resident_memory
from ..errors import HoldfastError


@dataclass(frozen=True)
class Flags:
    processes: int = 1
    concurrency: int = 10
    grace: float = 25
    max_jobs: int | None = None
    max_memory: int | None = None
    max_draining: int | None = None
    health_listen: str | None = None
    reload: bool = False
    burst: bool = False

    @classmethod
    def pick(cls, options: Mapping[str, Any]) -> Flags:
        return cls(**{field.name: options[field.name] for field in fields(cls) if field.name in options})


def add_flags(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("-p", "--processes", type=_count, default=1, metavar="N", help="worker processes (default: 1)")
    add(
        "-c", "--concurrency", type=_count, default=10, metavar="N", help="jobs at once, per process and queue (default: 10)"
    )
    add("--grace", type=_duration, default="25s", help="how long a shutdown waits for running jobs (default: 25s)")
    add("--max-jobs", type=_count, metavar="N", help="replace a process after this many jobs")
    add(
        "--max-memory",
        type=_size,
        metavar="SIZE",
        help="replace a process whose resident memory exceeds this, such as 512MiB",
    )
    add(
        "--max-draining",
        type=_count,
        metavar="N",
        help="replaced processes that may finish their jobs beside their successors (default: --processes)",
    )
    add(
        "--health-listen",
        default=os.environ.get(ADDRESS_VARIABLE) or None,
        metavar="[HOST]:PORT",
        help=f"serve /readyz and /livez on this address (default: ${ADDRESS_VARIABLE})",
    )
    add = parser.add_mutually_exclusive_group().add_argument
    add("--reload", action="store_true", help="restart when a Python file changes, for development")
    add("--burst", action="store_true", help="exit when no job is ready and this worker's jobs have ended")


def _count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"expected a number of at least 1, not {text!r}")
    return int(text)


def _duration(text: str) -> float:
    try:
        return seconds(float(text) if text.isdecimal() else text)
    except HoldfastError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _size(text: str) -> int:
    """Read a size. It needs a unit, because other workers take a bare number as bytes, kilobytes or megabytes.

    As in the server, 1K is 1000, while 1KB and 1KiB are 1024.
    """
    match = re.fullmatch(r"(\d{1,15}(?:\.\d+)?) *([kmgt])(i?b?)", text.strip().lower())
    size = match and int(float(match[1]) * (1024 if match[3] else 1000) ** ("kmgt".index(match[2]) + 1))
    if not size or size < 1_000_000:
        raise argparse.ArgumentTypeError(f"expected at least 1MB, with a unit as in 512MiB or 2GB, not {text!r}")
    try:
        resident_memory()
    except HoldfastError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    return size
