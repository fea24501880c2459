"""Runs an agent of Pydantic AI in a workflow: `Agent(model, name="support", capabilities=[Durable()])`."""

import copy
from collections.abc import AsyncIterable, Awaitable, Callable, Iterator, Mapping
from contextvars import ContextVar
from datetime import datetime
from typing import Any, NamedTuple

from pydantic import ConfigDict, TypeAdapter
from pydantic_ai import (
    DeferredToolRequests,
    DeferredToolResults,
    RunContext,
    ToolApproved,
    ToolCallPart,
    ToolDenied,
    exceptions,
)
from pydantic_ai import durable_exec as engine
from pydantic_ai.agent import AgentRunResult
from pydantic_ai.capabilities import ModelFallback
from pydantic_ai.messages import AgentStreamEvent, ModelResponse
from pydantic_ai.models import Model, ModelRequestContext
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.test import TestModel
from pydantic_ai.toolsets import AbstractToolset
from pydantic_ai.usage import RunUsage

from .._job import Job
from .._transport._wire import Duration
from ..errors import PermanentError, StepFailedError
from ._approvals import ToolCall, ask_for_approvals, edit_note
from ._call_ids import note_ids, separate_ids
from ._deploys import changed_tool, missing_tool, past_of
from ._model_errors import MAX_RETRY_AFTER, is_rejection, status_of, step_error
from ._pydantic_models import WholeReplies, emit_events
from ._steps import (
    AgentRun,
    NotDurableError,
    Notify,
    Settings,
    agent_run,
    current_branch,
    current_run,
    not_durable,
    step,
    too_large_for_model,
    tool_call,
    warn_in_plain_task,
    workflow_job,
)

__all__ = ["Durable"]

_Body = Callable[[], Awaitable[object]]
_GATED = "pydantic_ai.gated_invocation"
_MODEL_OPERATIONS = (
    engine.ModelRequestId,
    engine.ModelCompactMessagesId,
    engine.ModelCountTokensId,
    engine.ModelCancelSuspendedResponseId,
)


class _Codec:
    """Saves the bytes in a tool's result as the model gets them, in Base64. JSON_CODEC would read them as UTF-8."""

    def __init__(self) -> None:
        config = ConfigDict(ser_json_bytes="base64", defer_build=True)
        self._tool_results: TypeAdapter[Any] = TypeAdapter(engine.CallToolResult, config=config)

    def dump(self, tp: Any, value: Any) -> Any:
        if tp is engine.CallToolResult:
            return self._tool_results.dump_python(value, mode="json")
        return engine.JSON_CODEC.dump(tp, value)

    def load(self, tp: Any, payload: Any) -> Any:
        return engine.JSON_CODEC.load(tp, payload)


