"""The files that `make dist` has built from a tag, and the checks that they pass before any is published."""

import email
import hashlib
import json
import subprocess
import tarfile
import zipfile
from pathlib import Path
from typing import Any, NamedTuple

import pack
from versions import ROOT, ReleaseError

DIST = ROOT / "bin/dist"
CHECKSUMS = DIST / "SHA256SUMS"
NPM_LAUNCHER = "@holdfast-mq/server"


class Release(NamedTuple):
    version: str
    archives: list[Path]
    server_wheels: list[Path]
    library_wheel: Path
    npm_packages: dict[str, Path]
    """The tarball of each package. A package comes after its dependencies."""

    @property
    def tag(self) -> str:
        return f"v{self.version}"

    @property
    def files(self) -> list[Path]:
        return [*self.archives, *self.server_wheels, self.library_wheel, *self.npm_packages.values()]


def output_of(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def load(version: str, platform_names: list[str]) -> Release:
    """Return the release in bin/dist, if it is complete and every package has the version."""
    platforms = [pack.PLATFORMS[name] for name in platform_names]
    npm_binaries = [platform.npm_name for platform in platforms]
    npm_names = [*npm_binaries, NPM_LAUNCHER, "@holdfast-mq/client"]
    release = Release(
        version=version,
        archives=[DIST / f"holdfast_{version}_{name.replace('/', '_')}.tar.gz" for name in platform_names],
        server_wheels=[DIST / pack.wheel_name(version, platform) for platform in platforms],
        library_wheel=DIST / f"holdfast_mq-{pack.python_version(version)}-py3-none-any.whl",
        npm_packages={name: DIST / pack.tarball_name(name, version) for name in npm_names},
    )
    check_checkout(release)
    problems = compare_file_names(release) or compare_checksums(release) or compare_contents(release, npm_binaries)
    if problems:
        lines = [f"bin/dist is not release {version}:", *(f"  {problem}" for problem in problems)]
        raise ReleaseError("\n".join([*lines, f"run `make dist` in a clean checkout of {release.tag}"]))
    return release


def check_checkout(release: Release) -> None:
    """The image and the chart come from the checkout."""
    if release.tag not in output_of("git", "tag", "--points-at", "HEAD").split():
        raise ReleaseError(f"the checkout is not at the tag {release.tag}; check that tag out")
    changes = output_of("git", "status", "--porcelain")
    if changes:
        raise ReleaseError(f"the checkout differs from {release.tag}; remove these changes:\n{changes}")


def compare_file_names(release: Release) -> list[str]:
    expected = {*release.files, CHECKSUMS}
    found = set(DIST.glob("*"))
    missing = [f"{path.name} is missing" for path in sorted(expected - found)]
    return missing + [f"{path.name} does not belong to it" for path in sorted(found - expected)]


def compare_checksums(release: Release) -> list[str]:
    lines = CHECKSUMS.read_text().splitlines()
    return [
        f"{path.name} does not match {CHECKSUMS.name}"
        for path in release.files
        if f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}" not in lines
    ]


def compare_contents(release: Release, npm_binaries: list[str]) -> list[str]:
    """Registries read the version inside a package. That of an archive's name is the one that its binary reports."""
    problems = []
    for wheel in [*release.server_wheels, release.library_wheel]:
        found = read_wheel_version(wheel)
        if found != pack.python_version(release.version):
            problems.append(f"{wheel.name} contains version {found}")
    for name, tarball in release.npm_packages.items():
        manifest = read_npm_manifest(tarball)
        if (manifest["name"], manifest["version"]) != (name, release.version):
            problems.append(f"{tarball.name} contains {manifest['name']} {manifest['version']}")
        required = manifest.get("optionalDependencies")
        if name == NPM_LAUNCHER and required != dict.fromkeys(npm_binaries, release.version):
            problems.append(f"{tarball.name} depends on {required}, not on this version for each platform")
    return problems


def read_wheel_version(path: Path) -> str:
    with zipfile.ZipFile(path) as wheel:
        metadata = next(name for name in wheel.namelist() if name.endswith(".dist-info/METADATA"))
        return str(email.message_from_bytes(wheel.read(metadata))["Version"])


def read_npm_manifest(path: Path) -> dict[str, Any]:
    with tarfile.open(path) as tarball:
        file = tarball.extractfile("package/package.json")
        assert file
        manifest: dict[str, Any] = json.load(file)
        return manifest
