"""The git tags of a release, which also publish its Go modules."""

import json
import os
import subprocess
import tempfile

from built import output_of
from versions import ROOT, ReleaseError

GO_LIBRARY = "github.com/holdfast-mq/holdfast/clients/go"
REPOSITORY_URL = "https://github.com/holdfast-mq/holdfast"


def create(version: str) -> list[str]:
    """Tag the libraries at HEAD, and the server at a child of HEAD that is on no branch. Return the tags.

    `go install PACKAGE@VERSION` rejects a module with a replace directive, and a clone of main needs that directive to find
    the library. So only the child requires the tagged library.
    """
    server, library, otel = tags = [f"{prefix}v{version}" for prefix in ("", "clients/go/", "clients/go/otel/")]
    if output_of("git", "status", "--porcelain"):
        raise ReleaseError("the checkout has uncommitted changes; commit them first")
    if existing := output_of("git", "tag", "--list", *tags).split():
        raise ReleaseError(
            f"these tags exist: {' '.join(existing)}; delete them if they were never pushed, or release a new version"
        )
    output_of("git", "tag", "--message", library, library)
    output_of("git", "tag", "--message", otel, otel)
    checksums = read_library_checksums(version)
    try:
        output_of("go", "mod", "edit", f"-dropreplace={GO_LIBRARY}")
        with (ROOT / "go.sum").open("a") as go_sum:
            go_sum.writelines(checksums)
        output_of("git", "add", "go.mod", "go.sum")
        message = f"release: require the Go library {version}"
        commit = output_of("git", "commit-tree", "-p", "HEAD", "-m", message, output_of("git", "write-tree"))
    finally:
        output_of("git", "checkout", "HEAD", "--", "go.mod", "go.sum")
    output_of("git", "tag", "--message", server, server, commit)
    return tags


def read_library_checksums(version: str) -> list[str]:
    """Return the library's lines for go.sum. Go reads the tag from this checkout, into a cache that is then deleted."""
    with tempfile.TemporaryDirectory() as cache:
        settings = {
            "GOMODCACHE": cache,
            "GOPRIVATE": GO_LIBRARY,
            "GIT_CONFIG_COUNT": "1",
            "GIT_CONFIG_KEY_0": f"url.{ROOT.as_uri()}.insteadOf",
            "GIT_CONFIG_VALUE_0": REPOSITORY_URL,
        }
        command = ["go", "mod", "download", "-json", f"{GO_LIBRARY}@v{version}"]
        module = json.loads(subprocess.check_output(command, cwd=cache, env=os.environ | settings))
    return [f"{GO_LIBRARY} v{version} {module['Sum']}\n", f"{GO_LIBRARY} v{version}/go.mod {module['GoModSum']}\n"]