class Durable(engine.BaseDurabilityCapability[Any]):
    """Makes each call of the model and of a tool a step, and each approval an ask. It does nothing outside a workflow.

    With a `topic`, the model's text is streamed to that topic of the job's output. `notify` gets each ask, and a call that
    is not approved within `approval_timeout` is denied. `models` registers further instances that a run may choose, and
    `name` replaces the agent's name in the names of steps.
    """

    engine_spec = engine.DurabilityEngineSpec(
        engine_name="Holdfast",
        durable_unit_noun="step",
        durable_container_noun="workflow",
        codec=_Codec(),
        serialization_failure=lambda error: PermanentError(f"a value of the agent is not JSON: {error}"),
        unsupported_runtime_toolset_kinds=frozenset({"function", "mcp", "dynamic"}),
    )

    def __init__(
        self,
        *,
        topic: str | None = None,
        approval_timeout: Duration | None = None,
        notify: Notify | None = None,
        models: Mapping[str, Model] | None = None,
        name: str | None = None,
    ) -> None:
        self._settings = Settings(topic, approval_timeout, notify)
        super().__init__(models=models, event_stream_handler=None if topic is None else emit_events, name=name)

    @property
    def in_durable_context(self) -> bool:
        return workflow_job() is not None

    @property
    def has_wrap_run_event_stream(self) -> bool:
        """The agent takes the same path as without a topic. Only the model's step streams."""
        return False

    async def wrap_run_event_stream(
        self, ctx: RunContext[Any], *, stream: AsyncIterable[AgentStreamEvent]
    ) -> AsyncIterable[AgentStreamEvent]:
        """The model's step has emitted the text already. The base class would make a step of each other event."""
        try:
            async for event in stream:
                yield event
        finally:
            if close := getattr(stream, "aclose", None):
                await close()

    def get_durable_operation_backend(self) -> engine.DurableOperationBackend[None]:
        config = engine.RoleBasedOperationConfig(model=None, event=None, capability=None, tool=None)
        return _Backend(agent_name=self.name, default_model_id=self.default_model_id, config=config)

    @property
    def _registered_models(self) -> dict[str, Model]:
        """Adds the test model of the current run. `register_model` would share it with all runs."""
        run = current_run()
        test_model = run.branch.memo.get("test_model") if run else None
        return super()._registered_models | ({"holdfast-test": test_model} if test_model else {})

    def get_wrapper_model(self, model: Model) -> Model | None:
        run = current_run()
        is_in_step = run and current_branch(run.job) is not run.branch
        return WholeReplies(model, run) if run and is_in_step else None

    def get_wrapper_toolset(self, toolset: AbstractToolset[Any]) -> AbstractToolset[Any] | None:
        if self.in_durable_context:
            toolset.apply(_check_toolset)
        try:
            return super().get_wrapper_toolset(toolset)
        except exceptions.UserError as error:
            raise NotDurableError(str(error)) from None

    async def get_run_start_time(self, run_id: str) -> datetime | None:
        """Pydantic AI calls this only for a run with a timeout, which would expire in a replay too."""
        if self.in_durable_context:
            raise not_durable("the option timeout of a run", "set timeouts for the model, the tools and the approvals")
        return None

    async def wrap_run(self, ctx: RunContext[Any], *, handler: Any) -> AgentRunResult[Any]:
        job = workflow_job()
        if job is None:
            warn_in_plain_task()
            return await super().wrap_run(ctx, handler=handler)
        with agent_run(job, self.name, self._settings) as branch, engine.replay_scope():
            branch.identify(_run_input(ctx))
            if isinstance(ctx.model, TestModel | FunctionModel):
                branch.memo["test_model"] = ctx.model
            try:
                result = await super().wrap_run(ctx, handler=handler)
            except exceptions.AgentRunError:  # a rejected call may have used the tool's last retry
                _check_rejected_calls()
                raise
            _check_rejected_calls()
            return result

    async def before_model_request(self, ctx: RunContext[Any], request_context: ModelRequestContext) -> ModelRequestContext:
        _check_rejected_calls()
        return await super().before_model_request(ctx, request_context)

    async def durable_sleep(self, seconds: float) -> None:
        job = _job()
        await job.asleep(current_branch(job).next_name("sleep"), max(seconds, 0))

    async def after_model_request(self, ctx: RunContext[Any], *, request_context: Any, response: ModelResponse) -> Any:
        if self.in_durable_context:
            _charge_tools(ctx.usage, RunUsage(requests=1) + response.usage)
        if run := current_run():
            for call in response.tool_calls:
                if call.tool_name not in ctx.tools and _needed_approval(run, call) is not None:
                    raise missing_tool(run, call.tool_name)
        return response

    async def on_tool_validate_error(self, ctx: RunContext[Any], *, call: ToolCallPart, error: Exception, **_: Any) -> Any:
        if run := current_run():
            run.branch.memo.setdefault("rejected", []).append(call)
        raise error

    async def after_tool_validate(self, ctx: RunContext[Any], *, call: ToolCallPart, args: Any, **_: Any) -> Any:
        """An ask of an earlier run binds, even if the tool no longer requires one."""
        if (run := current_run()) and not ctx.tool_call_approved and _needed_approval(run, call):
            raise exceptions.ApprovalRequired
        return args

    async def after_tool_execute(self, ctx: RunContext[Any], *, result: Any, **_: Any) -> Any:
        if self.in_durable_context:
            _charge_tools(ctx.usage, RunUsage(tool_calls=1))
        return result

    async def handle_deferred_tool_calls(
        self, ctx: RunContext[Any], *, requests: DeferredToolRequests
    ) -> DeferredToolResults | None:
        run = current_run()
        if run is None or not requests.approvals:
            return None
        calls = [_to_approve(ctx, requests, call) for call in requests.approvals]
        approvals: dict[str, bool | ToolApproved | ToolDenied] = {}
        for call, (denial, args) in zip(calls, await ask_for_approvals(run, calls), strict=True):
            approvals[call.id] = ToolDenied(denial) if denial else ToolApproved(override_args=args)
            if args is not None:
                ctx.enqueue(edit_note(call.tool, args))
        return requests.build_results(approvals=approvals)


