"""Calls the Harbor class as a trial does. The arguments are an image and an empty directory."""

import asyncio
import sys
from pathlib import Path

from harbor.models.task.config import EnvironmentConfig
from harbor.models.trial.paths import TrialPaths

from skerry.harbor import SkerryEnvironment


async def main(image: str, folder: Path) -> None:
    box = SkerryEnvironment(
        environment_dir=folder,
        environment_name="task",
        session_id="trial",
        trial_paths=TrialPaths(folder),
        task_env_config=EnvironmentConfig(docker_image=image),
    )
    await box.start(force_build=False)
    try:
        done = await box.exec("head -c 50000000 /dev/zero")
        assert (done.return_code, len(done.stdout)) == (0, 50_000_000)
        running = asyncio.create_task(box.exec("trap 'exit 0' TERM; sleep 600 & touch /tmp/up; wait"))
        await box.exec("until [ -e /tmp/up ]; do sleep 0.02; done")
        await box._instance.renew(1)
        (end,) = await asyncio.gather(running, return_exceptions=True)
        assert isinstance(end, RuntimeError) and "the instance stopped" in str(end), end
    finally:
        await box.stop(delete=True)


asyncio.run(main(sys.argv[1], Path(sys.argv[2])))
