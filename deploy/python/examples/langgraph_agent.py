"""An agent of LangChain and LangGraph with Skerry's tools.

pip install langchain langchain-mcp-adapters langchain-openai
SKERRY_ENDPOINT=... SKERRY_TOKEN=... python langgraph_agent.py openai:MODEL 'plot the sine as text'
"""

import asyncio
import os
import sys

from langchain.agents import create_agent
from langchain_core.tools import BaseTool
from langchain_mcp_adapters.client import MultiServerMCPClient


async def tools() -> list[BaseTool]:
    client = MultiServerMCPClient(
        {
            "skerry": {
                "transport": "streamable_http",
                "url": os.environ["SKERRY_ENDPOINT"] + "/mcp?compact=1",
                "headers": {"Authorization": f"Bearer {os.environ['SKERRY_TOKEN']}"},
                "timeout": 60,  # a tool may wait 30 s
            }
        }
    )
    return await client.get_tools()


async def main(model: str, task: str) -> None:
    agent = create_agent(model, await tools())
    answer = await agent.ainvoke({"messages": [{"role": "user", "content": task}]})
    print(answer["messages"][-1].content)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
