"""An agent of the OpenAI Agents SDK runs as a workflow. The SDK reads OPENAI_API_KEY, and optionally OPENAI_BASE_URL."""

from agents import Agent, function_tool, set_default_openai_api
from holdfast_mq import Holdfast
from holdfast_mq.agents.openai import durable, run

set_default_openai_api("chat_completions")
queue = Holdfast().queue("SUPPORT")


@function_tool(needs_approval=True)
def refund(order: int) -> str:
    print(f"refunding order {order}", flush=True)
    return f"Order {order} is refunded."


agent = Agent(name="support", model="gpt-4o-mini", tools=[refund])
durable(agent)


@queue.workflow("support")
async def support(prompt: str) -> str:
    return str((await run(agent, prompt, approval_timeout="1d")).final_output)
