"""An MCP server on standard input and output, which notes its calls in the file that its argument names."""

import sys

from mcp.server.mcpserver import MCPServer

server = MCPServer("shop", log_level="CRITICAL")


def note(line: str) -> None:
    with open(sys.argv[1], "a") as file:
        print(line, file=file)


@server.tool()
def stock(item: str) -> int:
    note(f"stock {item}")
    if item == "nothing":
        raise ValueError(item)
    return len(item)


@server.tool()
def order(item: str) -> str:
    note(f"order {item}")
    return "ordered"


server.run()
