"""The places that a release is published to. Each function skips what its destination already has.

No destination has a default, so nothing is published to a place that the environment does not name.
"""

import base64
import hashlib
import json
import os
import re
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from built import CHECKSUMS, NPM_LAUNCHER, Release, output_of, read_npm_manifest
from versions import ROOT, ReleaseError, is_final

# The public registry caches the list of a package's versions for five minutes.
NPM_VISIBILITY_SECONDS = 900
# Some container registries deny access to a repository that does not exist yet. If access is really denied, the push fails.
OCI_ABSENT = re.compile(r"not found|(manifest|name) unknown|denied|403 Forbidden", re.IGNORECASE)


def run(*command: str | Path) -> None:
    """The command inherits standard input, because npm asks for a second factor only on a terminal."""
    subprocess.run(command, cwd=ROOT, check=True)


def report_skipped(name: str) -> None:
    print(f"{name} is already published", flush=True)


def is_newest(version: str, latest: str | None) -> bool:
    """Report whether a version replaces the one that users get by default. A pre-release or a backport does not."""
    if not is_final(version):
        return False
    if latest is None or not is_final(latest):
        return True
    return [int(part) for part in version.split(".")] >= [int(part) for part in latest.split(".")]


def index_of(upload_url: str) -> str:
    """PyPI takes uploads at legacy/, on a host of their own. Other registries have their index below that address."""
    if upload_url.endswith("/legacy/"):
        upload_url = upload_url.removesuffix("legacy/").replace("://upload.", "://")
    return f"{upload_url}simple/"


def upload_wheels(wheels: list[Path], upload_url: str) -> None:
    """uv skips a file that the index has, and fails if the two differ. Without credentials, it uses trusted publishing."""
    upload_url = upload_url.rstrip("/") + "/"
    index_url = index_of(upload_url)
    run("uv", "publish", "--no-config", "--no-cache", "--publish-url", upload_url, "--check-url", index_url, *wheels)


def publish_server_wheels(release: Release, upload_url: str) -> None:
    upload_wheels(release.server_wheels, upload_url)


def publish_library_wheel(release: Release, upload_url: str) -> None:
    upload_wheels([release.library_wheel], upload_url)


def fetch_npm_package(registry: str, name: str) -> dict[str, Any]:
    """Return the registry's document on a package, which is empty if there is no such package."""
    url = f"{registry.rstrip('/')}/{urllib.parse.quote(name, safe='@')}"
    try:
        with urllib.request.urlopen(url, timeout=60) as response:
            document: dict[str, Any] = json.load(response)
            return document
    except (OSError, ValueError) as error:
        if isinstance(error, urllib.error.HTTPError) and error.code == 404:
            return {}
        raise ReleaseError(f"cannot read {url}: {error}; check NPM_REGISTRY, and run this again") from error


def choose_npm_tag(version: str, latest: str | None) -> str:
    """Trusted publishing cannot move a dist-tag afterwards, so the first choice must be right."""
    if is_newest(version, latest):
        return "latest"
    return f"release-{version.rpartition('.')[0]}" if is_final(version) else "next"


def wait_for_npm_package(registry: str, name: str, version: str) -> None:
    deadline = time.monotonic() + NPM_VISIBILITY_SECONDS
    while version not in fetch_npm_package(registry, name).get("versions", {}):
        if time.monotonic() > deadline:
            raise ReleaseError(f"{registry} accepted {name} {version}, but does not list it yet; run this again later")
        print(f"waiting for the registry to list {name} {version}", flush=True)
        time.sleep(10)


