"""An agent of the OpenAI Agents SDK with Skerry's tools.

pip install openai-agents
SKERRY_ENDPOINT=... SKERRY_TOKEN=... python openai_agent.py 'plot the sine as text'
"""

import asyncio
import os
import sys

from agents import Agent, Runner
from agents.mcp import MCPServerStreamableHttp


def server() -> MCPServerStreamableHttp:
    return MCPServerStreamableHttp(
        {
            "url": os.environ["SKERRY_ENDPOINT"] + "/mcp?compact=1",
            "headers": {"Authorization": f"Bearer {os.environ['SKERRY_TOKEN']}"},
            "timeout": 60,
        },
        client_session_timeout_seconds=60,  # a tool may wait 30 s; the default gives up after 5
        cache_tools_list=True,
    )


async def main(task: str) -> None:
    async with server() as skerry:
        agent = Agent(name="Scientist", instructions="Work in the sandbox that the tools give you.", mcp_servers=[skerry])
        result = await Runner.run(agent, task)
        print(result.final_output)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
