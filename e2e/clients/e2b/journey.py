"""A journey through the listener with E2B's Python SDK."""

import asyncio
import urllib.request

from e2b import AsyncSandbox, CommandExitException, PtySize, Sandbox, SandboxException, SandboxQuery, Template


def commands(box):
    assert box.commands.run("whoami; sudo whoami; echo $A").stdout == "user\nroot\n1\n"
    try:
        box.commands.run("echo no >&2; exit 3")
    except CommandExitException as failed:
        assert (failed.exit_code, failed.stderr) == (3, "no\n")
    else:
        raise AssertionError("the command succeeded")
    assert len(box.commands.run("head -c 50000000 /dev/zero", timeout=0).stdout) == 50_000_000
    reader = box.commands.run("cat", background=True, stdin=True)
    reader.disconnect()
    again = box.commands.connect(reader.pid)
    again.send_stdin("é")
    again.close_stdin()
    assert again.wait().stdout == "é"
    terminal, screen = box.pty.create(PtySize(rows=30, cols=90)), []
    box.pty.send_stdin(terminal.pid, b"stty size; exit\n")
    terminal.wait(on_pty=screen.append)
    assert b"30 90" in b"".join(screen), screen


def cut_off(box: Sandbox) -> None:
    command = box.commands.run('trap "exit 0" TERM; sleep 600 & echo up; wait', background=True)
    try:
        command.wait(on_stdout=lambda _: box.set_timeout(1))
    except SandboxException as failed:
        assert "the instance stopped" in str(failed), failed
    else:
        raise AssertionError("the command succeeded")


def files(box):
    box.files.make_dir("data")
    watch = box.files.watch_dir("data")
    box.files.write("data/a.txt", "text")
    while not any(event.name == "a.txt" for event in watch.get_new_events()):
        pass
    watch.stop()
    assert [(f.path, f.owner) for f in box.files.list("data")] == [("/home/user/data/a.txt", "user")]
    with urllib.request.urlopen(box.download_url("data/a.txt")) as signed:
        assert signed.read() == b"text"


async def streamed_input(sandbox_id):
    box = await AsyncSandbox.connect(sandbox_id)
    reader = await box.commands.run("head -n 1", background=True, stdin=True)
    async with box.commands.stream_input(reader.pid) as stream:
        await stream.send("one ")
        await stream.send("line\n")
    assert (await reader.wait()).stdout == "one line\n"


Template.build(Template().from_image("box:1").run_cmd("echo built >/built", user="root"), "journey")
with Sandbox.create("journey", timeout=120, envs={"A": "1"}, metadata={"run": "a b"}) as box:
    commands(box)
    files(box)
    assert box.pause() and not box.is_running()
    asyncio.run(streamed_input(box.sandbox_id))
    assert [s.sandbox_id for s in Sandbox.list(SandboxQuery(metadata={"run": "a b"})).next_items()] == [box.sandbox_id]
    assert box.get_info().state == "running" and box.get_metrics()[0].mem_total > 0
    with box.fork()[0] as fork:
        assert fork.commands.run("cat /built data/a.txt").stdout == "built\ntext"
        cut_off(fork)
assert not box.is_running()
