"""Lets tasks use Django's ORM. Unlike the package `django`, this works before Django 6, and without Django."""

import contextlib
import importlib.util
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

from .._runtime._io import log

_SETTINGS = "DJANGO_SETTINGS_MODULE"
_DEFAULT = re.compile(rf"{_SETTINGS}['\"],\s*['\"]([\w.]+)['\"]")


def import_tasks(name: str) -> ModuleType:
    """Import a module, and set Django up. The module has the first try, since it may prepare Django's settings itself."""
    try:
        module = importlib.import_module(name)
    except Exception as error:
        if type(error).__name__ not in ("AppRegistryNotReady", "ImproperlyConfigured") or not _needs_setup():
            raise
    else:
        if not _needs_setup():
            return module
    importlib.import_module("django").setup()
    return importlib.import_module(name)


def _needs_setup() -> bool:
    """Report whether this is a Django project whose apps are not loaded. Its settings default to those of manage.py."""
    if not importlib.util.find_spec("django") or ((apps := sys.modules.get("django.apps")) and apps.apps.loading):
        return False
    script = Path("manage.py")
    if "django" in sys.modules and script.is_file() and (default := _DEFAULT.search(script.read_text(errors="replace"))):
        os.environ.setdefault(_SETTINGS, default[1])
    return bool(os.environ.get(_SETTINGS))


def in_use() -> bool:
    return "django.db" in sys.modules and bool(sys.modules["django.conf"].settings.configured)


@contextlib.contextmanager
def connections() -> Iterator[None]:
    """Treat this thread's database connections as Django does around a request."""
    _close_old_connections()
    try:
        yield
    finally:
        _close_old_connections()


def _close_old_connections() -> None:
    try:
        for connection in sys.modules["django.db"].connections.all(initialized_only=True):
            connection.queries_log.clear()
            connection.close_if_unusable_or_obsolete()
            connection.health_check_enabled = True  # or a connection that was dropped while idle would cost an attempt
    except Exception:
        log.exception("closing old database connections failed")


@contextlib.contextmanager
def query_thread() -> Iterator[None]:
    """Give an `async def` handler a thread of its own from its first query, as an ASGI request has."""
    bridge = sys.modules["asgiref.sync"]
    # Its own `async with` would wait for the thread, and so hang with the query of a handler that has timed out.
    bridge.SyncToAsync.thread_sensitive_context.set(owner := bridge.ThreadSensitiveContext())
    try:
        yield
    finally:
        if thread := bridge.SyncToAsync.context_to_thread_executor.pop(owner, None):
            thread.submit(sys.modules["django.db"].connections.close_all)
            thread.shutdown(wait=False)
