"""Sessions of an agent with the official MCP client for Python.

    session.py WHEEL SERVER...

A server is a URL, which SKERRY_TOKEN goes to, or a program with its arguments. WHEEL
is a package alpha whose VALUE is "1.0". Runners are one, with chips, and two. Each
step is a function of STEPS; its name says what is tried.
"""

from __future__ import annotations

import asyncio
import base64
import os
import sys
import time
from pathlib import Path
from typing import Any

import httpx2
from mcp import Client, StdioServerParameters
from mcp.client.streamable_http import streamable_http_client
from mcp_types import TextResourceContents


class Session:
    def __init__(self, name: str, client: Client, wheel: Path) -> None:
        self.name = name
        self.client = client
        self.wheel = wheel

    async def call(self, tool: str, **arguments: Any) -> Any:
        """Calls a tool that must succeed and gives its structured result."""
        result = await self.client.call_tool(tool, arguments)
        assert not result.is_error, f"{tool}: {result.content}"
        return result.structured_content

    async def ended(self, tool: str, got: Any, state: str, **again: Any) -> Any:
        """Waits on until a thing has left the states of what goes on."""
        while got["state"] in ("queued", "running", "building"):
            got = await self.call(tool, wait_ms=20000, **again)
            got = got.get("revision") or got.get("transfer") or got
        assert got["state"] == state, got
        return got


async def tools(s: Session) -> None:
    names = {tool.name for tool in (await s.client.list_tools()).tools}
    assert {"run_shell", "workspace_transfer", "environment_create", "run_npu_job", "timer_create"} <= names, names


async def logs_and_cancel(s: Session) -> None:
    run = await s.call("run_shell", command="echo begun; sleep 300", wait_ms=100, runner_id="one")
    while run["state"] == "queued":
        run = await s.call("execution_status", execution_id=run["id"], wait_ms=100)
    assert run["state"] == "running", run
    text, cursor = "", 0
    while text != "begun\n":
        page = await s.call("execution_logs", execution_id=run["id"], cursor=cursor)
        text, cursor = text + page["text"], page["nextCursor"]
    page = await s.call("execution_logs", execution_id=run["id"], cursor=cursor)
    assert page["text"] == "" and not page["end"], page
    assert (await s.call("execution_cancel", execution_id=run["id"]))["state"] == "cancelled"


async def files(s: Session) -> None:
    await s.call("write_file", path="src/a.py", content="print('one')\n", if_exists="overwrite")
    await s.call("edit_file", path="src/a.py", old_string="one", new_string="two")
    assert (await s.call("read_file", path="src/a.py"))["text"] == "print('two')\n"
    refused = await s.client.call_tool("read_file", {"path": "../x"})
    assert refused.is_error and refused.structured_content["error"]["reason"] == "PATH_OUTSIDE_WORKSPACE", refused


async def transfer(s: Session) -> None:
    await s.call("run_shell", command="true", runner_id="two")
    listed = await s.call("workspace_transfer", operation="workspaces")
    at = {w["runner"]: w["id"] for w in listed["workspaces"]}
    begun = await s.call("workspace_transfer", operation="start", source=at["one"], target=at["two"], mappings=[{"source": "src", "target": "from-one"}])
    begun = begun.get("transfer", begun)
    await s.ended("workspace_transfer", begun, "completed", operation="status", transfer_id=begun["id"])
    assert "two" in (await s.call("run_shell", command="cat from-one/a.py", runner_id="two"))["stdout"]["text"]


async def environment(s: Session) -> None:
    content = base64.b64encode(s.wheel.read_bytes()).decode()
    await s.call("run_shell", command=f"base64 -d >{s.wheel.name} <<<{content}")
    made = await s.call("environment_create", name=f"for {s.name}", language="python", manager="uv", runner_id="one")
    await s.ended("environment_history", made["revision"], "ready", revision_id=made["revision"]["id"])
    env = made["environment"]["id"]
    more = await s.call("environment_install", environmentId=env, packages=[f"./{s.wheel.name}"])
    await s.ended("environment_history", more["revision"], "ready", revision_id=more["revision"]["id"])
    run = await s.call("run_shell", command="python -c 'import alpha; print(alpha.VALUE)'", environment_id=env)
    assert run["stdout"]["text"] == "1.0\n", run


async def npu_job(s: Session) -> None:
    listed = await s.call("run_npu_job", operation="list_workloads")
    assert "npu.smoke_test" in str(listed), listed
    job = await s.call("run_npu_job", operation="submit", workload_id="npu.smoke_test")
    await s.ended("run_npu_job", job, "succeeded", operation="status", job_id=job["id"])
    assert (await s.call("run_npu_job", operation="logs", job_id=job["id"]))["text"]


async def artifacts(s: Session) -> None:
    name = f"result of {s.name}.txt"
    for text in ("one\n", "two\n"):
        await s.call("write_file", path="result.txt", content=text, if_exists="overwrite")
        await s.call("declare_artifact", path="result.txt", name=name)
    assert (await s.call("read_artifact", name=name))["text"] == "two\n"
    assert (await s.call("read_artifact", name=name, version=1))["text"] == "one\n"
    assert name in str(await s.call("list_artifacts"))
    await s.call("copy_artifact", name=name, version=1, path="first.txt", if_exists="overwrite")
    assert (await s.call("read_file", path="first.txt"))["text"] == "one\n"


async def resources(s: Session) -> None:
    told: list[str] = []

    async def hear(_progress: float, _total: float | None, message: str | None) -> None:
        told.append(message or "")

    result = await s.client.call_tool("run_shell", {"command": f"echo begun; sleep 2; echo >made.txt {s.name}"}, progress_callback=hear)
    assert "begun" in told[-1], told
    links = [str(block.uri) for block in result.content if block.type == "resource_link"]
    assert links == ["skerry://files/made.txt"], links
    [made] = (await s.client.read_resource(links[0])).contents
    assert isinstance(made, TextResourceContents) and made.text == f"{s.name}\n", made
    run = await s.call("run_shell", command="true", background=True)
    async with asyncio.timeout(60):  # an end that nobody looked at is told
        while run["id"] not in str(await s.client.read_resource("skerry://inbox", cache_mode="bypass")):
            await s.call("run_shell", command="true")


async def timers(s: Session) -> None:
    timer = await s.call("timer_create", after_ms=3_600_000, message="look again")
    assert "look again" in str(await s.call("timer_list"))
    await s.call("timer_cancel", timer_id=timer["id"])
    assert "look again" not in str(await s.call("timer_list"))


STEPS = [tools, logs_and_cancel, files, transfer, environment, npu_job, artifacts, resources, timers]


async def session(server: str, wheel: Path) -> None:
    async with httpx2.AsyncClient(headers={"Authorization": f"Bearer {os.environ['SKERRY_TOKEN']}"}, timeout=60) as http:
        if server.startswith("http"):
            name, to = "http", streamable_http_client(server, http_client=http)
        else:
            program, *args = server.split()
            environ = {k: v for k, v in os.environ.items() if k.startswith("SKERRY_")}
            name, to = "stdio", StdioServerParameters(command=program, args=args, env=environ)
        async with Client(to) as client:
            for step in STEPS:
                begun = time.monotonic()
                await step(Session(name, client, wheel))
                print(f"{name} {step.__name__}: {time.monotonic() - begun:.1f} s")


async def main(wheel: str, *servers: str) -> None:
    for server in servers:
        await session(server, Path(wheel))


asyncio.run(main(*sys.argv[1:]))
