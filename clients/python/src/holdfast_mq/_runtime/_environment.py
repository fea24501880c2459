"""Rejects a variable that this library no longer reads, because ignoring it would change results silently."""

import os

from ..errors import InvalidError


def check_variables() -> None:
    if os.environ.get("HOLDFAST_COMPAT", "").strip():
        raise InvalidError(
            "HOLDFAST_COMPAT is no longer supported; "
            "follow the upgrade steps of 0.9.0 in the changelog, and then unset the variable"
        )