def publish_npm(release: Release, registry: str) -> None:
    for name, tarball in release.npm_packages.items():
        package = fetch_npm_package(registry, name)
        published = package.get("versions", {}).get(release.version)
        if published:
            integrity = "sha512-" + base64.b64encode(hashlib.sha512(tarball.read_bytes()).digest()).decode()
            if published["dist"].get("integrity") != integrity:
                raise ReleaseError(
                    f"{registry} has {name} {release.version} with other contents; "
                    "publish the files of the first build, or release a new version"
                )
            report_skipped(f"{name} {release.version}")
            continue
        if name == NPM_LAUNCHER:  # npm silently leaves a missing optional dependency out of users' lock files
            for dependency in read_npm_manifest(tarball)["optionalDependencies"]:
                wait_for_npm_package(registry, dependency, release.version)
        tag = choose_npm_tag(release.version, package.get("dist-tags", {}).get("latest"))
        # A registry that is configured for the scope would take precedence over --registry.
        destination = [f"--registry={registry}", f"--@holdfast-mq:registry={registry}"]
        run("npm", "publish", tarball, "--access=public", f"--tag={tag}", *destination)


def oci_artifact_exists(*lookup: str) -> bool:
    result = subprocess.run(lookup, capture_output=True, text=True)
    if result.returncode == 0:
        return True
    if OCI_ABSENT.search(result.stderr):
        return False
    raise ReleaseError(f"`{' '.join(lookup)}` failed, so nothing was pushed: {result.stderr.strip()}")


def publish_image(release: Release, registry: str) -> None:
    registry = registry.lower()  # the name of a GitHub account may have capitals, and that of an image may not
    image = f"{registry}/holdfast:{release.version}"
    if oci_artifact_exists("docker", "buildx", "imagetools", "inspect", image):
        report_skipped(image)
    else:
        run("make", "push-image", f"REGISTRY={registry}")


def publish_chart(release: Release, registry: str) -> None:
    registry = registry.lower()
    chart = f"oci://{registry}/charts/holdfast"
    if oci_artifact_exists("helm", "show", "chart", chart, "--version", release.version):
        report_skipped(f"{chart} {release.version}")
    else:
        run("make", "push-chart", f"REGISTRY={registry}")


def publish_github_release(release: Release, repository: str) -> None:
    """The release stays a draft until it has all files, because an immutable release accepts none afterwards."""
    listed = output_of("gh", "release", "list", "--repo", repository, "--limit=1000", "--json=tagName,isDraft,isLatest")
    releases = {entry["tagName"]: entry for entry in json.loads(listed)}
    this_release = [release.tag, "--repo", repository]
    if release.tag not in releases:
        notes = f"See the [changelog](https://github.com/{repository}/blob/{release.tag}/CHANGELOG.md)."
        run("gh", "release", "create", *this_release, "--draft", "--verify-tag", "--title", release.tag, "--notes", notes)
    elif not releases[release.tag]["isDraft"]:
        report_skipped(f"the GitHub release {release.tag}")
        return
    run("gh", "release", "upload", *this_release, "--clobber", *release.files, CHECKSUMS)
    latest = next((tag.removeprefix("v") for tag, entry in releases.items() if entry["isLatest"]), None)
    flags = [f"--prerelease={not is_final(release.version)}", f"--latest={is_newest(release.version, latest)}"]
    run("gh", "release", "edit", *this_release, "--draft=false", *(flag.lower() for flag in flags))


class Target(NamedTuple):
    variable: str
    """The environment variable that names the destination."""
    publish: Callable[[Release, str], None]


TARGETS = {
    "pypi-server": Target("PYPI_UPLOAD_URL", publish_server_wheels),
    "pypi-library": Target("PYPI_UPLOAD_URL", publish_library_wheel),
    "npm": Target("NPM_REGISTRY", publish_npm),
    "image": Target("REGISTRY", publish_image),
    "chart": Target("REGISTRY", publish_chart),
    "github": Target("GITHUB_REPOSITORY", publish_github_release),
}


def publish(release: Release, names: list[str]) -> None:
    for name in names:
        if not os.environ.get(TARGETS[name].variable):
            raise ReleaseError(
                f"set {TARGETS[name].variable} to the destination of {name}; see docs/contributing/releasing.md"
            )
    for name in names:
        target = TARGETS[name]
        target.publish(release, os.environ[target.variable])
