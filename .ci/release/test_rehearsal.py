"""Publishes the working tree to registries on loopback, and installs it from there. Run it with `make rehearsal`."""

import hashlib
import io
import json
import re
import shutil
import subprocess
import tarfile
import zipfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

import pack
from conftest import HOST, TARGETS, TOOLS, Checkout, Registries, Shell, new_shell
from tags import GO_LIBRARY
from versions import ROOT

NPM_BINARY = pack.PLATFORMS[HOST].npm_name


@contextmanager
def replaced(path: Path, content: bytes) -> Iterator[None]:
    original = path.read_bytes()
    assert content != original
    path.write_bytes(content)
    try:
        yield
    finally:
        path.write_bytes(original)


def repack(path: Path, old: str, new: str) -> bytes:
    """Return a wheel or an npm tarball with a text replaced in its metadata."""
    packed = io.BytesIO()
    if path.suffix == ".whl":
        with zipfile.ZipFile(path) as wheel, zipfile.ZipFile(packed, "w") as new_wheel:
            name = next(name for name in wheel.namelist() if name.endswith("/METADATA"))
            new_wheel.writestr(name, wheel.read(name).replace(old.encode(), new.encode()))
    else:
        with tarfile.open(path) as tarball, tarfile.open(fileobj=packed, mode="w:gz") as new_tarball:
            entry = tarball.getmember("package/package.json")
            file = tarball.extractfile(entry)
            assert file
            manifest = file.read().replace(old.encode(), new.encode())
            entry.size = len(manifest)
            new_tarball.addfile(entry, io.BytesIO(manifest))
    return packed.getvalue()


@contextmanager
def rebuilt(path: Path, old: str, new: str) -> Iterator[None]:
    """Change a package as a faulty build would, which also writes a matching checksum."""
    content = repack(path, old, new)
    checksums = path.with_name("SHA256SUMS")
    before, after = (hashlib.sha256(data).hexdigest().encode() for data in (path.read_bytes(), content))
    with replaced(path, content), replaced(checksums, checksums.read_bytes().replace(before, after)):
        yield


@pytest.fixture(scope="class")
def npm_registry(registries: Registries) -> Iterator[None]:
    with registries.serve_npm():
        yield


class TestNothingIsPublished:
    @pytest.fixture(autouse=True)
    def registries_stay_empty(self, registries: Registries, npm_registry: None) -> Iterator[None]:
        yield
        assert registries.list_published() == set()

    @pytest.mark.parametrize(
        "name",
        [
            "node/version.go",
            "clients/js/package.json",
            "clients/js/package-lock.json",
            "clients/python/pyproject.toml",
            "go.mod",
            "clients/go/otel/go.mod",
            "docs/deploy/helm/Chart.yaml",
        ],
    )
    def test_with_a_wrong_version_in_the_sources(self, checkout: Checkout, name: str) -> None:
        path = checkout.directory / name
        with replaced(path, path.read_bytes().replace(checkout.version.partition("-")[0].encode(), b"0.0.1")):
            assert f"{name} has 0.0.1" in checkout.publish(*TARGETS, code=1)

    def test_with_a_wrong_version_inside_any_package(self, checkout: Checkout) -> None:
        packages = [*checkout.dist.glob("*.whl"), *checkout.dist.glob("*.tgz")]
        assert len(packages) == 5
        for path in packages:
            with rebuilt(path, checkout.version.partition("-")[0], "0.0.1"):
                assert re.search(rf"{path.name} contains .* 0\.0\.1", checkout.publish(*TARGETS, code=1))

    def test_with_a_launcher_for_another_binary(self, checkout: Checkout) -> None:
        launcher = checkout.dist / f"holdfast-mq-server-{checkout.version}.tgz"
        with rebuilt(launcher, f'"{NPM_BINARY}": "{checkout.version}"', f'"{NPM_BINARY}": "0.0.1"'):
            assert f"{launcher.name} depends on" in checkout.publish(*TARGETS, code=1)

    def test_with_a_binary_that_was_not_built_from_the_tag(self, checkout: Checkout) -> None:
        (archive,) = checkout.dist.glob("*.tar.gz")
        untagged = archive.with_name(archive.name.replace(checkout.version, f"{checkout.version}+0123abc"))
        with ExitStack() as undo:
            undo.callback(archive.rename(untagged).rename, archive)
            assert f"{untagged.name} does not belong" in checkout.publish(*TARGETS, code=1)

    def test_with_a_truncated_file(self, checkout: Checkout) -> None:
        (archive,) = checkout.dist.glob("*.tar.gz")
        with replaced(archive, archive.read_bytes()[:1000]):
            assert f"{archive.name} does not match SHA256SUMS" in checkout.publish(*TARGETS, code=1)

    def test_without_every_platform(self, checkout: Checkout) -> None:
        output = checkout.shell.run("python3", ".ci/release", "publish", checkout.tag, *TARGETS, code=1)
        assert f"holdfast-mq-server-darwin-arm64-{checkout.version}.tgz is missing" in output

    def test_with_uncommitted_changes(self, checkout: Checkout) -> None:
        with replaced(checkout.directory / "README.md", b"changed"):
            assert "the checkout differs" in checkout.publish(*TARGETS, code=1)

    def test_with_tags_that_exist(self, checkout: Checkout) -> None:
        assert "release a new version" in checkout.shell.run("python3", ".ci/release", "tag", checkout.tag, code=1)

    def test_without_a_destination(self, checkout: Checkout) -> None:
        assert "set REGISTRY" in checkout.publish(*TARGETS, "image", code=1)

    @pytest.mark.parametrize("tag", ["v1.2.3-dev", "1.2.3", "v1.2", "v1.02.3", "v1.2.3-rc1", "v1.2.3+build"])
    def test_with_a_malformed_tag(self, checkout: Checkout, tag: str) -> None:
        assert "not the tag of a release" in checkout.shell.run("python3", ".ci/release", "publish", tag, *TARGETS, code=1)


