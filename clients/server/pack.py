"""Packs built servers as wheels and npm packages: pack.py OUT VERSION OS/ARCH=DIR...

Each DIR has the files holdfast, LICENSE and THIRD_PARTY_LICENSES. The packages depend on nothing but these files, the
sources beside this script, and SOURCE_DATE_EPOCH.
The version and the optional dependencies in npm/package.json are filled in.
"""

import base64
import gzip
import hashlib
import io
import json
import os
import re
import stat
import sys
import tarfile
import time
import zipfile
from pathlib import Path
from typing import Any, NamedTuple

SOURCES = Path(__file__).parent
LICENSES = ("LICENSE", "THIRD_PARTY_LICENSES")
EARLIEST_ZIP_TIME = 315532800
MODIFIED = max(int(os.environ.get("SOURCE_DATE_EPOCH", "0")), EARLIEST_ZIP_TIME)


class Platform(NamedTuple):
    node_os: str
    node_cpu: str
    wheel_tags: tuple[str, ...]

    @property
    def npm_name(self) -> str:
        return f"@holdfast-mq/server-{self.node_os}-{self.node_cpu}"


def linux_tags(cpu: str) -> tuple[str, ...]:
    """The binary is static, so it runs with glibc and with musl."""
    return f"manylinux2014_{cpu}", f"manylinux_2_17_{cpu}", f"musllinux_1_1_{cpu}"


# macOS 12 is the oldest that Go supports.
PLATFORMS = {
    "linux/amd64": Platform("linux", "x64", linux_tags("x86_64")),
    "linux/arm64": Platform("linux", "arm64", linux_tags("aarch64")),
    "darwin/amd64": Platform("darwin", "x64", ("macosx_12_0_x86_64",)),
    "darwin/arm64": Platform("darwin", "arm64", ("macosx_12_0_arm64",)),
}


def file_mode(name: str) -> int:
    return 0o755 if Path(name).name == "holdfast" else 0o644


def python_version(version: str) -> str:
    """Convert a semantic version to Python's form. The commit stays, so that pip replaces another build."""
    match = re.fullmatch(r"(\d+\.\d+\.\d+)(?:-(dev|alpha|beta|rc)\.?(\d*))?(\+[0-9a-z.]+)?", version)
    if not match:
        sys.exit(f"pack: a wheel cannot have the version {version}; use the form 1.2.3, 1.2.3-dev or 1.2.3-rc.1")
    release, stage, number, commit = match.groups("")
    if stage:
        release += {"dev": ".dev", "alpha": "a", "beta": "b", "rc": "rc"}[stage] + (number or "0")
    return release + commit


def npm_manifest(version: str) -> dict[str, Any]:
    manifest: dict[str, Any] = json.loads((SOURCES / "npm/package.json").read_text())
    manifest["version"] = version.partition("+")[0]  # npm ignores the commit
    return manifest


def wheel_name(version: str, platform: Platform) -> str:
    return f"holdfast_mq_server-{python_version(version)}-py3-none-{'.'.join(platform.wheel_tags)}.whl"


def tarball_name(package: str, version: str) -> str:
    """Return the name that `npm pack` gives a package's file."""
    return f"{package.lstrip('@').replace('/', '-')}-{version}.tgz"


