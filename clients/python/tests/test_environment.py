"""The variables that a supervisor passes to its worker processes."""

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

import holdfast_mq.celery  # noqa: F401  # registers holdfast://

ENVIRONMENT = os.environ | {"PYTHONPATH": str(Path(__file__).parents[1] / "src")}
linux_only = pytest.mark.skipif(sys.platform != "linux", reason="it needs /proc or the conventions of systemd")

# Like manage.py, it runs the application's setup before it becomes the supervisor.
MANAGE = """
import os, sys
from holdfast_mq._supervisor._flags import Flags
from holdfast_mq._supervisor._launch import become_supervisor
from holdfast_mq._supervisor._link import FATAL, Link

import app

if not Link.inherit():
    become_supervisor(Flags(), [], has_loaded_application=True)
sys.exit(FATAL)
"""

# Like sd_listen_fds, it checks LISTEN_PID, unsets the variable, and keeps the socket from subprocesses.
TAKE_SOCKET = """
import os, socket

if os.environ.pop("LISTEN_PID") == str(os.getpid()):
    listener = socket.socket(fileno=3)
    listener.set_inheritable(False)
    print(listener.getsockname()[1], flush=True)
"""

SYSTEMD = """
import os, sys

os.dup2(int(sys.argv[1]), 3)
os.environ.update(LISTEN_FDS="1", LISTEN_PID=sys.argv[2] or str(os.getpid()))
os.execv(sys.executable, [sys.executable, *sys.argv[3:]])
"""


def run_python(directory: Path, app: str, *arguments: str, pass_fds: tuple[int, ...] = ()) -> list[str]:
    """Return the output of a command, whose only worker process ends during its start."""
    (directory / "manage.py").write_text(MANAGE)
    (directory / "app.py").write_text(app)
    command = [sys.executable, *arguments]
    ended = subprocess.run(command, cwd=directory, env=ENVIRONMENT, pass_fds=pass_fds, capture_output=True, text=True)
    assert "code 78 during its start" in ended.stderr
    return ended.stdout.split()


@linux_only
def test_a_worker_process_loads_a_rotated_password(tmp_path: Path) -> None:
    (tmp_path / "password").write_text("old")
    settings = """
import os, pathlib

file = pathlib.Path("password")
print(os.environ.setdefault("ROTATED_PASSWORD", file.read_text()), flush=True)
file.write_text("new")
"""
    assert run_python(tmp_path, settings, "manage.py") == ["old", "new"]


@linux_only
@pytest.mark.parametrize(
    ("command", "listen_pid", "takers"),
    [("-m holdfast_mq app", "", 1), ("manage.py", "", 2), ("-m holdfast_mq app", "1", 0)],
)
def test_a_worker_process_takes_the_sockets_that_systemd_gave_its_command(
    tmp_path: Path, command: str, listen_pid: str, takers: int
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        arguments = ["-c", SYSTEMD, str(listener.fileno()), listen_pid, *command.split()]
        ports = run_python(tmp_path, TAKE_SOCKET, *arguments, pass_fds=(listener.fileno(),))
        assert ports == [str(listener.getsockname()[1])] * takers
