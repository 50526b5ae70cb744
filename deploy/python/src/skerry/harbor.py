"""A Harbor environment that runs each trial in an instance, and leases devices only for its verifier.

    harbor run --env skerry.harbor:SkerryEnvironment --path TASKS --agent AGENT

A task asks for devices in task.toml:

    [verifier.env]
    SKERRY_NPU = "1"

This module needs Harbor. A task with a Dockerfile also needs the skerry command.
"""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harbor.environments.base import BaseEnvironment, ExecResult, SandboxBuildFailedError
from harbor.environments.capabilities import EnvironmentCapabilities, EnvironmentResourceCapabilities
from harbor.environments.definition import require_agent_environment_definition, should_use_prebuilt_docker_image
from harbor.environments.options import EnvironmentOptions
from harbor.models.task.config import NetworkMode, NetworkPolicy, TaskConfig
from pydantic import Field

from . import messages as m
from ._async.client import AsyncClient
from ._async.instance import AsyncInstance
from .errors import SkerryError

_NPU = "SKERRY_NPU"
_LIFETIME_S = 600  # how long an instance outlives a Harbor that was killed
_LONGEST_S = 2**32 - 1  # the runner's maximum, for commands that Harbor limits itself


class SkerryOptions(EnvironmentOptions):
    """What --environment-kwarg sets."""

    network: str = Field(default="", description="Network policy of builds and trials. Empty: the agent's default.")
    runner: str = Field(default="", description="Runner or pool. Empty: one is chosen.")
    npu: int | None = Field(default=None, ge=0, description="Devices that the runner must have. Default: SKERRY_NPU in the task's [verifier.env].")
    lease_npu: int = Field(default=0, ge=0, description="Devices that the agent may lease from inside, with skerry-lease.")


