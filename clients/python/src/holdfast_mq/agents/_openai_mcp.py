"""Makes steps of the requests that the Agents SDK sends to an MCP server."""

from typing import Any

from agents.mcp import MCPServer
from mcp.types import CallToolResult, Tool

from ._openai_deploys import mcp_label, note_mcp_tools
from ._openai_steps import durable_guardrails, is_marked, mark
from ._steps import current_branch, current_run, step, too_large_for_model


def make_server_durable(server: MCPServer, position: int) -> None:
    """Replace two methods of the instance. A proxy would bypass the checks that tie an approval to the server."""
    if is_marked(server.call_tool):
        return
    list_tools, call_tool = server.list_tools, server.call_tool
    label = f"list_tools:{position}"  # a server's name may be a URL with credentials

    async def list_in_step(*args: Any, **kwargs: Any) -> list[Tool]:
        if (run := current_run()) is None:
            return await list_tools(*args, **kwargs)
        memo = current_branch(run.job).memo

        async def save() -> list[Any] | None:
            tools = [_to_json(tool) for tool in await list_tools(*args, **kwargs)]
            return None if tools == memo.get(label) else tools  # the runner lists them in every turn

        if (saved := await step(run.job, label, save)) is not None:
            memo[label] = saved
        note_mcp_tools(run, [tool["name"] for tool in memo[label]], position)
        return [Tool.model_validate(tool) for tool in memo[label]]

    @mark
    async def call_in_step(tool_name: str, arguments: dict[str, Any] | None, *args: Any, **kwargs: Any) -> CallToolResult:
        if (run := current_run()) is None:
            return await call_tool(tool_name, arguments, *args, **kwargs)

        async def save() -> Any:
            return _to_json(await call_tool(tool_name, arguments, *args, **kwargs))

        name = mcp_label(position, tool_name, arguments)
        saved = await step(run.job, name, save, attempts=1, if_too_large=_as_error)  # the SDK tells the model of an error
        return CallToolResult.model_validate(saved)

    vars(server).update(list_tools=list_in_step, call_tool=call_in_step)
    for name in ("tool_input_guardrails", "tool_output_guardrails"):
        if guardrails := getattr(server, name, None):
            setattr(server, name, durable_guardrails(guardrails))


def _as_error(saved: dict[str, Any], size: int) -> dict[str, Any]:
    error_text = "\n".join(part.get("text", "") for part in saved["content"]) if saved.get("isError") else None
    return {"content": [{"type": "text", "text": too_large_for_model(size, error_text)}], "isError": True}


def _to_json(message: Tool | CallToolResult) -> Any:
    return message.model_dump(mode="json", by_alias=True, exclude_unset=True)
