"""Names, checks and publishes a release. docs/contributing/releasing.md describes the procedure."""

import argparse
import shlex
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "clients/server"))  # for pack.py, which names the packages

import built
import pack
import tags
import targets
import versions
from versions import ReleaseError


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 .ci/release", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("set", help="write a version into the sources").add_argument("version")
    commands.add_parser("check", help="compare the versions in the sources with a tag").add_argument("tag")
    commands.add_parser("tag", help="check the sources, and create the tags of a release").add_argument("tag")
    publish = commands.add_parser("publish", help="check the sources and bin/dist, then publish what each target lacks")
    publish.add_argument("tag")
    publish.add_argument("targets", nargs="+", choices=list(targets.TARGETS))
    publish.add_argument(
        "--platform",
        action="append",
        choices=list(pack.PLATFORMS),
        help="expect only this platform in bin/dist; for rehearsals, because none can be added to a published version",
    )
    return parser.parse_args()


def main() -> None:
    arguments = parse_arguments()
    if arguments.command == "set":
        versions.write(arguments.version)
        return
    version = versions.parse_tag(arguments.tag)
    versions.check(version)
    if arguments.command == "check":
        print(f"the sources have the version {version}")
        return
    if arguments.command == "tag":
        print("git push --atomic origin main", *tags.create(version))
        return
    release = built.load(version, arguments.platform or list(pack.PLATFORMS))
    targets.publish(release, arguments.targets)


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as error:
        sys.exit(f"release: `{shlex.join(map(str, error.cmd))}` failed with exit code {error.returncode}")
    except (ReleaseError, OSError) as error:
        sys.exit(f"release: {error}")
