"""Installs the packages as a user does, outside the checkout and without Go. Run it with `make first-job`.

This machine's packages are those in bin/dist. Those of the other platforms are packed here, around a stand-in.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

import pack

CHECKOUT = Path(__file__).parents[2]
DIST = CHECKOUT / "bin/dist"
# The only programs on PATH: the installers, and the tools that their scripts need.
TOOLS = ("node", "npm", "npx", "pnpm", "yarn", "uv", "git", "sh", "basename", "dirname", "readlink", "sed", "uname")

HELLO_PYTHON = """
from holdfast_mq import Holdfast

queue = Holdfast().queue("HELLO")

@queue.task("greet")
def greet(name: str) -> str:
    return f"Hello, {name}"

with queue.worker():
    print(greet.enqueue("Ada").result())
"""

HELLO_NODE = """
import { Holdfast } from "@holdfast-mq/client";

const holdfast = new Holdfast();
const queue = holdfast.queue("HELLO");
const greet = queue.task("greet", (name) => `Hello, ${name}`);
queue.work();
console.log(await (await greet.enqueue("Ada")).result());
await holdfast.close();
"""

PYTHON_PATH = "import holdfast_mq_server; print(holdfast_mq_server.binary_path())"
NODE_PATH = 'import { binaryPath } from "@holdfast-mq/server"; console.log(binaryPath())'


class EmptyRegistry(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_error(404)

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture(scope="session")
def empty_registry() -> Iterator[str]:
    """Stands for a registry on which Holdfast is not published."""
    with ThreadingHTTPServer(("127.0.0.1", 0), EmptyRegistry) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


class Project:
    """An empty directory, with empty caches."""

    def __init__(self, root: Path, registry: str) -> None:
        self.dir = root / "my project"
        self.dir.mkdir()
        (self.dir / "package.json").write_text("{}")
        (self.dir / ".npmrc").write_text(f"@holdfast-mq:registry={registry}\nignore-scripts=true\naudit=false\n")
        tools = root / "tools"
        tools.mkdir()
        for name in TOOLS:
            found = shutil.which(name)
            assert found, f"{name} is not on PATH"
            (tools / name).symlink_to(found)
        self.env = os.environ | {"PATH": str(tools), "TMPDIR": str(root), "npm_config_update_notifier": "false"}
        for name in ("XDG_CACHE_HOME", "XDG_DATA_HOME", "npm_config_cache"):
            self.env[name] = str(root / name)

    def run(self, *command: str | Path, code: int = 0) -> str:
        """Return the standard output, or the standard error if the command is to fail."""
        done = subprocess.run(command, cwd=self.dir, env=self.env, capture_output=True, text=True, timeout=300)
        assert done.returncode == code, done.stdout + done.stderr
        return (done.stderr if code else done.stdout).strip()

    def install(self, installer: str, wheels: list[Path], tarballs: list[Path]) -> None:
        if installer == "pip":
            self.run(sys.executable, "-m", "venv", ".venv")
            self.run(".venv/bin/pip", "install", *wheels)
        elif installer == "uv":
            self.run("uv", "venv", "--python", sys.executable)
            self.run("uv", "pip", "install", *wheels)
        else:
            if installer == "pnpm":
                self.run("sh", "-ec", manual_commands("With pnpm"))
            self.run(installer, "add", *tarballs)

    def run_first_job(self, server: list[str | Path], *program: str) -> None:
        """Run a program beside a throwaway node, which must then stop cleanly at a signal."""
        arguments = [*server, "dev", "--free-ports", "--json"]
        with subprocess.Popen(arguments, cwd=self.dir, env=self.env, stdout=subprocess.PIPE) as node:
            try:
                assert node.stdout
                report = json.loads(node.stdout.readline())
                self.env["NATS_URL"] = report["url"]
                (self.dir / "hello.py").write_text(HELLO_PYTHON)
                (self.dir / "hello.mjs").write_text(HELLO_NODE)
                assert self.run(*program) == "Hello, Ada"
            finally:
                node.send_signal(signal.SIGTERM)
        assert node.returncode == 0
        assert not Path(report["dir"]).exists()

    def reinstall_from_lock_file(self, installer: str, *options: str) -> None:
        shutil.rmtree(self.dir / "node_modules")
        self.run(installer, *(["ci"] if installer == "npm" else ["install", "--frozen-lockfile"]), *options)


@pytest.fixture
def project(tmp_path: Path, empty_registry: str) -> Project:
    return Project(tmp_path, empty_registry)


def pack_stand_ins(out: Path, version: str) -> Path:
    """Pack a script for each platform that prints the platform."""
    builds = {target: out / target for target in pack.PLATFORMS}
    for target, build in builds.items():
        build.mkdir(parents=True)
        (build / "holdfast").write_text(f"#!/bin/sh\necho {target}\n")
        for name in pack.LICENSES:
            (build / name).write_text(name)
    pack.pack(out, version, builds)
    return out


@pytest.fixture
def stand_ins(tmp_path: Path) -> Path:
    return pack_stand_ins(tmp_path / "stand-ins", "1.2.3+0123abc.dirty")


@pytest.mark.parametrize("installer", ["pip", "uv", "npm", "pnpm"])
def test_a_first_job_takes_under_a_minute(project: Project, installer: str) -> None:
    if installer in ("pip", "uv"):
        command, interpreter = ".venv/bin/holdfast", [".venv/bin/python", "-c"]
        hello, find_binary = HELLO_PYTHON, PYTHON_PATH
    else:
        command, interpreter = "node_modules/.bin/holdfast", ["node", "--input-type=module", "-e"]
        hello, find_binary = HELLO_NODE, NODE_PATH
    began = time.monotonic()
    project.install(installer, list(DIST.glob("*.whl")), list(DIST.glob("*.tgz")))
    installed = time.monotonic()
    arguments = [command, "dev", "--free-ports", "--json"]
    with subprocess.Popen(arguments, cwd=project.dir, env=project.env, stdout=subprocess.PIPE) as node:
        try:
            assert node.stdout
            report = json.loads(node.stdout.readline())
            ready = time.monotonic()
            project.env["NATS_URL"] = report["url"]
            assert project.run(*interpreter, hello) == "Hello, Ada"
            done = time.monotonic()
        finally:
            node.send_signal(signal.SIGTERM)
    print(f"\n{installer}: install {installed - began:.1f} s, start {ready - installed:.1f} s, job {done - ready:.1f} s")
    assert done - began < 60
    assert report["pid"] == node.pid, "a launcher stands between the caller and the node"
    assert node.returncode == 0
    assert not Path(report["dir"]).exists()
    assert "two words" in project.run(command, "two words", code=2)
    assert report["version"] in project.run(project.run(*interpreter, find_binary), "version")
    licenses = next(project.dir.rglob("THIRD_PARTY_LICENSES"))
    assert "github.com/hashicorp/raft" in licenses.read_text()
    assert licenses.with_name("LICENSE").exists()
    if installer in ("npm", "pnpm"):
        project.reinstall_from_lock_file(installer)
        assert report["version"] in project.run(command, "version")


@pytest.mark.parametrize(
    ("tag", "target"),
    [
        ("manylinux2014_x86_64", "linux/amd64"),
        ("musllinux_1_2_x86_64", "linux/amd64"),
        ("manylinux2014_aarch64", "linux/arm64"),
        ("macosx_13_0_x86_64", "darwin/amd64"),
        ("macosx_15_0_arm64", "darwin/arm64"),
    ],
)
def test_pip_chooses_the_wheel_of_a_platform(project: Project, stand_ins: Path, tag: str, target: str) -> None:
    tags = [tag, "musllinux_1_1_x86_64"] if "musl" in tag else [tag]  # pip adds the older ones only on a real system
    options = ["--no-index", f"--find-links={stand_ins}", "--only-binary=:all:", *(f"--platform={t}" for t in tags)]
    project.run(sys.executable, "-m", "pip", "install", "--target=lib", *options, "holdfast-mq-server")
    project.env["PYTHONPATH"] = "lib"
    assert project.run(project.run(sys.executable, "-c", PYTHON_PATH)) == target


def test_the_command_is_found_under_another_prefix(project: Project, stand_ins: Path) -> None:
    options = ["--prefix=other", "--no-index", f"--find-links={stand_ins}"]
    project.run(sys.executable, "-m", "pip", "install", *options, "holdfast-mq-server")
    project.env["PYTHONPATH"] = str(next(project.dir.rglob("holdfast_mq_server")).parent)
    binary = next(project.dir.rglob("holdfast"))
    assert project.run(sys.executable, "-c", PYTHON_PATH) == str(binary.resolve())
    binary.unlink()
    assert "reinstall holdfast-mq-server" in project.run(sys.executable, "-c", PYTHON_PATH, code=1)


def path_on(system: str, cpu: str) -> list[str]:
    """Return a command that prints the binary's path as if on another platform."""
    fake = f'Object.defineProperties(process, {{ platform: {{ value: "{system}" }}, arch: {{ value: "{cpu}" }} }})'
    return ["node", "-p", f'{fake}; require("@holdfast-mq/server").binaryPath()']


