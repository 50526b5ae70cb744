"""The SDKs of Google, OpenAI and Anthropic call every tool, driven by a scripted model on loopback.

    models.py WHEEL URL SDK=TOKEN...

WHEEL is a package alpha. The runners are one, with devices, and two.
"""

import asyncio
import base64
import json
import re
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import agents
import anthropic
import httpx2
import openai
from agents.mcp import MCPServerStreamableHttp
from anthropic.lib.tools.mcp import async_mcp_tool
from google import genai
from mcp import ClientSession
from mcp.client.streamable_http import streamable_http_client

WHEEL, URL = Path(sys.argv[1]), sys.argv[2]
PIXEL = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="
WAIT = {"wait_ms": 30000}
TURNS = 500


def call(tool, want, **arguments):
    """Makes the model call a tool. The result that the SDK sends back must match want."""
    result = yield tool, arguments
    found = re.search(want, result)
    assert found and "remedy: " not in result, f"{tool}: {result[:2000]}"
    return found.group(found.lastindex or 0)


def commands():
    wheel = base64.b64encode(WHEEL.read_bytes()).decode()
    command = f"echo {wheel} | base64 -d >{WHEEL.name}; echo {PIXEL} | base64 -d >p.png; seq 3000"
    ref = yield from call("run_shell", r"ref (\w+_\w+)", command=command, runner_id="one", **WAIT)
    yield from call("read_tool_output", "1234", ref=ref, query="1234")
    yield from call("read_tool_output", "1234", ref=ref, offset=1200, limit=100)
    sleeper = yield from call("run_command", r"ex_\w+", program="sleep", args=["600"], background=True)
    yield from call("execution_logs", sleeper, execution_id=sleeper)
    yield from call("execution_logs", sleeper, execution_id=sleeper, tail=100)
    yield from call("execution_cancel", sleeper, execution_id=sleeper)
    yield from call("execution_status", "cancelled", execution_id=sleeper, **WAIT)
    yield from call("execution_status", sleeper)
    yield from call("run_npu_job", "smoke", operation="list_workloads")
    yield from call("list_volumes", "volumes")


def files(sdk):
    yield from call("write_file", "a.txt", path="a.txt", content="old\n")
    yield from call("edit_file", "a.txt", path="a.txt", old_string="old", new_string="fresh")
    yield from call("read_file", "fresh", path="a.txt")
    yield from call("list_files", "a.txt")
    yield from call("grep_files", "a.txt", pattern="fresh")
    yield from call("glob_files", "a.txt", pattern="*.txt")
    yield from call("get_file_provenance", "edit", path="a.txt")
    yield from call("read_media", "image/png", path="p.png")
    yield from call("declare_artifact", sdk, path="a.txt", name=sdk)
    yield from call("list_artifacts", sdk)
    yield from call("read_artifact", "fresh", name=sdk)
    yield from call("copy_artifact", "b.txt", name=sdk, path="b.txt")


def recipes(sdk):
    name = sdk + "-plot"
    yield from call("declare_artifact", name, path="p.png", name=name)
    yield from call("get_recipe", "seq 3000", name=name)
    rerun = yield from call("rerun_artifact", r"rerun-\w+", name=name, keep=True, **WAIT)
    while (yield from call("rerun_artifact", "the bytes are the same|not finished", rerun_id=rerun, **WAIT)) == "not finished":
        pass
    yield from call("change_recipe", "released", operation="release", name=name)


def change(tool, **arguments):
    revision = yield from call(tool, r"rev_\w+", **arguments)
    while (yield from call("environment_history", "building|ready", revision_id=revision, **WAIT)) != "ready":
        pass
    return revision


def environments():
    yield from change("environment_create", name="study", language="python")
    revision = yield from change("environment_install", environmentId="study", packages=[WHEEL.name])
    yield from call("environment_export", "alpha", environmentId="study")
    yield from change("environment_uninstall", environmentId="study", packages=["alpha"])
    yield from call("environment_rollback", "study", environmentId="study", revision_id=revision)
    yield from call("environment_list", "study")
    yield from change("environment_ship", environmentId="study", runner_id="two")
    yield from call("environment_delete", "deleted", environmentId="study")


def coordination(sdk):
    timer = yield from call("timer_create", r"tm_\w+", after_ms=3600000, message="later")
    yield from call("timer_list", timer)
    yield from call("timer_cancel", timer, timer_id=timer)
    yield from call("read_inbox", "environment_end", **WAIT)
    source = yield from call("workspace_transfer", r"ws_\w+", operation="workspaces")
    target = yield from call("fork_agent", r"ws_\w+", name=sdk + "-child")
    mappings = [{"source": "a.txt", "target": "c.txt"}]
    transfer = yield from call("workspace_transfer", r"tr_\w+", operation="start", source=source, target=target, mappings=mappings)
    yield from call("workspace_transfer", "completed", operation="status", transfer_id=transfer, **WAIT)
    yield from call("tool_search", "update_plan", query="plan")
    yield from call("tool_call", "a.txt", name="list_directory", arguments='{"path": "."}')
    yield from call("agent_defaults", "live", live=True)


