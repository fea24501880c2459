"""The clock of timeouts and leases. It keeps running while a test freezes time, because the server's clock does."""

import functools
import sys
import time
from collections.abc import Callable

# freezegun replaces the function in every module that holds it directly, possibly before this one is imported.
monotonic: Callable[[], float] = functools.partial(
    getattr(sys.modules.get("freezegun.api"), "real_monotonic", time.monotonic)
)
