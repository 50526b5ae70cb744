"""Runs all of Inspect's sandbox checks, as a user for whom it expects Docker to pass them. The argument is the root mode."""

import asyncio
import os
import sys
import traceback

from inspect_ai.util._sandbox import self_check
from inspect_ai.util._sandbox.docker.docker import DockerSandboxEnvironment as Provider

# With one id, every user owns every file.
EXPECTED = {"range": set(), "single": {"test_read_file_as_user", "test_write_file_as_user"}}
CONFIG = os.path.abspath("checks/compose.yaml")


async def main() -> None:
    checks = {name: check for name, check in vars(self_check).items() if name.startswith("test_")}
    failed = set()
    await Provider.task_init("checks", CONFIG)
    sandboxes = await Provider.sample_init("checks", CONFIG, {})
    for name, check in checks.items():
        try:
            await check(sandboxes["default"])
        except Exception:
            failed.add(name)
            print(traceback.format_exc()[:3000])
    await Provider.sample_cleanup("checks", CONFIG, sandboxes, False)
    await Provider.task_cleanup("checks", CONFIG, True)
    assert (len(checks), failed) == (50, EXPECTED[sys.argv[1]]), (len(checks), failed)


asyncio.run(main())