def _to_approve(ctx: RunContext[Any], requests: DeferredToolRequests, call: ToolCallPart) -> ToolCall:
    def check_edit(edited: dict[str, Any]) -> None:
        if _GATED in requests.metadata.get(call.tool_call_id, ()):
            raise ValueError("Pydantic AI cannot edit a call through a gate tool; deny it with a reason instead")
        assert ctx.tool_manager and ctx.tool_manager.tools
        tool = ctx.tool_manager.tools[call.tool_name]
        tool.args_validator.validate_python(copy.deepcopy(edited), context=ctx.validation_context)
        if missing := set(tool.tool_def.parameters_json_schema.get("required", ())).difference(edited):  # as for MCP
            raise ValueError(f"the arguments lack {min(missing)!r}")

    args = requests.validated_args.get(call.tool_call_id, call.args)  # what the tool will get
    return ToolCall(call.tool_call_id, call.tool_name, args, check_edit)


class _Backend(engine.JournalCallableOperationBackend[None]):
    async def execute(
        self, *, operation_id: engine.DurableOperationId, name: str, body: _Body, cache_key: tuple[object, ...], config: None
    ) -> object:
        ctx = next((part for part in cache_key if isinstance(part, RunContext)), None)
        operation = name.partition("__")[2]  # without the agent's name, which its branch has
        has_run = False

        async def classified() -> object:
            nonlocal has_run
            has_run = True
            try:
                with tool_call(_job(), in_thread=any(getattr(part, "is_async", None) is False for part in cache_key)):
                    return await body()
            except Exception as error:
                if isinstance(operation_id, _MODEL_OPERATIONS) and (failure := _save_model_error(error)):
                    raise failure from error
                if engine.is_non_retryable(error):
                    raise PermanentError(f"{type(error).__name__}: {error}") from error
                raise

        try:
            if isinstance(operation_id, engine.ModelRequestId):
                return await _reply_step(classified, ctx, streams=operation_id.streaming)
            if isinstance(operation_id, _MODEL_OPERATIONS):
                return await _model_step(operation, classified, ctx)
            if ctx and isinstance(operation_id, engine.ToolsetCallToolId):
                return await _tool_step(f"{ctx.tool_name}:{ctx.tool_call_id}", classified, ctx)
            label = f"{operation}:{ctx.tool_call_id}" if ctx and ctx.tool_call_id else operation
            return await step(_job(), label, classified, context=ctx.deps if ctx else None)
        finally:
            engine.record_durable_unit(executed=has_run)


def _job() -> Job:
    job = workflow_job()
    assert job
    return job


def _needed_approval(run: AgentRun, call: ToolCallPart) -> bool | None:
    return past_of(run, call.tool_call_id, f"{call.tool_name}:{call.tool_call_id}").needs_approval


def _check_rejected_calls() -> None:
    """Put the job off if the run has passed over a saved call. Until now, another capability could have repaired it."""
    if run := current_run():
        for call in run.branch.memo.pop("rejected", ()):
            if _needed_approval(run, call) is not None:
                raise changed_tool(run, call.tool_name)


def _run_input(ctx: RunContext[Any]) -> object:
    """It omits system prompts, which a deploy may change, and the times and IDs, which differ in each run."""
    parts = (part for message in ctx.messages for part in message.parts if part.part_kind != "system-prompt")
    return [[getattr(part, "content", None) for part in parts], ctx.prompt]


def _check_toolset(leaf: AbstractToolset[Any]) -> None:
    """The base class makes steps only for the calls of Pydantic AI's own kinds of toolsets."""
    if [base for base in type(leaf).__mro__ if base.__module__.startswith("pydantic_ai.")] == [AbstractToolset]:
        raise not_durable(f"the toolset {type(leaf).__name__}", "return it from the function of a DynamicToolset")


async def _reply_step(body: _Body, ctx: RunContext[Any] | None, *, streams: bool) -> object:
    run = current_run()

    async def separated() -> object:
        reply = await body()
        if run:
            separate_ids(run, _tool_calls(reply), "tool_call_id")
        return reply

    saved = await _model_step("model", separated, ctx)
    if run:
        note_ids(run, _tool_calls(saved), "tool_call_id")
    return saved if streams else _response_of(saved)


def _response_of(saved: Any) -> Any:
    """A streamed reply may have an envelope, and the code that has saved it may have streamed although this does not."""
    return saved.get("response", saved)


def _tool_calls(saved: Any) -> list[dict[str, Any]]:
    return [part for part in _response_of(saved)["parts"] if part["part_kind"] == "tool-call"]


async def _model_step(label: str, body: _Body, ctx: RunContext[Any] | None) -> object:
    capabilities: list[object] = []
    if ctx and ctx.root_capability:
        ctx.root_capability.apply(capabilities.append)
    has_fallback = any(isinstance(capability, ModelFallback) for capability in capabilities)
    try:
        return await step(_job(), label, body, attempts=1 if has_fallback else None)  # or it would wait for days
    except StepFailedError as failure:
        if "category" not in failure.fields:
            raise
        raise _restore_model_error(failure) from failure


