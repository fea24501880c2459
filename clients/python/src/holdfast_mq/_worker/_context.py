"""The context variables with which each run starts."""

import contextvars

from .._runtime import _io


class RunContexts:
    """Runs start empty, because a worker that a request starts would otherwise pass that request's user to every job."""

    def __init__(self) -> None:
        self._hidden: set[contextvars.ContextVar[object]] = set()

    def capture(self) -> None:
        """Note the caller's context as that of the worker's start."""
        self._hidden = set(contextvars.copy_context())

    def new(self) -> contextvars.Context:
        return contextvars.Context()

    def explain(self, error: BaseException) -> None:
        """Warn if a run has failed for lack of a variable that was set at the worker's start."""
        if type(error) is LookupError:
            names = [variable.name for variable in self._hidden if any(arg is variable for arg in error.args)]
        elif type(error) is RuntimeError and any(type(arg) is str and "Working outside of " in arg for arg in error.args):
            names = [variable.name for variable in self._hidden if variable.name.startswith("flask.")]
        else:
            return
        if names:
            _io.warn_once(
                f"handlers do not see the context variable {min(names)}, which was set before the worker started; "
                "set it in the handler or in middleware"
            )
