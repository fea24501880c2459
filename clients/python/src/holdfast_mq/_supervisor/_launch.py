"""Repeats the command as it was given, so that its wrappers apply to the worker processes and not to the supervisor."""

import contextlib
import json
import os
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NoReturn

from .._runtime._io import log
from ._flags import Flags
from ._supervisor import configure_logging, supervise

_FIRST_SYSTEMD_SOCKET = 3


def become_supervisor(flags: Flags, sources: Sequence[str], *, has_loaded_application: bool) -> NoReturn:
    """Supervise this process's command. First replace the process, if that frees memory, threads or ports."""
    if "NOTIFY_SOCKET" in os.environ:
        configure_logging()
        log.warning(
            "NOTIFY_SOCKET is set, but the application runs in a child process; "
            "if it notifies systemd, the unit needs NotifyAccess=all"
        )
    environment = start_environment()
    command = _pass_systemd_sockets(_own_command(), environment)
    if sys.platform == "win32" or not (has_loaded_application or _is_wrapped()):  # Windows's exec starts another process
        sys.exit(supervise(flags, command, environment, sources))
    code = (
        "import json, os, sys; sys.path[:], flags, command, sources = json.loads(sys.argv[1]); "
        f"from {supervise.__module__} import Flags, supervise; "
        "sys.exit(supervise(Flags(**flags), command, os.environ, sources))"
    )
    sys.stdout.flush()
    sys.stderr.flush()
    # -S leaves out sitecustomize, and the import hook of an editable installation.
    plan = json.dumps([[*sys.path, str(Path(__file__).parents[2])], vars(flags), command, sources], default=str)
    os.execve(sys.executable, [sys.executable, "-S", "-c", code, plan, *sys.argv], environment)  # ps shows the command


def _pass_systemd_sockets(command: list[str], environment: Mapping[str, str]) -> list[str]:
    """Return a command whose process gets this one's sockets from systemd, which only the process LISTEN_PID may take."""
    count = environment.get("LISTEN_FDS", "")
    if environment.get("LISTEN_PID") != str(os.getpid()) or not count.isdecimal():
        return command
    for descriptor in range(_FIRST_SYSTEMD_SOCKET, _FIRST_SYSTEMD_SOCKET + int(count)):
        with contextlib.suppress(OSError):  # the application has closed it
            os.set_inheritable(descriptor, True)  # taking a socket clears this flag, and Django's setup has already run
    code = "import os, sys; os.environ['LISTEN_PID'] = str(os.getpid()); os.execv(sys.argv[1], sys.argv[1:])"
    return [sys.executable, "-I", "-S", "-c", code, *command]


def start_environment() -> dict[str, str]:
    """Return the variables with which this process has started. Each worker process repeats the later changes itself."""
    with contextlib.suppress(OSError):
        entries = os.fsdecode(Path("/proc/self/environ").read_bytes()).removesuffix("\0").split("\0")
        if all(entry.find("=") > 0 for entry in entries):  # setproctitle overwrites them
            return dict(entry.split("=", 1) for entry in entries)
    environment = dict(os.environ)
    directory = os.path.dirname(getattr(sys.modules.get("sitecustomize"), "__file__", None) or "")
    paths = [path for path in environment.get("PYTHONPATH", "").split(os.pathsep) if path]
    standard_library = os.path.dirname(contextlib.__file__)
    before_it = sys.path[: sys.path.index(standard_library)] if standard_library in sys.path else []
    if directory and directory in before_it and directory not in paths:
        environment["PYTHONPATH"] = os.pathsep.join([directory, *paths])
    return environment


def _is_wrapped() -> bool:
    """Report whether other code has run first, as with `opentelemetry-instrument` or `python -m cProfile`."""
    has_options = len(sys.orig_argv) - len(sys.argv) > 2  # more than `python -m`
    return has_options or "sitecustomize" in sys.modules or threading.active_count() > 1


def _own_command() -> list[str]:
    """Return the command that starts this program again, also if it has changed its directory."""
    arguments, main = sys.orig_argv[1:], sys.modules["__main__"]
    if sys.argv[0] in arguments and not getattr(main, "__spec__", None) and (script := getattr(main, "__file__", None)):
        arguments[arguments.index(sys.argv[0])] = script
    return [sys.executable, *arguments]
