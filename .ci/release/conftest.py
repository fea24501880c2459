"""The fixtures of the rehearsal: a tagged and built copy of the working tree, and registries on loopback."""

import json
import os
import platform
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from built import output_of
from tags import REPOSITORY_URL
from versions import ROOT

TOOLS = ROOT / ".cache/rehearsal"
HOST = "linux/" + {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
# The targets that have a registry here.
TARGETS = ("pypi-server", "pypi-library", "npm")


def pytest_sessionstart() -> None:
    routes = Path("/proc/net/route").read_text().splitlines()[1:] + Path("/proc/net/ipv6_route").read_text().splitlines()
    if any("lo" not in route.split() for route in routes):
        pytest.exit("the rehearsal runs only in a network namespace without a route to the outside; use `make rehearsal`")


class Shell:
    """Runs commands in a directory. It has a home of its own, and none of the caller's credentials or registries."""

    def __init__(self, directory: Path, home: Path) -> None:
        self.directory = directory
        directory.mkdir(parents=True)
        home.mkdir()
        go_settings = json.loads(
            output_of("go", "env", "-json", "CGO_ENABLED", "GOCACHE", "GOFLAGS", "GOMODCACHE", "GOROOT")
        )
        # A version manager's shims would look for their programs in the new home.
        programs = [Path(go_settings["GOROOT"]) / "bin", Path(sys.executable).parent]
        self.env: dict[str, str] = go_settings | {
            "PATH": os.pathsep.join([*map(str, programs), os.environ["PATH"]]),
            "HOME": str(home),
            "GIT_CONFIG_NOSYSTEM": "1",
            "PIP_CONFIG_FILE": os.devnull,
            "PIP_DISABLE_PIP_VERSION_CHECK": "1",
            "npm_config_globalconfig": os.devnull,
            "npm_config_audit": "false",
            "npm_config_update_notifier": "false",
        }
        (home / ".gitconfig").write_text("[user]\nname = Rehearsal\nemail = rehearsal@example.com\n")

    def run(self, *command: str | Path, code: int = 0) -> str:
        """Return the standard output and the standard error."""
        done = subprocess.run(
            command, cwd=self.directory, env=self.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )
        assert done.returncode == code, f"{command}\n{done.stdout}"
        return done.stdout.strip()

    def fetch_modules_from(self, repository: Path) -> None:
        """Go makes the modules' zip files from the repository as a proxy does, with the same limits on sizes and names."""
        self.run("git", "config", "--global", f"url.file://{repository}.insteadOf", REPOSITORY_URL)
        self.env |= {
            "GOPRIVATE": "github.com/holdfast-mq",
            "GOPROXY": f"file://{self.env['GOMODCACHE']}/cache/download",
            "GOSUMDB": "off",
            # In the real cache, the rehearsed version would take the place of the published one.
            "GOMODCACHE": f"{self.env['HOME']}/modules",
        }

    @contextmanager
    def serve(self, port: int, *command: str | Path) -> Iterator[None]:
        with subprocess.Popen(command, cwd=self.directory, env=self.env) as server:
            try:
                deadline = time.monotonic() + 120
                while not is_listening(port):
                    assert server.poll() is None and time.monotonic() < deadline, f"{command} did not start"
                    time.sleep(0.1)
                yield
            finally:
                server.terminate()


def is_listening(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


@contextmanager
def new_shell() -> Iterator[Shell]:
    with tempfile.TemporaryDirectory(prefix="holdfast-rehearsal-") as root:
        yield Shell(Path(root, "work"), Path(root, "home"))


class Checkout:
    """A copy of the working tree, as a repository with the tags of a release."""

    def __init__(self, shell: Shell) -> None:
        self.shell = shell
        self.directory = shell.directory
        self.dist = shell.directory / "bin/dist"
        for name in output_of("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0"):
            if name and (ROOT / name).exists():
                (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, self.directory / name, follow_symlinks=False)
        source_version = (ROOT / "node/version.go").read_text().split('const Version = "')[1].partition('"')[0]
        self.version = source_version.removesuffix("-dev")
        self.tag = f"v{self.version}"
        if source_version != self.version:  # a named release is rehearsed as it is, with any wrong version
            shell.run("python3", ".ci/release", "set", self.version)
        shell.run("git", "init", "--quiet", "--initial-branch=main")
        shell.run("git", "add", "--all")
        shell.run("git", "commit", "--quiet", "--message", self.tag)
        shell.run("python3", ".ci/release", "tag", self.tag)
        shell.run("git", "checkout", "--quiet", self.tag)
        shell.fetch_modules_from(self.directory)

    def build(self) -> None:
        """Build with the working tree's tools. The sources are backdated, or make would install those again."""
        for path in self.directory.rglob("*"):
            os.utime(path, (1e9, 1e9), follow_symlinks=False)
        tools = [".cache", "clients/js/node_modules"]
        (self.directory / ".git/info").mkdir(exist_ok=True)
        (self.directory / ".git/info/exclude").write_text("\n".join(tools))
        for name in tools:
            (self.directory / name).symlink_to(ROOT / name)
        self.shell.run("make", "dist", "PLATFORMS=host")

    def publish(self, *targets: str, code: int = 0) -> str:
        return self.shell.run("python3", ".ci/release", "publish", self.tag, *targets, f"--platform={HOST}", code=code)


class Registries:
    """An empty PyPI, an empty npm registry, and a git remote to which the tags have just been pushed."""

    def __init__(self, shell: Shell, checkout: Checkout, servers: ExitStack) -> None:
        self.shell = shell
        self.wheels = shell.directory / "wheels"
        self.tarballs = shell.directory / "tarballs"
        self.remote = shell.directory / "remote.git"
        pypi_port, self.npm_port = free_port(), free_port()
        self.pypi_url = f"http://127.0.0.1:{pypi_port}/"
        self.npm_url = f"http://127.0.0.1:{self.npm_port}/"

        self.wheels.mkdir()
        options = ["--host=127.0.0.1", f"--port={pypi_port}", "--authenticate=.", "--passwords=.", "--disable-fallback"]
        servers.enter_context(shell.serve(pypi_port, TOOLS / "venv/bin/pypi-server", "run", *options, self.wheels))
        shell.run("git", "init", "--quiet", "--bare", "--initial-branch=main", self.remote)
        checkout.shell.run("git", "push", "--quiet", "--tags", self.remote, "main")

        npm_login = f"//127.0.0.1:{self.npm_port}/:_authToken=rehearsal\n"
        Path(checkout.shell.env["HOME"], ".npmrc").write_text(npm_login)
        checkout.shell.env |= {
            "PYPI_UPLOAD_URL": self.pypi_url,
            "UV_PUBLISH_TOKEN": "rehearsal",
            "NPM_REGISTRY": self.npm_url,
        }

    @contextmanager
    def serve_npm(self, rejected: str = "nothing") -> Iterator[None]:
        """Run the npm registry, which does not accept the packages that match a pattern."""
        config = self.shell.directory / "verdaccio.yaml"
        settings = {
            "storage": str(self.tarballs),
            "max_body_size": "200mb",
            "packages": {rejected: {"access": "$all", "publish": "nobody"}, "**": {"access": "$all", "publish": "$all"}},
            "web": {"enable": False},
            "log": {"type": "stdout", "level": "error"},
        }
        config.write_text(json.dumps(settings))
        command = [str(TOOLS / "node_modules/.bin/verdaccio"), f"--config={config}", f"--listen=127.0.0.1:{self.npm_port}"]
        with self.shell.serve(self.npm_port, *command):
            yield

    def list_published(self) -> set[str]:
        """Return the names of Holdfast's files in the registries."""
        files = [*self.wheels.glob("holdfast*"), *self.tarballs.glob("@holdfast-mq/*/*.tgz")]
        return {file.name for file in files}


@pytest.fixture(scope="session")
def checkout() -> Iterator[Checkout]:
    with new_shell() as shell:
        checkout = Checkout(shell)
        checkout.build()
        yield checkout


@pytest.fixture(scope="class")
def registries(checkout: Checkout) -> Iterator[Registries]:
    with new_shell() as shell, ExitStack() as servers:
        yield Registries(shell, checkout, servers)
