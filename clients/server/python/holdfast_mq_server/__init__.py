"""Finds the `holdfast` command that this package installs."""

from importlib import metadata
from pathlib import Path

__all__ = ["binary_path"]


def binary_path() -> str:
    """Return the absolute path of the `holdfast` command, which need not be on PATH.

    Raises FileNotFoundError if the command has been removed.
    """
    site = Path(__file__).absolute().parent.parent
    candidates = [site / "bin" / "holdfast"]  # pip's --target moves the command here, but records another path
    for distribution in metadata.distributions(name="holdfast-mq-server", path=[str(site)]):
        candidates += [site / file for file in distribution.files or () if file.name == "holdfast"]
    for path in candidates:
        if path.is_file():
            return str(path.resolve())
    raise FileNotFoundError(f"the holdfast command of the package in {site} is missing; reinstall holdfast-mq-server")