def _save_model_error(error: Exception) -> Exception | None:
    """Return the error for the step if the provider has failed."""
    if isinstance(error, exceptions.FallbackExceptionGroup):
        return PermanentError(f"{error}: {error.exceptions}") if all(map(_is_rejection, error.exceptions)) else None
    if isinstance(error, NotImplementedError):
        return step_error(f"the model does not support the call: {error}", rejected=True)
    if not isinstance(error, exceptions.ModelAPIError):
        return None
    return step_error(
        str(error),
        rejected=_is_rejection(error),
        retry_after=engine.model_error_retry_after(error, maximum=MAX_RETRY_AFTER),
        category=_category(error),
        model_name=error.model_name,
        status_code=getattr(error, "status_code", None),
        body=error.body,
        provider_error_code=error.provider_error_code,
        provider_error_type=error.provider_error_type,
    )


def _is_rejection(error: Exception) -> bool:
    if isinstance(error, exceptions.ModelRequestRejectedError | exceptions.UserError):
        return True
    status = _status(error)
    return is_rejection(status) if status else engine.is_non_retryable(error)


def _status(error: Exception) -> int | None:
    """Return the status of a failed request, or the one for which an error in a successful reply stands."""
    body = getattr(error, "body", None)
    inner = body.get("error") if isinstance(body, dict) else getattr(body, "error", None)
    codes = [getattr(error, name, None) for name in ("status_code", "provider_error_code", "provider_error_type")]
    return status_of(*codes, *(map(inner.get, ("code", "type")) if isinstance(inner, dict) else ()))


def _category(error: exceptions.ModelAPIError) -> str:
    """Return the name of the error's most specific public class, other than ModelHTTPError."""
    public: Iterator[type] = (kind for kind in type(error).__mro__ if getattr(exceptions, kind.__name__, None) is kind)
    return next(k.__name__ for k in public if k is not exceptions.ModelHTTPError and not k.__name__.startswith("_"))


def _restore_model_error(failure: StepFailedError) -> exceptions.ModelAPIError:
    """Return the error that the agent's hooks and fallbacks expect."""
    fields = failure.fields
    category: Any = getattr(exceptions, fields["category"], exceptions.ModelAPIError)
    model_name = fields.get("model_name", "")
    details: dict[str, Any] = {name: fields.get(name) for name in ("body", "provider_error_code", "provider_error_type")}
    try:
        if status_code := fields.get("status_code"):
            category = None if category is exceptions.ModelAPIError else category
            return exceptions.ModelHTTPError.for_category(
                category, status_code=status_code, model_name=model_name, **details
            )
        error: exceptions.ModelAPIError = category(model_name, failure.message, **details)
    except TypeError:  # the class takes other arguments
        return exceptions.ModelAPIError(model_name, failure.message, **details)
    return error


class _Bill(NamedTuple):
    """What the sub-agents inside a tool's step have added to the usage of the tool's run."""

    total: RunUsage
    added: RunUsage


_bills: ContextVar[tuple[_Bill, ...]] = ContextVar("holdfast_usage", default=())


def _charge_tools(total: RunUsage, usage: RunUsage) -> None:
    for bill in _bills.get():
        if bill.total is total:
            bill.added.incr(usage)


def _as_tool_error(saved: dict[str, Any], size: int) -> dict[str, Any]:
    """Pydantic AI keeps the saved forms of `ModelRetry` and `ToolFailed` loadable."""
    result = saved["result"]
    kind = result["kind"] if "message" in result else "tool_failed"
    return saved | {"result": {"kind": kind, "message": too_large_for_model(size, result.get("message"))}}


async def _tool_step(label: str, body: _Body, ctx: RunContext[Any]) -> object:
    """A replay skips the sub-agents of a saved tool, so it adds their usage itself."""
    bill = _Bill(ctx.usage, RunUsage())
    has_returned = False

    async def billed() -> object:
        nonlocal has_returned
        token = _bills.set((*_bills.get(), bill))
        try:
            saved = {"result": await body()}
        finally:
            _bills.reset(token)
        has_returned = True
        return saved | ({"usage": engine.JSON_CODEC.dump(RunUsage, bill.added)} if bill.added.requests else {})

    saved = await step(_job(), label, billed, context=ctx.deps, if_too_large=_as_tool_error)
    if "usage" in saved and not has_returned:
        usage = engine.JSON_CODEC.load(RunUsage, saved["usage"])
        ctx.usage.incr(usage)
        _charge_tools(ctx.usage, usage)
    return saved["result"]
