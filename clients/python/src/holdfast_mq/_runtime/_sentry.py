"""Reports failures to Sentry, if the application has initialised its SDK."""

import sys
from typing import Any


def active_sdk() -> Any:
    sdk: Any = sys.modules.get("sentry_sdk")
    return sdk if hasattr(sdk, "get_isolation_scope") and sdk.is_initialized() else None


def capture(error: BaseException) -> None:
    """Report an error. The SDK drops the copy that it may also get from the log."""
    if sdk := active_sdk():
        sdk.capture_exception(error)
