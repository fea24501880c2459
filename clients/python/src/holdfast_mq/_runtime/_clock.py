"""The clocks of timeouts and leases. They keep running while a test freezes time, because the server's clock does."""

import functools
import sys
import time
from collections.abc import Callable


def _real(name: str) -> Callable[[], float]:
    """freezegun replaces the function in every module that holds it directly, possibly before this one is imported."""
    return functools.partial(getattr(sys.modules.get("freezegun.api"), f"real_{name}", getattr(time, name)))


monotonic = _real("monotonic")
wall = _real("time")