def script(sdk):
    for part in commands(), files(sdk), recipes(sdk), environments(), coordination(sdk):
        yield from part


def toolsets():
    """The SDK must also accept the schemas of all optional tools."""
    yield from call("update_plan", "fit", plan=[{"step": "fit", "status": "pending"}])
    yield from call("query_graph", "plan", query="fit")


def filler(schema):
    """Returns what a model in strict mode sends for a parameter that it does not need."""
    if "anyOf" in schema:  # the SDK also allows null, but drops it, so that would test nothing
        return filler(schema["anyOf"][0])
    if "enum" in schema:
        return schema["enum"][-1]
    return {"string": "", "array": [], "boolean": False}.get(schema["type"], schema.get("minimum", 0))


class Model(HTTPServer):
    """Responds in one provider's format with the next call of the script."""

    def __init__(self, sdk, steps):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.respond = getattr(self, sdk)
        self.script = steps
        self.called = []

    def step(self, offered, result):
        try:
            tool, arguments = self.script.send(json.dumps(result) if self.called else None)
        except StopIteration:
            assert set(offered) == set(self.called) or "create_evolve_run" in offered, set(offered) ^ set(self.called)
            return None, None
        self.called.append(tool)
        return tool, arguments

    def google(self, request):
        offered = [f["name"] for tool in request["tools"] for f in tool["functionDeclarations"]]
        tool, arguments = self.step(offered, request["contents"][-1])
        part = {"functionCall": {"name": tool, "args": arguments}} if tool else {"text": "done"}
        return {"candidates": [{"content": {"role": "model", "parts": [part]}, "finishReason": "STOP"}]}

    def openai(self, request):
        offered = {tool["function"]["name"]: tool["function"] for tool in request["tools"]}
        tool, arguments = self.step(offered, request["messages"][-1])
        message = {"role": "assistant", "content": "done"}
        if tool:
            properties = offered[tool]["parameters"]["properties"]
            assert offered[tool]["strict"] or not properties, tool
            function = {"name": tool, "arguments": json.dumps({name: filler(p) for name, p in properties.items()} | arguments)}
            message = {"role": "assistant", "tool_calls": [{"id": f"c{len(self.called)}", "type": "function", "function": function}]}
        return {"id": "1", "model": "stub", "choices": [{"index": 0, "message": message, "finish_reason": "stop"}]}

    def anthropic(self, request):
        tool, arguments = self.step([tool["name"] for tool in request["tools"]], request["messages"][-1])
        use = {"type": "tool_use", "id": f"c{len(self.called)}", "name": tool, "input": arguments}
        block, reason = (use, "tool_use") if tool else ({"type": "text", "text": "done"}, "end_turn")
        usage = {"input_tokens": 1, "output_tokens": 1}
        return {"id": "1", "type": "message", "role": "assistant", "content": [block], "stop_reason": reason, "usage": usage}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        try:
            status, response = 200, self.server.respond(request)
        except AssertionError as failure:
            status, response = 400, {"error": {"message": str(failure)}}
        self.send_response_only(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(response).encode())


async def ask_google(url, session):
    client = genai.Client(api_key="stub", http_options={"base_url": url})
    config = {"tools": [session], "automatic_function_calling": {"maximum_remote_calls": TURNS}}
    return (await client.aio.models.generate_content(model="stub", contents="go", config=config)).text


async def ask_anthropic(url, session):
    client = anthropic.AsyncAnthropic(api_key="stub", base_url=url)
    tools = [async_mcp_tool(tool, session) for tool in (await session.list_tools()).tools]
    messages = [{"role": "user", "content": "go"}]
    runner = client.beta.messages.tool_runner(model="stub", max_tokens=100, tools=tools, messages=messages, thread=False)
    return (await runner.until_done()).content[0].text


async def ask_openai(url, tools, headers):
    agents.set_tracing_disabled(True)  # traces would go to the provider
    model = agents.OpenAIChatCompletionsModel("stub", openai.AsyncOpenAI(api_key="stub", base_url=url))
    async with MCPServerStreamableHttp({"url": tools, "headers": headers, "timeout": 120}, client_session_timeout_seconds=120, cache_tools_list=True) as server:
        agent = agents.Agent(name="test", model=model, mcp_servers=[server], mcp_config={"convert_schemas_to_strict": True})
        return (await agents.Runner.run(agent, "go", max_turns=TURNS)).final_output


async def ask(sdk, token, tools, steps):
    model, headers = Model(sdk, steps), {"Authorization": "Bearer " + token}
    threading.Thread(target=model.serve_forever, daemon=True).start()
    if sdk == "openai":
        return await ask_openai(model.url, tools, headers)
    async with (
        httpx2.AsyncClient(headers=headers, timeout=120) as http,
        streamable_http_client(tools, http_client=http) as streams,
        ClientSession(*streams) as session,
    ):
        await session.initialize()
        return await {"google": ask_google, "anthropic": ask_anthropic}[sdk](model.url, session)


for pair in sys.argv[3:]:
    name, secret = pair.split("=", 1)
    assert asyncio.run(ask(name, secret, URL, script(name))) == "done"
    assert asyncio.run(ask(name, secret, URL + "&toolsets=all", toolsets())) == "done"
