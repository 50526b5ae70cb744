"""mini-swe-agent fixes a script with a scripted model. The arguments are its environment class and an image."""

import asyncio
import sys
import time

import docker
from minisweagent.agents.default import DefaultAgent
from minisweagent.environments import get_environment
from minisweagent.models.test_models import DeterministicModel, make_output
from swerex.deployment.docker import DockerDeployment
from swerex.runtime.abstract import BashAction, CreateBashSessionRequest


async def use_session(deployment: DockerDeployment) -> None:
    await deployment.runtime.create_session(CreateBashSessionRequest(startup_timeout=60))
    await deployment.runtime.run_in_session(BashAction(command="area=$(sh /srv/area.sh)"))
    seen = await deployment.runtime.run_in_session(BashAction(command="echo $area"))
    assert seen.output.strip() == "42", seen
    await deployment.stop()


kind, image = sys.argv[1:]
commands = [
    "echo 'echo $((6 + 7))' >area.sh; sh area.sh >&2; exit 3",
    "sed -i 's/+/*/' area.sh",
    "echo COMPLETE_TASK_AND_SUBMIT_FINAL_OUTPUT; sh /srv/area.sh",
]
environment = get_environment({"environment_class": kind, "image": image, "cwd": "/srv"})
model = DeterministicModel(outputs=[make_output("", [{"command": command}], cost=0) for command in commands])
agent = DefaultAgent(model, environment, system_template="Use bash.", instance_template="{{task}}")
result = agent.run("Print the area.")
assert result == {"exit_status": "Submitted", "submission": "42\n"}, agent.messages
assert [agent.messages[3]["extra"][key] for key in ("returncode", "raw_output")] == [3, "13\n"], agent.messages

client = docker.from_env().api
assert len(client.containers()) == 1
if kind == "docker":
    environment.cleanup()
else:
    asyncio.run(use_session(environment.deployment))
deadline = time.monotonic() + 120
while left := client.containers(all=True):
    assert time.monotonic() < deadline, left
    time.sleep(0.2)
