"""Keeps the default output of `logging`, which an application would lose by adding a handler that only takes copies."""

import logging


class CopyingHandler(logging.Handler):
    """It does not count as the application's choice of where its log goes."""


def has_destination(logger: logging.Logger) -> bool:
    """Like `Logger.hasHandlers`, but without copying handlers."""
    if any(not isinstance(handler, CopyingHandler) for handler in logger.handlers):
        return True
    return logger.propagate and logger.parent is not None and has_destination(logger.parent)