class TestRerun:
    def test_completes_a_release_and_then_changes_nothing(self, checkout: Checkout, registries: Registries) -> None:
        version = checkout.version
        wheels = {path.name for path in checkout.dist.glob("*.whl")}
        binary = f"{NPM_BINARY.partition('/')[2]}-{version}.tgz"

        assert "cannot read" in checkout.publish(*TARGETS, code=1), "an unreachable registry counts as an empty one"
        assert registries.list_published() == wheels
        with registries.serve_npm(rejected=NPM_BINARY):
            checkout.publish(*TARGETS, code=1)
        assert registries.list_published() == wheels, "the launcher was published without its binary"
        with registries.serve_npm(rejected="@holdfast-mq/server"):
            checkout.publish(*TARGETS, code=1)
        assert registries.list_published() == wheels | {binary}

        with registries.serve_npm():
            checkout.publish(*TARGETS)
            assert registries.list_published() == wheels | {binary, f"server-{version}.tgz", f"client-{version}.tgz"}
            # Both registries reject a second upload, so this passes only if it skips everything.
            assert checkout.publish(*TARGETS).count("already") == 5

            with rebuilt(checkout.dist / f"holdfast-mq-client-{version}.tgz", "Typed", "Other"):
                assert "with other contents" in checkout.publish("npm", code=1)
        with rebuilt(next(checkout.dist.glob("holdfast_mq-*.whl")), "Typed", "Other"):
            assert "do not match" in checkout.publish("pypi-library", code=1)


def read_code_block(page: str, after: str) -> str:
    """Return the first code block that follows a text in the manual."""
    rest = (ROOT / "docs" / page).read_text().split(after, 1)[1]
    return rest.split("```")[1].partition("\n")[2]


def run_install_commands(project: Shell, program: str) -> None:
    """Run the manual's commands for an install by name."""
    lines = read_code_block("operations/install.md", "## By name").splitlines()
    commands = [line for line in lines if line.startswith(f"{program} ")]
    assert commands
    project.run("bash", "-ec", "\n".join(commands))


def run_first_job(project: Shell, checkout: Checkout, server: str, *program: str) -> None:
    assert project.run(server, "version").split()[:2] == ["holdfast", checkout.version]
    with project.serve(4222, server, "dev"):  # the network namespace has the default port to itself
        assert project.run("timeout", "600", *program) == "Hello, Ada"


@pytest.fixture(scope="class")
def published(checkout: Checkout, registries: Registries, npm_registry: None) -> None:
    """The registries have no upstream, so the libraries' dependencies are put there too."""
    shutil.copytree(TOOLS / "wheels", registries.wheels, dirs_exist_ok=True)
    locked = json.loads((ROOT / "clients/js/package-lock.json").read_text())["packages"]
    dependency = registries.shell.directory / "dependency.tgz"
    for path, package in locked.items():
        if path and not package.get("dev"):
            with tarfile.open(dependency, "w:gz") as tarball:
                tarball.add(ROOT / "clients/js" / path, "package")
            checkout.shell.run("npm", "publish", dependency, "--provenance=false", f"--registry={registries.npm_url}")
    checkout.publish(*TARGETS)