def test_pnpm_needs_only_the_tarball_of_its_platform(project: Project, stand_ins: Path) -> None:
    platform = project.run("node", "-p", "`${process.platform}-${process.arch}`")
    project.install("pnpm", [], [stand_ins / f"holdfast-mq-server-{name}1.2.3.tgz" for name in ("", f"{platform}-")])
    project.reinstall_from_lock_file("pnpm")
    assert project.run("pnpm", "exec", "holdfast") in pack.PLATFORMS


def manual_commands(heading: str, name: str = "reference/packages.md", block: int = 1) -> str:
    page = (CHECKOUT / "docs" / name).read_text()
    return page.split(f"# {heading}\n")[1].split("```sh\n")[block].split("```")[0]


@pytest.mark.parametrize("linker", ["pnp", "node-modules"])
def test_yarn_runs_the_server_and_passes_on_a_signal(project: Project, empty_registry: str, linker: str) -> None:
    shutil.copytree(DIST, project.dir / "dist")
    registry = project.run("npm", "config", "get", "registry")
    settings = {
        "nodeLinker": linker,
        "enableTelemetry": False,
        "npmRegistryServer": registry,
        "npmScopes": {"holdfast-mq": {"npmRegistryServer": empty_registry}},
    }
    (project.dir / ".yarnrc.yml").write_text(json.dumps(settings))
    (project.dir / "package.json").write_text('{"type": "module"}')
    project.run("sh", "-ec", manual_commands("With Yarn"))
    assert "two words" in project.run("yarn", "holdfast", "two words", code=2)
    project.run_first_job(["yarn", "holdfast"], "yarn", "node", "hello.mjs")


