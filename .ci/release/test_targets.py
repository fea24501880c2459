"""Tests the decisions of the targets that the rehearsal has no service for. Scripts stand in for their programs."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from built import CHECKSUMS, Release
from targets import choose_npm_tag, index_of, publish_chart, publish_github_release, publish_image
from versions import ReleaseError


class Programs:
    """Records the calls of gh, docker, helm and make."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        for name in ("gh", "docker", "helm", "make"):
            self.define(name, "")

    def define(self, name: str, script: str) -> None:
        (self.directory / name).write_text(f'#!/bin/sh\necho "{name} $*" >>"{self.directory}/calls"\n{script}\n')
        (self.directory / name).chmod(0o755)

    def calls_after_lookup(self) -> list[str]:
        return (self.directory / "calls").read_text().splitlines()[1:]


@pytest.fixture
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Programs:
    monkeypatch.setenv("PATH", os.fspath(tmp_path))
    return Programs(tmp_path)


def release_of(version: str) -> Release:
    return Release(version, [Path("archive")], [Path("server")], Path("library"), {"client": Path("tarball")})


@pytest.mark.parametrize(
    ("version", "flags"),
    [
        ("0.10.1", "--prerelease=false --latest=true"),
        ("0.9.2", "--prerelease=false --latest=false"),
        ("0.11.0-rc.1", "--prerelease=true --latest=false"),
    ],
)
def test_a_github_release_is_a_draft_until_it_has_its_files(programs: Programs, version: str, flags: str) -> None:
    programs.define("gh", f"echo '{json.dumps([{'tagName': 'v0.10.0', 'isDraft': False, 'isLatest': True}])}'")
    publish_github_release(release_of(version), "team/holdfast")
    create, upload, edit = programs.calls_after_lookup()
    assert create.startswith(f"gh release create v{version} --repo team/holdfast --draft --verify-tag")
    assert upload.endswith(f"archive server library tarball {CHECKSUMS}")
    assert edit.endswith(f"--draft=false {flags}")


@pytest.mark.parametrize(("is_draft", "commands"), [(True, ["upload", "edit"]), (False, [])])
def test_a_rerun_completes_only_a_draft(programs: Programs, is_draft: bool, commands: list[str]) -> None:
    programs.define("gh", f"echo '{json.dumps([{'tagName': 'v0.7.0', 'isDraft': is_draft, 'isLatest': False}])}'")
    publish_github_release(release_of("0.7.0"), "team/holdfast")
    assert [call.split()[2] for call in programs.calls_after_lookup()] == commands


@pytest.mark.parametrize(
    ("lookup", "calls"),
    [
        ("exit 0", []),
        ("echo 'holdfast:0.7.0: not found' >&2; exit 1", ["make push-image REGISTRY=example.com/team"]),
        ("echo 'failed to authorize: 403 Forbidden' >&2; exit 1", ["make push-image REGISTRY=example.com/team"]),
    ],
)
def test_only_an_absent_image_is_pushed(programs: Programs, lookup: str, calls: list[str]) -> None:
    programs.define("docker", lookup)
    publish_image(release_of("0.7.0"), "example.com/Team")
    assert programs.calls_after_lookup() == calls


def test_an_outage_does_not_overwrite_a_chart(programs: Programs) -> None:
    programs.define("helm", "echo '502 Bad Gateway' >&2; exit 1")
    with pytest.raises(ReleaseError, match="502 Bad Gateway"):
        publish_chart(release_of("0.7.0"), "example.com/team")
    assert programs.calls_after_lookup() == []


@pytest.mark.parametrize(
    ("version", "latest", "tag"),
    [
        ("0.7.0", None, "latest"),
        ("0.10.0", "0.9.1", "latest"),
        ("0.7.0", "0.7.0-rc.1", "latest"),
        ("0.8.0-rc.1", "0.7.0", "next"),
        ("0.9.2", "0.10.0", "release-0.9"),
    ],
)
def test_only_the_newest_final_version_becomes_the_default(version: str, latest: str | None, tag: str) -> None:
    assert choose_npm_tag(version, latest) == tag


@pytest.mark.parametrize(
    ("upload_url", "index_url"),
    [
        ("https://upload.example.org/legacy/", "https://example.org/simple/"),
        ("https://test.example.org/legacy/", "https://test.example.org/simple/"),
        ("https://upload.example.org/team/", "https://upload.example.org/team/simple/"),
    ],
)
def test_the_index_follows_from_the_address_for_uploads(upload_url: str, index_url: str) -> None:
    assert index_of(upload_url) == index_url


def test_npm_can_ask_for_a_second_factor(programs: Programs) -> None:
    programs.define("npm", 'test -t 0 && read code && test "$code" = 123456')
    keyboard, terminal = os.openpty()
    os.write(keyboard, b"123456\n")
    script = "import targets; targets.run('npm', 'publish')"
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    result = subprocess.run([sys.executable, "-c", script], env=environment, stdin=terminal)
    os.close(keyboard)
    os.close(terminal)
    assert result.returncode == 0