def write_wheel(out: Path, version: str, platform: Platform, build: Path) -> Path:
    path = out / wheel_name(version, platform)
    version = python_version(version)
    stem = f"holdfast_mq_server-{version}"
    info = f"{stem}.dist-info"
    files = {
        f"holdfast_mq_server/{name}": (SOURCES / "python/holdfast_mq_server" / name).read_bytes()
        for name in ("__init__.py", "py.typed")
    }
    files[f"{stem}.data/scripts/holdfast"] = (build / "holdfast").read_bytes()
    files |= {f"{info}/licenses/{name}": (build / name).read_bytes() for name in LICENSES}
    metadata = [
        "Metadata-Version: 2.4",
        "Name: holdfast-mq-server",
        f"Version: {version}",
        "Summary: The server of Holdfast, a durable job queue for NATS",
        "Project-URL: Source, https://github.com/holdfast-mq/holdfast",
        "License-Expression: Apache-2.0",
        *(f"License-File: {name}" for name in LICENSES),
        "Requires-Python: >=3.15",
        "Description-Content-Type: text/markdown",
        "",
        (SOURCES / "README.md").read_text(),
    ]
    files[f"{info}/METADATA"] = "\n".join(metadata).encode()
    tags = "".join(f"Tag: py3-none-{tag}\n" for tag in platform.wheel_tags)
    files[f"{info}/WHEEL"] = f"Wheel-Version: 1.0\nGenerator: holdfast\nRoot-Is-Purelib: false\n{tags}".encode()
    record = "".join(f"{name},sha256={record_hash(data)},{len(data)}\n" for name, data in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    with zipfile.ZipFile(path, "w") as wheel:
        for name, data in files.items():
            entry = zipfile.ZipInfo(name, time.gmtime(MODIFIED)[:6])
            entry.external_attr = (stat.S_IFREG | file_mode(name)) << 16  # pip ignores a mode without the file type
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return path


def record_hash(data: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()


def write_npm_binary(out: Path, version: str, platform: Platform, build: Path) -> Path:
    main = npm_manifest(version)
    manifest = {key: main[key] for key in ("name", "version", "description", "license", "repository")}
    manifest |= {"name": platform.npm_name, "os": [platform.node_os], "cpu": [platform.node_cpu]}
    manifest["preferUnplugged"] = True  # Yarn would otherwise keep the binary in a zip file
    return write_tarball(out, manifest, [build / name for name in ("holdfast", *LICENSES)])


def write_npm_launcher(out: Path, version: str, platforms: list[Platform]) -> Path:
    manifest = npm_manifest(version)
    # Only packages that exist are named: `npm ci` rejects a lock file that lacks an optional dependency.
    manifest["optionalDependencies"] = {platform.npm_name: manifest["version"] for platform in platforms}
    sources = [SOURCES / "npm" / name for name in ("holdfast", "launch.js", "index.js", "index.d.ts")]
    return write_tarball(out, manifest, [*sources, SOURCES / "../../LICENSE"])


def write_tarball(out: Path, manifest: dict[str, Any], sources: list[Path]) -> Path:
    files = {"package.json": json.dumps(manifest, indent=2).encode()}
    files |= {source.name: source.read_bytes() for source in [SOURCES / "README.md", *sources]}
    path = out / tarball_name(manifest["name"], manifest["version"])
    with gzip.GzipFile(path, "wb", compresslevel=6, mtime=0) as stream, tarfile.open(fileobj=stream, mode="w") as tarball:
        for name, data in files.items():
            entry = tarfile.TarInfo(f"package/{name}")
            entry.size = len(data)
            entry.mode = file_mode(name)
            entry.mtime = MODIFIED
            tarball.addfile(entry, io.BytesIO(data))
    return path


def pack(out: Path, version: str, builds: dict[str, Path]) -> list[Path]:
    """Write the packages of the given platforms, and return their paths."""
    paths, platforms = [], []
    for target, build in builds.items():
        platform = PLATFORMS.get(target)
        if not platform:
            print(f"pack: {target} gets no wheel or npm package; those are for {', '.join(PLATFORMS)}", file=sys.stderr)
            continue
        platforms.append(platform)
        paths.append(write_wheel(out, version, platform, build))
        paths.append(write_npm_binary(out, version, platform, build))
    return [*paths, write_npm_launcher(out, version, platforms)]


if __name__ == "__main__":
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    pairs = (argument.split("=", 1) for argument in sys.argv[3:])
    print(*pack(Path(sys.argv[1]), sys.argv[2], {target: Path(build) for target, build in pairs}), sep="\n")
