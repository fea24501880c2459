"""The places in the sources that state the version."""

import datetime
import re
from pathlib import Path
from typing import NamedTuple

import pack

ROOT = Path(__file__).resolve().parents[2]
NUMBER = r"(?:0|[1-9]\d*)"
FINAL = rf"{NUMBER}\.{NUMBER}\.{NUMBER}"
PUBLISHABLE = rf"{FINAL}(?:-(?:alpha|beta|rc)\.{NUMBER})?"


class ReleaseError(Exception):
    """A reason to stop, worded for the maintainer."""


class Place(NamedTuple):
    path: str
    pattern: str
    """Its only group matches the version."""
    version: str
    """The version in this file's notation."""


def is_final(version: str) -> bool:
    return "-" not in version


def parse_tag(tag: str) -> str:
    if not re.fullmatch(f"v{PUBLISHABLE}", tag):
        raise ReleaseError(f"{tag} is not the tag of a release; use the form v1.2.3 or v1.2.3-rc.1 (or alpha, beta)")
    return tag.removeprefix("v")


def list_places(version: str) -> list[Place]:
    npm_version = r'"name": "@holdfast-mq/client",\s+"version": "(.*)"'
    places = [
        Place("node/version.go", r'^const Version = "(.*)"', version),
        Place("clients/js/package.json", npm_version, version),
        Place("clients/js/package-lock.json", npm_version, version),
        Place("clients/python/pyproject.toml", r'^version = "(.*)"', pack.python_version(version)),
        Place("docs/deploy/helm/Chart.yaml", r"^(?:version|appVersion): (.*)", version.partition("-")[0]),
    ]
    if not version.endswith("-dev"):
        # Users' builds have no replace directives. The tests' module imports the other two, and so must keep up.
        requirement = r"^\tgithub\.com/holdfast-mq/holdfast/clients/go v(\S+)"
        modules = ("go.mod", "clients/go/otel/go.mod", "testenv/clients/go.mod")
        places += [Place(path, requirement, version) for path in modules]
    return places


def write(version: str) -> None:
    if not re.fullmatch(f"{PUBLISHABLE}|{FINAL}-dev", version):
        raise ReleaseError(f"{version} is not a version; use the form 1.2.3, 1.2.3-rc.1 (or alpha, beta) or 1.2.3-dev")
    for place in list_places(version):
        path = ROOT / place.path
        text = path.read_text()
        for match in reversed(list(re.finditer(place.pattern, text, re.MULTILINE))):
            text = text[: match.start(1)] + place.version + text[match.end(1) :]
        path.write_text(text)
    if is_final(version):
        changelog = ROOT / "CHANGELOG.md"
        heading = f"\n## {version} - {datetime.date.today()}\n"
        changelog.write_text(changelog.read_text().replace("\n## Unreleased\n", heading, 1))
    check(version)


def check(version: str) -> None:
    """Raise an error that lists every place with another version."""
    places = list_places(version)
    if is_final(version):
        places.append(Place("CHANGELOG.md", r"\A(?s:.*?)^## (\S+)", version))
    problems = []
    for place in places:
        found = set(re.findall(place.pattern, (ROOT / place.path).read_text(), re.MULTILINE))
        if found != {place.version}:
            problems.append(f"  {place.path} has {' and '.join(sorted(found)) or 'no version'}, not {place.version}")
    if problems:
        remedy = f"`python3 .ci/release set {version}` writes the version, and dates the changelog's section Unreleased"
        raise ReleaseError("\n".join([f"the sources are not those of {version}:", *problems, remedy]))