class SkerryEnvironment(BaseEnvironment):
    """One trial's instance. The cluster and the token come from SKERRY_ENDPOINT and SKERRY_TOKEN, or the context file."""

    options_model = SkerryOptions
    options: SkerryOptions

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        self._resources = contextlib.AsyncExitStack()
        self._started: AsyncInstance | None = None
        self._refusal: Exception | None = None
        super().__init__(*args, **kwargs)

    @staticmethod
    def type() -> str:
        return "skerry"

    @classmethod
    def resource_capabilities(cls) -> EnvironmentResourceCapabilities:
        return EnvironmentResourceCapabilities(cpu_limit=True, memory_limit=True, fractional_cpus=True)

    @property
    def capabilities(self) -> EnvironmentCapabilities:
        return EnvironmentCapabilities(
            disable_internet=True,
            network_allowlist=True,
            network_allowlist_hostnames=True,
            network_allowlist_wildcard_hostnames=True,
            dynamic_network_policy=True,
            docker_compose=self._has_compose_file(),  # start refuses it; Harbor would abort the job for a sidecar's artifacts
        )

    def _has_compose_file(self) -> bool:
        return Path(self.environment_dir, "docker-compose.yaml").exists()

    @contextlib.contextmanager
    def _refusing_at_start(self) -> Iterator[None]:
        """Defers an error. Before start, it would abort the whole job instead of one trial."""
        try:
            yield
        except (ValueError, RuntimeError, FileNotFoundError) as e:
            if self._started is not None:
                raise
            self._refusal = self._refusal or e

    def _validate_definition(self) -> None:
        with self._refusing_at_start():
            require_agent_environment_definition(self.environment_dir, docker_image=self.task_env_config.docker_image)
            if self._has_compose_file():
                raise ValueError(f"task {self.environment_name}: docker-compose.yaml is not supported by Skerry; run the task's services in one image")

    def _validate_gpu_support(self) -> None:
        with self._refusing_at_start():
            super()._validate_gpu_support()  # type: ignore[no-untyped-call, unused-ignore]

    def _validate_tpu_support(self) -> None:
        with self._refusing_at_start():
            super()._validate_tpu_support()  # type: ignore[no-untyped-call, unused-ignore]

    def _validate_windows_support(self) -> None:
        with self._refusing_at_start():
            super()._validate_windows_support()  # type: ignore[no-untyped-call, unused-ignore]

    def validate_network_policy_support(self, network_policy: NetworkPolicy | None = None) -> None:
        with self._refusing_at_start():
            super().validate_network_policy_support(network_policy)

    @property
    def _instance(self) -> AsyncInstance:
        if self._started is None:
            raise RuntimeError("the environment is not running; call start first")
        return self._started

    async def start(self, force_build: bool) -> None:
        if self._refusal is not None:
            raise self._refusal
        client = await self._resources.enter_async_context(AsyncClient())
        memory, hosts = self._effective_memory_mb, _hosts(self.network_policy)
        self._started = await client.start_instance(
            await self._image(force_build),
            timeout=_LIFETIME_S,
            network=self.options.network,
            network_filter=None if hosts is None else m.NetworkFilter(hosts=hosts),
            env=self._startup_env(),
            labels={"harbor.trial": self.session_id},
            runner=self.options.runner,
            npu=self._devices_of_task() if self.options.npu is None else self.options.npu,
            lease_npu=self.options.lease_npu,
            workdir=self.task_env_config.workdir or "",
            cpus=self._effective_cpus or 0,
            memory=f"{memory}M" if memory else "",
            on_timeout="delete",
        )
        self._resources.callback(asyncio.create_task(self._renew(self._started)).cancel)
        await self.ensure_dirs(self._mount_targets(writable_only=True))
        await self._upload_environment_dir_after_start()

    def _devices_of_task(self) -> int:
        task = self.environment_dir.parent / "task.toml"
        if not task.is_file():
            return 0
        return _count(TaskConfig.model_validate_toml(task.read_text()).verifier.env.get(_NPU, "0"))

    async def _image(self, force_build: bool) -> str:
        named: str | None = self.task_env_config.docker_image
        if named and should_use_prebuilt_docker_image(self.environment_dir, docker_image=named, force_build=force_build):
            return named
        if (program := shutil.which("skerry")) is None:
            raise SandboxBuildFailedError("building a Dockerfile needs the skerry command; add it to PATH, or set docker_image in task.toml")
        flags = [f"--network={self.options.network}", f"--runner={self.options.runner}", f"--no-cache={force_build}"]
        pipe = asyncio.subprocess.PIPE
        build = await asyncio.create_subprocess_exec(program, "image", "build", *flags, self.environment_dir.absolute(), stdout=pipe, stderr=pipe)
        try:
            image, log = await build.communicate()
        finally:
            if build.returncode is None:
                build.terminate()  # it deletes the step's instance
                await build.communicate()
        if build.returncode != 0:
            raise SandboxBuildFailedError(log[-4000:].decode(errors="replace"))
        return image.decode().strip()

    async def _renew(self, instance: AsyncInstance) -> None:
        while True:
            await asyncio.sleep(_LIFETIME_S / 10)
            try:
                await instance.renew(_LIFETIME_S)
            except SkerryError as e:
                self.logger.warning("instance %s was not renewed: %s", instance.id, e)

    async def stop(self, delete: bool) -> None:
        """Without delete, the instance stops and keeps its files."""
        instance, self._started = self._started, None
        async with self._resources:
            if instance is not None:
                await (instance.delete() if delete else instance.stop("the trial ended"))

    async def _apply_network_policy(self, network_policy: NetworkPolicy) -> None:
        await self._instance.restrict_network(_hosts(network_policy))

    async def exec(
        self, command: str, cwd: str | None = None, env: dict[str, str] | None = None, timeout_sec: int | None = None, user: str | int | None = None
    ) -> ExecResult:
        """Runs a command. It waits for as many devices as its variable SKERRY_NPU says, and frees them when it ends."""
        variables = dict(self._merge_env(env) or {})
        npu = _count(variables.pop(_NPU, "0"))
        done = await self._instance.exec(command, cwd, variables, timeout_sec or _LONGEST_S, self._resolve_user(user), npu=npu)
        if done.timed_out:
            raise RuntimeError(f"the command timed out (execution {done.execution.id})")
        if done.execution.state == "cancelled":  # Harbor ignores a verifier's exit code
            raise RuntimeError(f"the command was cancelled (execution {done.execution.id}): {done.execution.verdict.detail}")
        if done.dropped_bytes:
            raise RuntimeError(
                f"{done.dropped_bytes} bytes of the command's output are missing (execution {done.execution.id}); redirect large output to a file"
            )
        stderr = done.stderr
        if done.limit_reached:  # Harbor discards the stderr of many commands
            self.logger.warning("execution %s: %s", done.execution.id, done.limit_reached)
            stderr += f"\nskerry: {done.limit_reached}\n"
        return ExecResult(stdout=done.stdout, stderr=stderr, return_code=done.exit_code)

    async def upload_file(self, source_path: Path | str, target_path: str) -> None:
        await self._instance.upload(source_path, target_path, user="root")

    async def upload_dir(self, source_dir: Path | str, target_dir: str) -> None:
        await self._instance.upload(source_dir, target_dir, user="root")

    async def download_file(self, source_path: str, target_path: Path | str) -> None:
        await self._instance.download(source_path, target_path)

    async def download_dir(self, source_dir: str, target_dir: Path | str) -> None:
        # The base class filters the archive, so that a link in a task's output cannot lead to a file of this host.
        await self.download_dir_with_exclusions(source_dir=source_dir, target_dir=target_dir, exclude=[])


def _hosts(policy: NetworkPolicy) -> list[str] | None:
    """The hosts that a trial may reach, or None for all that the operator's policy allows."""
    if policy.network_mode == NetworkMode.PUBLIC:
        return None
    return list(policy.allowed_hosts) if policy.network_mode == NetworkMode.ALLOWLIST else []


def _count(text: str) -> int:
    if not (text.isascii() and text.isdigit()):
        raise ValueError(f"{_NPU}: {text!r} is not a number of devices; use a whole number, such as 1")
    return int(text)
