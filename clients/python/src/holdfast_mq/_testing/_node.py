"""Runs `holdfast dev` for a test."""

import contextlib
import importlib
import json
import os
import selectors
import shutil
import subprocess
import sys
import tempfile

from ..errors import HoldfastError

START_TIME = 60.0
STOP_TIME = 30.0
_INSTALL = "install the package holdfast-mq-server, or set HOLDFAST_BINARY to the path of the command holdfast"


def find_binary() -> str:
    if sys.platform == "win32":
        raise HoldfastError("the Holdfast server does not run on Windows; run these tests in WSL or Docker")
    if path := os.environ.get("HOLDFAST_BINARY"):
        return path
    with contextlib.suppress(ImportError, FileNotFoundError):
        return str(importlib.import_module("holdfast_mq_server").binary_path())
    if path := shutil.which("holdfast"):
        return path
    raise HoldfastError(f"a test node needs the Holdfast server, which is not installed; {_INSTALL}")


class DevNode:
    """A node on free ports. If this process is killed, the node exits and removes its directory."""

    def __init__(self) -> None:
        self._binary = find_binary()
        self._log = tempfile.TemporaryFile()  # noqa: SIM115 - it is closed in `_end`
        try:
            self._process = subprocess.Popen(
                [self._binary, "dev", "--free-ports", "--json", "--exit-with-parent"],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=self._log,
                start_new_session=True,  # so that Ctrl-C stops the test's workers before their node
            )
        except OSError as error:
            self._log.close()
            raise HoldfastError(f"the test node did not start: {error}; {_INSTALL}") from None
        try:
            addresses = self._read_addresses()
        except ValueError as error:
            cause = self._end().strip() or str(error)
            raise HoldfastError(f"the test node {self._binary} did not start: {cause}") from None
        except BaseException:
            self._end()
            raise
        self.url, self.console = addresses["url"], addresses["console"]

    def stop(self) -> None:
        """Stop the node, and pass on the errors that it has logged."""
        sys.stderr.write(self._end())

    def _read_addresses(self) -> dict[str, str]:
        assert self._process.stdout
        with selectors.DefaultSelector() as selector:
            selector.register(self._process.stdout, selectors.EVENT_READ)
            if not selector.select(START_TIME):
                raise ValueError(f"it was not ready within {START_TIME:.0f} s")
        line = self._process.stdout.readline()
        if not line.startswith(b"{"):
            raise ValueError(f"it printed {line!r} instead of its addresses")
        return dict(json.loads(line))

    def _end(self) -> str:
        """Wait until the process has exited, and return its log."""
        with self._log, self._process:
            self._process.terminate()
            try:
                self._process.wait(STOP_TIME)
            except subprocess.TimeoutExpired:
                self._process.kill()
            self._log.seek(0)
            return self._log.read().decode(errors="replace")
