"""Takes jobs from a queue and runs their handlers.

`Worker` is a `_group` with one `_engine`. The engine gets deliveries from `_leases`, which pulls and renews them, and
passes each to a thread or to the event loop of `_loop`. There `_run` calls the handler and turns its end into a reply.
The jobs that were leased beyond the slots wait in `_ahead`.
"""

from typing import Unpack

from .._transport._wire import Duration, seconds
from ._handler import Registry
lazy from ._engine import Engine, ErrorHook, WorkerOptions, check_concurrency
lazy from ._group import Group


class Worker:
    """Runs a queue's jobs in the background while its `with` or `async with` block lasts. `Queue.worker` makes one.

    `def` handlers run in threads. `async def` handlers run on the loop of `async with`, or else on one that all workers
    of the process share.
    """

    def __init__(self, queue: Registry, *, on_error: ErrorHook | None = None, **options: Unpack[WorkerOptions]) -> None:
        engine = Engine(queue, options, on_error=on_error)
        kept_probes = queue._probes if options.get("keep_health_port") else None
        self._group = Group([engine], options.get("health_listen"), kept_probes)
        self._leases = engine.leases

    @property
    def concurrency(self) -> int:
        """How many jobs run at once. Any thread may change it. If it is lowered, the running jobs finish."""
        return self._leases.concurrency

    @concurrency.setter
    def concurrency(self, jobs: int) -> None:
        self._leases.concurrency = check_concurrency(jobs)

    @property
    def healthy(self) -> bool:
        """Whether the worker can take jobs, or is merely busy. Use it for a readiness check; the log names the cause."""
        return not self._group.health().unready

    def stop(self, grace: Duration | None = None) -> None:
        """Begin the shutdown, from any thread. Jobs that outlast `grace` are returned without using an attempt."""
        self._group.stop(None if grace is None else seconds(grace))

    def run(self) -> None:
        """Work until SIGTERM, Ctrl-C or `stop`, and shut down. Another signal after a second ends the grace period.

        In the main thread, it raises HoldfastError if handlers that ignore their timeouts keep the worker from all work.
        """
        self._group.run()

    def __enter__(self) -> Worker:
        self._group.open()
        self._group.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self._group.close()

    async def __aenter__(self) -> Worker:
        await self._group.aopen()
        self._group.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        self.stop()
        await self._group.aclose()