@pytest.mark.usefixtures("published")
class TestInstallByName:
    @pytest.fixture
    def project(self) -> Iterator[Shell]:
        with new_shell() as shell:
            yield shell

    def test_python(self, project: Shell, checkout: Checkout, registries: Registries) -> None:
        project.run("python3", "-m", "venv", ".venv")
        project.env["PATH"] = f"{project.directory}/.venv/bin:{project.env['PATH']}"
        project.env["PIP_INDEX_URL"] = f"{registries.pypi_url}simple/"
        run_install_commands(project, "pip")
        assert f"holdfast-mq=={pack.python_version(checkout.version)}" in project.run("pip", "freeze").split()
        (project.directory / "hello.py").write_text(read_code_block("guide/python.md", "`hello.py`"))
        run_first_job(project, checkout, ".venv/bin/holdfast", "python", "hello.py")

    def test_typescript(self, project: Shell, checkout: Checkout, registries: Registries) -> None:
        project.env["npm_config_registry"] = registries.npm_url
        project.run("npm", "init", "--yes")
        run_install_commands(project, "npm")
        assert project.run("node", "--print", 'require("@holdfast-mq/client/package.json").version') == checkout.version
        (project.directory / "hello.ts").write_text(read_code_block("guide/typescript.md", "`hello.ts`"))
        project.run(ROOT / "clients/js/node_modules/.bin/esbuild", "hello.ts", "--outfile=hello.mjs")
        run_first_job(project, checkout, "node_modules/.bin/holdfast", "node", "hello.mjs")

    def test_go(self, project: Shell, checkout: Checkout, registries: Registries) -> None:
        project.fetch_modules_from(registries.remote)
        project.env["GOBIN"] = str(project.directory / "bin")
        project.run("go", "mod", "init", "example.com/shop")
        # Alone, the otel module gets the library that it requires, because its replace directive does not apply.
        project.run("go", "get", f"{GO_LIBRARY}/otel")
        assert project.run("go", "list", "-m", GO_LIBRARY) == f"{GO_LIBRARY} {checkout.tag}"
        project.run("go", "build", f"{GO_LIBRARY}/otel")
        run_install_commands(project, "go")
        (project.directory / "hello.go").write_text(read_code_block("guide/go.md", "`hello.go`"))
        run_first_job(project, checkout, "bin/holdfast", "go", "run", "hello.go")

    def test_go_library_from_an_untagged_commit(self, project: Shell, checkout: Checkout) -> None:
        remote = project.directory.with_name("untagged.git")
        project.run("git", "clone", "--quiet", "--bare", "--no-tags", checkout.directory, remote)
        project.fetch_modules_from(remote)
        commit = checkout.shell.run("git", "rev-parse", "HEAD")
        commands = read_code_block("reference/packages.md", "For the Go library")
        project.run("go", "mod", "init", "example.com/shop")
        project.run("bash", "-ec", commands.replace("REPOSITORY", remote.as_uri()).replace("COMMIT", commit))
        assert project.run("go", "list", "-m", GO_LIBRARY).endswith(commit[:12])
        (project.directory / "hello.go").write_text(read_code_block("guide/go.md", "`hello.go`"))
        shutil.unpack_archive(next(checkout.dist.glob("*.tar.gz")), project.directory)
        run_first_job(project, checkout, str(next(project.directory.glob("holdfast_*/holdfast"))), "go", "run", "hello.go")

    def test_go_from_a_clone_of_main(self, project: Shell, registries: Registries) -> None:
        """The clone has no tags, and there is no network, so the library can only come from the clone itself."""
        project.run("git", "clone", "--quiet", "--no-tags", f"file://{registries.remote}", "holdfast")
        project.env["GOBIN"] = str(project.directory / "bin")
        project.run("make", "-C", "holdfast", "install")
        with project.serve(4222, "bin/holdfast", "dev"):
            project.run("bin/holdfast", "queue", "add", "HELLO")
            work = ["bin/holdfast", "work", "HELLO", "--", "cat"]
            with subprocess.Popen(work, cwd=project.directory, env=project.env) as worker:
                try:
                    assert project.run("bin/holdfast", "job", "add", "HELLO", "greet", "Ada", "--wait").endswith("Ada")
                finally:
                    worker.terminate()