@pytest.mark.parametrize("installer", ["pip", "pnpm", "npm"])
def test_a_library_from_git_runs_a_job_on_the_server_of_the_archive(project: Project, installer: str) -> None:
    pip, _, pnpm = manual_commands("Libraries from git").partition("\n")
    commands = {"pip": f".venv/bin/{pip}", "pnpm": pnpm, "npm": manual_commands("Libraries from git", block=2)}[installer]
    commit = project.run("git", "-C", CHECKOUT, "rev-parse", "HEAD")
    program = ["node", "hello.mjs"]
    if installer == "pip":
        project.run(sys.executable, "-m", "venv", ".venv")
        program = [".venv/bin/python", "hello.py"]
    (project.dir / ".npmrc").write_text("audit=false\n")  # the library's build is a script
    project.run("sh", "-ec", commands.replace("REPOSITORY", CHECKOUT.as_uri()).replace("COMMIT", commit))
    shutil.unpack_archive(next(DIST.glob("*.tar.gz")), project.dir)
    project.run_first_job([next(project.dir.glob("holdfast_*/holdfast"))], *program)


def test_the_libraries_install_alone_for_windows(project: Project) -> None:
    (project.dir / "dist").symlink_to(DIST)
    pip, npm = manual_commands("On Windows", "operations/install.md").replace("VERSION", "*").splitlines()
    project.run("sh", "-c", f'"$0" -m {pip} --platform=win_amd64 --only-binary=:all: --target=lib', sys.executable)
    project.run("sh", "-c", f"{npm} --os=win32")
    assert (project.dir / "lib/holdfast_mq").is_dir()
    assert os.listdir(project.dir / "node_modules/@holdfast-mq") == ["client"]


def test_one_lock_file_of_npm_serves_every_platform(project: Project, stand_ins: Path) -> None:
    project.run("npm", "install", "--save-optional", *stand_ins.glob("*.tgz"))
    assert project.run("node_modules/.bin/holdfast") in pack.PLATFORMS
    for target, platform in pack.PLATFORMS.items():
        project.reinstall_from_lock_file("npm", f"--os={platform.node_os}", f"--cpu={platform.node_cpu}")
        assert project.run(project.run(*path_on(platform.node_os, platform.node_cpu))) == target
    assert "WSL or Docker" in project.run(*path_on("win32", "x64"), code=1)


def test_a_missing_or_outdated_binary_is_explained(project: Project, stand_ins: Path, tmp_path: Path) -> None:
    project.run("npm", "install", stand_ins / "holdfast-mq-server-1.2.3.tgz")
    assert "is not installed; install its version 1.2.3" in project.run("node_modules/.bin/holdfast", code=1)
    assert "is not installed" in project.run("node", "node_modules/.bin/holdfast", code=1)
    older = pack_stand_ins(tmp_path / "older", "1.2.2")
    project.run("npm", "install", "--force", *older.glob("holdfast-mq-server-[a-z]*.tgz"))
    assert "is 1.2.2; install the same version" in project.run("node_modules/.bin/holdfast", code=1)


def test_a_global_install_ignores_preloaded_modules(project: Project, empty_registry: str) -> None:
    options = ["--global", "--prefix=global", f"--@holdfast-mq:registry={empty_registry}"]
    project.run("npm", "install", *options, *DIST.glob("holdfast-mq-server-*.tgz"))
    (project.dir / "noisy.js").write_text('console.log("loaded")')
    project.env["NODE_OPTIONS"] = "--require ./noisy.js"
    assert project.run("global/bin/holdfast", "version").startswith("holdfast ")


@pytest.mark.parametrize(("version", "want"), [("0.6.0-dev+abc.dirty", "0.6.0.dev0+abc.dirty"), ("1.0.0-rc.2", "1.0.0rc2")])
def test_versions_have_pythons_form(version: str, want: str) -> None:
    assert pack.python_version(version) == want
