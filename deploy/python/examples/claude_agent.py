"""An agent of the Claude Agent SDK that works with Skerry's tools, and none on this machine.

pip install claude-agent-sdk
SKERRY_ENDPOINT=... SKERRY_TOKEN=... python claude_agent.py 'plot the sine as text'
"""

import asyncio
import os
import sys

from claude_agent_sdk import ClaudeAgentOptions, ResultMessage, query


def options() -> ClaudeAgentOptions:
    return ClaudeAgentOptions(
        mcp_servers={
            "skerry": {
                "type": "http",
                "url": os.environ["SKERRY_ENDPOINT"] + "/mcp?compact=1",
                "headers": {"Authorization": f"Bearer {os.environ['SKERRY_TOKEN']}"},
            }
        },
        tools=[],
        strict_mcp_config=True,
        setting_sources=[],
        allowed_tools=["mcp__skerry__*"],
    )


async def main(task: str) -> None:
    async for message in query(prompt=task, options=options()):
        if isinstance(message, ResultMessage):
            print(message.result)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
