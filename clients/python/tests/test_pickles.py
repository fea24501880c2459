"""Applications keep the library's values in caches and result stores, across upgrades."""

import pickle
from typing import Any

import holdfast_mq


def load_today(library: Any, value: object) -> Any:
    """Pickle with a released library, which the fixture has imported under another name, and load with today's."""
    return pickle.loads(pickle.dumps(value, protocol=0).replace(library.__name__.encode(), b"holdfast_mq"))


def test_public_classes_keep_their_modules(releases: list[Any]) -> None:
    for library in releases:
        errors = [value for value in vars(library.errors).values() if isinstance(value, type)]
        for old in [*(getattr(library, name) for name in library.__all__), *errors, library.testing.TestClient]:
            assert load_today(library, old).__module__ == old.__module__.replace(library.__name__, "holdfast_mq")


def test_the_info_of_a_release_loads(releases: list[Any]) -> None:
    for library in releases:
        with library.testing.TestClient():
            info = library.Holdfast().queue("Q").task("echo")(lambda text: text).enqueue("hello").info()
        loaded = load_today(library, info)
        assert (type(loaded), loaded.seq, loaded.args, loaded.unread) == (holdfast_mq.Info, 1, {"text": "hello"}, {})


def test_the_values_of_a_released_workflow_load(releases: list[Any]) -> None:
    library = releases[-1]
    assert load_today(library, library.Received("chat", 7)) == holdfast_mq.Received("chat", 7)
    assert load_today(library, library._manage.Redriven(2, 1)).skipped == 1

    fields = ("ship", 7, None, "dead", "term", "no stock", {"charge": 1})
    assert load_today(library, library.Failure(*fields)) == holdfast_mq.Failure(*fields)

    error = load_today(library, library._calls.ChildFailedError("labels", "JobDeadError", "job 8 is dead"))
    assert isinstance(error, holdfast_mq.errors.JobFailedError)
    assert isinstance(error, holdfast_mq.StepFailedError) and error.step == "labels"
    assert isinstance(load_today(library, library._journal_link.Released("suspended")), holdfast_mq.errors.Interrupted)
