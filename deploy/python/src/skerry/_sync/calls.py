# Written by `make gen` from skerry/_async; do not change it by hand.
"""Calls of the API, by service."""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Mapping, Sequence

from .. import messages as m
from .link import Link


class AgentService:
    """AgentService manages agents, which own workspaces and executions."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def list_agents(
        self,
    ) -> m.ListAgentsResponse:
        """ListAgents lists the caller's agent and its descendants. Admins see all agents."""
        return self._link.call(
            "skerry.v1.AgentService/ListAgents",
            {},
            m.ListAgentsResponse,
        )

    def archive_agent(
        self,
        *,
        agent: str = "",
        force: bool = False,
    ) -> m.ArchiveAgentResponse:
        """ArchiveAgent revokes an agent's tokens and the tokens created with them, cancels
        its timers and permanently empties its inbox. Its queued executions are
        cancelled. Running ones, workspaces and files remain.

        force: Allow archiving the agent that has the last valid admin token.
        """
        return self._link.call(
            "skerry.v1.AgentService/ArchiveAgent",
            {
                "agent": agent or None,
                "force": force or None,
            },
            m.ArchiveAgentResponse,
        )


class ArtifactService:
    """ArtifactService stores files that agents declare as results. Artifacts are shared
    by name within a project. Their versions are immutable and outlive the source
    workspace. A token limited to some runners sees only what was declared on those."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def declare_artifacts(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        paths: Sequence[str] = (),
        name: str = "",
        description: str = "",
        base_version_id: str = "",
        no_recipe: bool = False,
        execution_id: str = "",
        no_chain: bool = False,
    ) -> m.DeclareArtifactsResponse:
        """DeclareArtifacts creates a version from each file's committed content. Each file
        succeeds or fails independently.

        paths: 1..50 regular files or directories of the workspace's last snapshot.
        name: Of one path alone: the artifact's name; empty: the file's own.
        description: Of the artifacts; empty: as it is.
        base_version_id: Of one path alone: the latest version, which the new one follows. Needed to
            add to an artifact whose latest version came from another workspace or path.
        no_recipe: Do not keep the files' recipes.
        execution_id: The execution that made the files: one of the candidates that an earlier call returned.
        no_chain: Keep only the last step of each recipe, without the chain from its sources.
        """
        return self._link.call(
            "skerry.v1.ArtifactService/DeclareArtifacts",
            {
                "workspace": workspace,
                "paths": paths or None,
                "name": name or None,
                "description": description or None,
                "baseVersionId": base_version_id or None,
                "noRecipe": no_recipe or None,
                "executionId": execution_id or None,
                "noChain": no_chain or None,
            },
            m.DeclareArtifactsResponse,
        )

    def list_artifacts(
        self,
        *,
        limit: int = 0,
        page_token: str = "",
        project: str = "",
    ) -> m.ListArtifactsResponse:
        """ListArtifacts lists the artifacts of the caller's project by name.

        limit: 1..200; 0: 50.
        project: For admins: another project than their own.
        """
        return self._link.call(
            "skerry.v1.ArtifactService/ListArtifacts",
            {
                "limit": limit or None,
                "pageToken": page_token or None,
                "project": project or None,
            },
            m.ListArtifactsResponse,
        )

    def get_artifact(
        self,
        *,
        artifact: m.ArtifactSelector | None = None,
        limit: int = 0,
        page_token: str = "",
    ) -> m.GetArtifactResponse:
        """GetArtifact returns an artifact and a page of its versions, newest first.

        artifact: Of a version that is named only that one is given.
        limit: Versions, 1..200; 0: 50.
        """
        return self._link.call(
            "skerry.v1.ArtifactService/GetArtifact",
            {
                "artifact": artifact,
                "limit": limit or None,
                "pageToken": page_token or None,
            },
            m.GetArtifactResponse,
        )

    def read_artifact(
        self,
        *,
        artifact: m.ArtifactSelector | None = None,
        offset: int = 0,
        limit: int = 0,
        encoding: str = "",
        media: bool = False,
        handle: str = "",
    ) -> m.ReadArtifactResponse:
        """ReadArtifact returns one page of text, as ReadFile does.

        offset: First line, 1-based; 0: 1.
        limit: Lines, 1..2000; 0: 2000.
        encoding: As in ReadFileRequest.
        handle: Instead of artifact: the media://sha256-... handle of a version in the project.
        """
        return self._link.call(
            "skerry.v1.ArtifactService/ReadArtifact",
            {
                "artifact": artifact,
                "offset": offset or None,
                "limit": limit or None,
                "encoding": encoding or None,
                "media": media or None,
                "handle": handle or None,
            },
            m.ReadArtifactResponse,
        )

    def download_artifact(
        self,
        *,
        artifact: m.ArtifactSelector | None = None,
        offset: int = 0,
    ) -> Iterator[m.DownloadArtifactResponse]:
        """DownloadArtifact streams the bytes: one header, then data.

        offset: First byte.
        """
        return self._link.stream(
            "skerry.v1.ArtifactService/DownloadArtifact",
            {
                "artifact": artifact,
                "offset": offset or None,
            },
            m.DownloadArtifactResponse,
        )

    def copy_artifact(
        self,
        *,
        artifact: m.ArtifactSelector | None = None,
        workspace: m.WorkspaceSelector | None = None,
        path: str = "",
        if_exists: str = "",
        concurrent: bool | None = None,
    ) -> m.CopyArtifactResponse:
        """CopyArtifact copies a version into one of the caller's workspaces, and returns
        after the commit.

        if_exists: "error" (default) or "overwrite". A file that has the same content already is
            no error.
        concurrent: Do not wait for running executions. Unset uses the agent's default.
        """
        return self._link.call(
            "skerry.v1.ArtifactService/CopyArtifact",
            {
                "artifact": artifact,
                "workspace": workspace,
                "path": path or None,
                "ifExists": if_exists or None,
                "concurrent": concurrent,
            },
            m.CopyArtifactResponse,
        )

    def delete_artifact(
        self,
        *,
        artifact: m.ArtifactSelector | None = None,
    ) -> m.DeleteArtifactResponse:
        """DeleteArtifact deletes an artifact or one of its older versions. Only its
        creator, the creator's ancestors and admins may do so.

        artifact: With a version only that is deleted, which must not be the latest.
        """
        return self._link.call(
            "skerry.v1.ArtifactService/DeleteArtifact",
            {
                "artifact": artifact,
            },
            m.DeleteArtifactResponse,
        )


class BuildService:
    """BuildService keeps the status and the log of image builds. A client, the builder, runs the
    steps and reports them here. An agent sees only its own builds."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def create_build(
        self,
        *,
        names: Sequence[str] = (),
        labels: Mapping[str, str] | None = None,
        runner: str = "",
        builder: str = "",
    ) -> m.CreateBuildResponse:
        """CreateBuild adds the record of a build.

        names: With labels, at most 32 KiB.
        runner: The runner or pool of the steps. It may be empty.
        builder: See UpdateBuildRequest. Empty: the build is queued.
        """
        return self._link.call(
            "skerry.v1.BuildService/CreateBuild",
            {
                "names": names or None,
                "labels": labels or None,
                "runner": runner or None,
                "builder": builder or None,
            },
            m.CreateBuildResponse,
        )

    def update_build(
        self,
        *,
        build_id: str = "",
        builder: str = "",
        labels: Mapping[str, str] | None = None,
        position: int = 0,
        lines: Sequence[m.BuildLine] = (),
        result: m.BuildResult | None = None,
    ) -> m.UpdateBuildResponse:
        """UpdateBuild starts a build, appends to its log or finishes it. A running build fails
        after 30 seconds without this call.

        builder: Random text that identifies the builder. The first one starts the build, and any other
            gets ALREADY_EXISTS.
        labels: Added by the call that starts the build.
        position: Position of the first of lines, from 0. Lines that the log already has are skipped.
        lines: A log holds 256 KiB, and each line counts 32 bytes more than its text.
        result: It finishes the build.
        """
        return self._link.call(
            "skerry.v1.BuildService/UpdateBuild",
            {
                "buildId": build_id or None,
                "builder": builder or None,
                "labels": labels or None,
                "position": position or None,
                "lines": lines or None,
                "result": result,
            },
            m.UpdateBuildResponse,
        )

    def get_build(
        self,
        *,
        build_id: str = "",
        position: int | None = None,
    ) -> m.GetBuildResponse:
        """GetBuild returns a build, and its log from a position.

        position: Position of the first line to return, from 0. Unset: no lines.
        """
        return self._link.call(
            "skerry.v1.BuildService/GetBuild",
            {
                "buildId": build_id or None,
                "position": position,
            },
            m.GetBuildResponse,
        )

    def list_builds(
        self,
        *,
        labels: Mapping[str, str] | None = None,
        limit: int = 0,
        page_token: str = "",
    ) -> m.ListBuildsResponse:
        """ListBuilds lists builds, newest first.

        labels: Only builds that have all these labels.
        limit: 1..100; 0: 100.
        """
        return self._link.call(
            "skerry.v1.BuildService/ListBuilds",
            {
                "labels": labels or None,
                "limit": limit or None,
                "pageToken": page_token or None,
            },
            m.ListBuildsResponse,
        )

    def delete_build(
        self,
        *,
        build_id: str = "",
    ) -> m.DeleteBuildResponse:
        """DeleteBuild removes a build's record and log. Its image stays."""
        return self._link.call(
            "skerry.v1.BuildService/DeleteBuild",
            {
                "buildId": build_id or None,
            },
            m.DeleteBuildResponse,
        )


class ContentService:
    """ContentService reads whole images and instances. It runs nothing in an instance."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def download_image(
        self,
        *,
        image: str = "",
    ) -> Iterator[m.DownloadImageResponse]:
        """DownloadImage streams an image as a tar archive that UploadImage and docker load accept.
        Its layers are uncompressed, and it has no names.

        image: A name, reference or ID.
        """
        return self._link.stream(
            "skerry.v1.ContentService/DownloadImage",
            {
                "image": image or None,
            },
            m.DownloadImageResponse,
        )

    def download_instance_root(
        self,
        *,
        instance_id: str = "",
    ) -> Iterator[m.DownloadInstanceRootResponse]:
        """DownloadInstanceRoot streams an instance's root file system as a tar archive, without its
        mounts. The instance needs an image, and may be paused or stopped."""
        return self._link.stream(
            "skerry.v1.ContentService/DownloadInstanceRoot",
            {
                "instanceId": instance_id or None,
            },
            m.DownloadInstanceRootResponse,
        )

    def list_instance_changes(
        self,
        *,
        instance_id: str = "",
    ) -> Iterator[m.ListInstanceChangesResponse]:
        """ListInstanceChanges streams the paths in which an instance's root differs from its image."""
        return self._link.stream(
            "skerry.v1.ContentService/ListInstanceChanges",
            {
                "instanceId": instance_id or None,
            },
            m.ListInstanceChangesResponse,
        )

    def list_instance_processes(
        self,
        *,
        instance_id: str = "",
    ) -> m.ListInstanceProcessesResponse:
        """ListInstanceProcesses lists the processes of a running or paused instance."""
        return self._link.call(
            "skerry.v1.ContentService/ListInstanceProcesses",
            {
                "instanceId": instance_id or None,
            },
            m.ListInstanceProcessesResponse,
        )


class DefaultsService:
    """DefaultsService manages the options that apply when an agent's call omits them."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def get_agent_defaults(
        self,
        *,
        agent: str = "",
    ) -> m.GetAgentDefaultsResponse:
        """GetAgentDefaults returns an agent's defaults.

        agent: The caller if empty. An agent may name a descendant, and an admin any agent.
        """
        return self._link.call(
            "skerry.v1.DefaultsService/GetAgentDefaults",
            {
                "agent": agent or None,
            },
            m.GetAgentDefaultsResponse,
        )

    def set_agent_defaults(
        self,
        *,
        agent: str = "",
        defaults: m.AgentDefaults | None = None,
        unset: Sequence[str] = (),
    ) -> m.SetAgentDefaultsResponse:
        """SetAgentDefaults changes the given defaults and keeps the others.

        agent: As in GetAgentDefaultsRequest.
        defaults: Fields that are set replace the stored ones.
        unset: Defaults to remove first, by field name, or "all".
        """
        return self._link.call(
            "skerry.v1.DefaultsService/SetAgentDefaults",
            {
                "agent": agent or None,
                "defaults": defaults,
                "unset": unset or None,
            },
            m.SetAgentDefaultsResponse,
        )


class EnvironmentService:
    """EnvironmentService manages Python and R environments on runners. A change creates a
    revision from the head, and the head moves only after that revision is built and
    verified. Each step is an execution with its own log."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def list_environments(
        self,
        *,
        runner: str = "",
    ) -> m.ListEnvironmentsResponse:
        """ListEnvironments lists the environments on one runner.

        runner: Runner name; empty: the one that the agent uses.
        """
        return self._link.call(
            "skerry.v1.EnvironmentService/ListEnvironments",
            {
                "runner": runner or None,
            },
            m.ListEnvironmentsResponse,
        )

    def create_environment(
        self,
        *,
        runner: str = "",
        name: str = "",
        language: str = "",
        manager: str = "",
        base: str = "",
        python: str = "",
        lock: bytes = b"",
        shared: bool = False,
        channels: Sequence[str] = (),
        index_url: str = "",
        idempotency_key: str = "",
        wait_ms: int | None = None,
        packages: Sequence[str] = (),
        file: str = "",
        file_contents: Mapping[str, str] | None = None,
        skip_import: bool = False,
    ) -> m.CreateEnvironmentResponse:
        """CreateEnvironment creates an environment.

        runner: Runner name; empty: the one that the agent uses, else one is chosen.
        name: 1..80 characters A-Z a-z 0-9 space . _ -, starting with a letter or digit;
            unique among the agent's on the runner without regard to case.
        language: "python" or "r"; may be left out with a base, a lock or a file.
        manager: "pip", "uv", "conda" or "cran"; empty: the first that the runner has.
        base: Name or ID of an environment to start from, such as "python-base" or "r-base".
        python: Version of Python wanted, such as "3.11"; empty: the manager's choice.
        lock: A lock file of ExportEnvironment to build; at most 8 MiB.
        shared: Makes it a base, which all agents of the runner may use; for admins.
        idempotency_key: As in RunOptions.
        wait_ms: How long the answer may be held back, 0..30000. Unset: 10000.
        packages: Packages of the first revision, as in InstallPackagesRequest.
        file: A dependency file, as in InstallPackagesRequest. It provides the defaults of
            name, language and manager.
        file_contents: As in InstallPackagesRequest.
        skip_import: Skips the check that the packages can be imported.
        """
        return self._link.start(
            "skerry.v1.EnvironmentService/CreateEnvironment",
            {
                "runner": runner or None,
                "name": name or None,
                "language": language or None,
                "manager": manager or None,
                "base": base or None,
                "python": python or None,
                "lock": lock or None,
                "shared": shared or None,
                "channels": channels or None,
                "indexUrl": index_url or None,
                "idempotencyKey": idempotency_key or None,
                "waitMs": wait_ms,
                "packages": packages or None,
                "file": file or None,
                "fileContents": file_contents or None,
                "skipImport": skip_import or None,
            },
            m.CreateEnvironmentResponse,
        )

    def install_packages(
        self,
        *,
        environment_id: str = "",
        packages: Sequence[str] = (),
        manager: str = "",
        channels: Sequence[str] = (),
        index_url: str = "",
        skip_import: bool = False,
        only_binary: bool = False,
        idempotency_key: str = "",
        wait_ms: int | None = None,
        file: str = "",
        file_contents: Mapping[str, str] | None = None,
    ) -> m.InstallPackagesResponse:
        """InstallPackages creates a revision with additional packages.

        environment_id: Name or ID.
        packages: At most 128, as the manager takes them: PEP 508 for pip, MatchSpec for conda,
            NAME or NAME==VERSION for R. ".", "-e ." and "./path" name a project, wheel or
            sdist in the workspace. May be empty with a file.
        manager: Empty: the environment's own.
        channels: For conda, at most 16, of those that the runner allows.
        index_url: For pip, of those that the runner allows.
        skip_import: Leaves out the import of what was installed, from the check.
        only_binary: Refuses packages that would have to be built from source, or of conda that run a
            script when they are linked.
        file: Path of a dependency file: environment.yml, requirements.txt, pyproject.toml,
            pylock.toml, a conda package list, renv.lock or a Skerry lock. It is read from
            the workspace unless file_contents is set.
        file_contents: The text of file and of the files that it includes, by path; at most 8 MiB.
        """
        return self._link.start(
            "skerry.v1.EnvironmentService/InstallPackages",
            {
                "environmentId": environment_id or None,
                "packages": packages or None,
                "manager": manager or None,
                "channels": channels or None,
                "indexUrl": index_url or None,
                "skipImport": skip_import or None,
                "onlyBinary": only_binary or None,
                "idempotencyKey": idempotency_key or None,
                "waitMs": wait_ms,
                "file": file or None,
                "fileContents": file_contents or None,
            },
            m.InstallPackagesResponse,
        )

    def uninstall_packages(
        self,
        *,
        environment_id: str = "",
        packages: Sequence[str] = (),
        manager: str = "",
        idempotency_key: str = "",
        wait_ms: int | None = None,
    ) -> m.UninstallPackagesResponse:
        """UninstallPackages creates a revision without the named packages.

        environment_id: Name or ID.
        packages: 1..128 names.
        """
        return self._link.start(
            "skerry.v1.EnvironmentService/UninstallPackages",
            {
                "environmentId": environment_id or None,
                "packages": packages or None,
                "manager": manager or None,
                "idempotencyKey": idempotency_key or None,
                "waitMs": wait_ms,
            },
            m.UninstallPackagesResponse,
        )

    def rebuild_environment(
        self,
        *,
        environment_id: str = "",
        lock: bytes = b"",
        channels: Sequence[str] = (),
        index_url: str = "",
        idempotency_key: str = "",
        wait_ms: int | None = None,
    ) -> m.RebuildEnvironmentResponse:
        """RebuildEnvironment builds a revision from a lock file alone.

        environment_id: Name or ID.
        """
        return self._link.start(
            "skerry.v1.EnvironmentService/RebuildEnvironment",
            {
                "environmentId": environment_id or None,
                "lock": lock or None,
                "channels": channels or None,
                "indexUrl": index_url or None,
                "idempotencyKey": idempotency_key or None,
                "waitMs": wait_ms,
            },
            m.RebuildEnvironmentResponse,
        )

    def get_revision(
        self,
        *,
        revision_id: str = "",
        wait_ms: int | None = None,
    ) -> m.GetRevisionResponse:
        """GetRevision reads one revision, waiting up to wait_ms for it to finish.

        wait_ms: 0..30000; unset: answer at once.
        """
        return self._link.call(
            "skerry.v1.EnvironmentService/GetRevision",
            {
                "revisionId": revision_id or None,
                "waitMs": wait_ms,
            },
            m.GetRevisionResponse,
        )

    def list_revisions(
        self,
        *,
        environment_id: str = "",
    ) -> m.ListRevisionsResponse:
        """ListRevisions returns an environment's history, newest first, without packages.

        environment_id: Name or ID.
        """
        return self._link.call(
            "skerry.v1.EnvironmentService/ListRevisions",
            {
                "environmentId": environment_id or None,
            },
            m.ListRevisionsResponse,
        )

    def diff_revisions(
        self,
        *,
        before: str = "",
        after: str = "",
    ) -> m.DiffRevisionsResponse:
        """DiffRevisions compares the packages of two revisions.

        before: Both of environments that the caller may use, on one runner.
        """
        return self._link.call(
            "skerry.v1.EnvironmentService/DiffRevisions",
            {
                "before": before or None,
                "after": after or None,
            },
            m.DiffRevisionsResponse,
        )

    def rollback_environment(
        self,
        *,
        environment_id: str = "",
        revision_id: str = "",
    ) -> m.RollbackEnvironmentResponse:
        """RollbackEnvironment makes an older revision the head again.

        environment_id: Name or ID.
        """
        return self._link.call(
            "skerry.v1.EnvironmentService/RollbackEnvironment",
            {
                "environmentId": environment_id or None,
                "revisionId": revision_id or None,
            },
            m.RollbackEnvironmentResponse,
        )

    def export_environment(
        self,
        *,
        environment_id: str = "",
        revision_id: str = "",
        format: str = "",
    ) -> m.ExportEnvironmentResponse:
        """ExportEnvironment returns a file that lists a revision's packages.

        environment_id: Name or ID.
        revision_id: Empty: the head.
        format: "lock" (also when empty), "requirements" (pip freeze), "environment"
            (environment.yml), "explicit" (conda) or "renv". A format that cannot list every
            package is refused.
        """
        return self._link.call(
            "skerry.v1.EnvironmentService/ExportEnvironment",
            {
                "environmentId": environment_id or None,
                "revisionId": revision_id or None,
                "format": format or None,
            },
            m.ExportEnvironmentResponse,
        )

    def pin_revision(
        self,
        *,
        revision_id: str = "",
        pinned: bool = False,
    ) -> m.PinRevisionResponse:
        """PinRevision protects a revision from expiry, or removes that protection."""
        return self._link.call(
            "skerry.v1.EnvironmentService/PinRevision",
            {
                "revisionId": revision_id or None,
                "pinned": pinned or None,
            },
            m.PinRevisionResponse,
        )

    def cancel_change(
        self,
        *,
        revision_id: str = "",
        wait_ms: int | None = None,
    ) -> m.CancelChangeResponse:
        """CancelChange cancels a change. It has no effect on a finished change.

        wait_ms: As GetRevision's, unset: 10000.
        """
        return self._link.call(
            "skerry.v1.EnvironmentService/CancelChange",
            {
                "revisionId": revision_id or None,
                "waitMs": wait_ms,
            },
            m.CancelChangeResponse,
        )

    def ship_environment(
        self,
        *,
        environment_id: str = "",
        runner: str = "",
        revision_id: str = "",
        name: str = "",
        idempotency_key: str = "",
        wait_ms: int | None = None,
    ) -> m.ShipEnvironmentResponse:
        """ShipEnvironment copies a revision to another runner: as a new environment the
        first time, and as its next revision afterwards. Only missing data is sent.

        environment_id: Name or ID.
        runner: Runner to carry it to.
        revision_id: Empty: the head.
        name: Name that a new environment there gets; empty: the same.
        """
        return self._link.start(
            "skerry.v1.EnvironmentService/ShipEnvironment",
            {
                "environmentId": environment_id or None,
                "runner": runner or None,
                "revisionId": revision_id or None,
                "name": name or None,
                "idempotencyKey": idempotency_key or None,
                "waitMs": wait_ms,
            },
            m.ShipEnvironmentResponse,
        )

    def delete_environment(
        self,
        *,
        environment_id: str = "",
    ) -> m.DeleteEnvironmentResponse:
        """DeleteEnvironment deletes an environment. Executions that use it continue.

        environment_id: Name or ID.
        """
        return self._link.call(
            "skerry.v1.EnvironmentService/DeleteEnvironment",
            {
                "environmentId": environment_id or None,
            },
            m.DeleteEnvironmentResponse,
        )


class ExecutionService:
    """ExecutionService runs commands in an agent's workspace. An execution is a
    durable record that does not depend on the request that started it."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def run_shell(
        self,
        *,
        command: str = "",
        script_path: str = "",
        arguments: Sequence[str] = (),
        options: m.RunOptions | None = None,
    ) -> m.RunShellResponse:
        """RunShell runs `bash --noprofile --norc -euo pipefail -c COMMAND`.

        command: Exactly one of command (at most 20000 characters) and script_path.
        script_path: A script in the workspace or below /skills. Bash runs it unless its #! line names another interpreter.
        arguments: Positional arguments of the script or command, at most 32 of 512 bytes each.
        """
        return self._link.start(
            "skerry.v1.ExecutionService/RunShell",
            {
                "command": command or None,
                "scriptPath": script_path or None,
                "arguments": arguments or None,
                "options": options,
            },
            m.RunShellResponse,
            within="options",
        )

    def run_command(
        self,
        *,
        program: str = "",
        args: Sequence[str] = (),
        options: m.RunOptions | None = None,
    ) -> m.RunCommandResponse:
        """RunCommand runs a program without a shell.

        args: At most 256, each at most 16 KiB, together at most 64 KiB. In an instance: 16384, 128 KiB and 2 MiB.
        """
        return self._link.start(
            "skerry.v1.ExecutionService/RunCommand",
            {
                "program": program or None,
                "args": args or None,
                "options": options,
            },
            m.RunCommandResponse,
            within="options",
        )

    def get_execution(
        self,
        *,
        execution_id: str = "",
        wait_ms: int | None = None,
    ) -> m.GetExecutionResponse:
        """GetExecution reads one execution, waiting up to wait_ms for it to finish.

        wait_ms: 0..30000; unset: answer at once.
        """
        return self._link.call(
            "skerry.v1.ExecutionService/GetExecution",
            {
                "executionId": execution_id or None,
                "waitMs": wait_ms,
            },
            m.GetExecutionResponse,
        )

    def list_executions(
        self,
        *,
        state: str = "",
        runner: str = "",
        limit: int = 0,
        page_token: str = "",
        everybody: bool = False,
        allow_partial: bool = False,
        instance: str = "",
        pid: int = 0,
    ) -> m.ListExecutionsResponse:
        """ListExecutions lists the agent's executions, newest first.

        state: Only executions in this state; empty: all.
        runner: Runner name; empty: all runners of the agent.
        limit: 1..200; 0: 50.
        everybody: For admins: those of all agents, without command, output and files. Without
            state, only the queued and running ones.
        allow_partial: Leave out runners that are down or do not respond within 3 s, instead of
            failing with RUNNER_UNREACHABLE. Implied by everybody; ignored with runner.
        instance: Only the queued and running commands of this instance.
        pid: With instance: only the latest command with this pid. It may have ended.
        """
        return self._link.call(
            "skerry.v1.ExecutionService/ListExecutions",
            {
                "state": state or None,
                "runner": runner or None,
                "limit": limit or None,
                "pageToken": page_token or None,
                "everybody": everybody or None,
                "allowPartial": allow_partial or None,
                "instance": instance or None,
                "pid": pid or None,
            },
            m.ListExecutionsResponse,
        )

    def read_execution_logs(
        self,
        *,
        execution_id: str = "",
        cursor: int = 0,
        stream: str = "",
        max_bytes: int = 0,
        tail_bytes: int | None = None,
    ) -> m.ReadExecutionLogsResponse:
        """ReadExecutionLogs returns one page of raw output.

        cursor: Byte cursor: offset in the output of both streams in arrival order.
        stream: "stdout", "stderr" or empty for both.
        max_bytes: 1..1048576; 0: 65536.
        tail_bytes: When set, start this many bytes before the end; cursor is ignored.
        """
        return self._link.call(
            "skerry.v1.ExecutionService/ReadExecutionLogs",
            {
                "executionId": execution_id or None,
                "cursor": cursor or None,
                "stream": stream or None,
                "maxBytes": max_bytes or None,
                "tailBytes": tail_bytes,
            },
            m.ReadExecutionLogsResponse,
        )

    def follow_execution_logs(
        self,
        *,
        execution_id: str = "",
        cursor: int = 0,
        stream: str = "",
    ) -> Iterator[m.FollowExecutionLogsResponse]:
        """FollowExecutionLogs streams output from a cursor until the execution has
        ended and every byte was sent. The last message has end set."""
        return self._link.stream(
            "skerry.v1.ExecutionService/FollowExecutionLogs",
            {
                "executionId": execution_id or None,
                "cursor": cursor or None,
                "stream": stream or None,
            },
            m.FollowExecutionLogsResponse,
        )

    def cancel_execution(
        self,
        *,
        execution_id: str = "",
        reason: str = "",
        wait_ms: int | None = None,
        kill: bool = False,
    ) -> m.CancelExecutionResponse:
        """CancelExecution stops the whole process tree. It returns when the execution has
        finished or wait_ms has passed.

        wait_ms: 0..30000. Unset: 10000.
        kill: Send SIGKILL without the grace time that follows SIGTERM.
        """
        return self._link.call(
            "skerry.v1.ExecutionService/CancelExecution",
            {
                "executionId": execution_id or None,
                "reason": reason or None,
                "waitMs": wait_ms,
                "kill": kill or None,
            },
            m.CancelExecutionResponse,
        )

    def write_input(
        self,
        *,
        execution_id: str = "",
        offset: int = 0,
        data: bytes = b"",
        close: bool = False,
        writer: str = "",
    ) -> m.WriteInputResponse:
        """WriteInput writes to the standard input of an interactive execution. It is safe
        to repeat with the same offset and writer.

        offset: Where data begins: how many bytes of input the execution has had so far, of
            all writers. Bytes before that are not written twice.
        data: At most 262144 bytes.
        close: Nothing follows data: end of file for a pipe, hang-up for a terminal.
        writer: Who writes: at most 64 characters of A-Z a-z 0-9 . _ : -. The same offset
            again from the same writer is a repetition, from another one a conflict.
        """
        return self._link.call(
            "skerry.v1.ExecutionService/WriteInput",
            {
                "executionId": execution_id or None,
                "offset": offset or None,
                "data": data or None,
                "close": close or None,
                "writer": writer or None,
            },
            m.WriteInputResponse,
        )

    def resize_terminal(
        self,
        *,
        execution_id: str = "",
        rows: int = 0,
        cols: int = 0,
    ) -> m.ResizeTerminalResponse:
        """ResizeTerminal sets the size of an execution's terminal.

        rows: 1..1000.
        cols: 1..1000.
        """
        return self._link.call(
            "skerry.v1.ExecutionService/ResizeTerminal",
            {
                "executionId": execution_id or None,
                "rows": rows or None,
                "cols": cols or None,
            },
            m.ResizeTerminalResponse,
        )


class FileService:
    """FileService reads committed snapshots and writes through the workspace's
    lease. Paths are workspace-relative; ".." components, absolute paths, NUL and
    paths over 4096 bytes are refused."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def list_files(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        path: str = "",
        glob: str = "",
        recursive: bool = False,
        limit: int = 0,
        page_token: str = "",
        snapshot: str = "",
        live: bool | None = None,
        skip_ignored: bool | None = None,
        include_sensitive: bool = False,
    ) -> m.ListFilesResponse:
        """ListFiles lists the entries of a directory.

        glob: Match on the path relative to `path`; `**` crosses directories. A pattern
            with a slash looks into directories without `recursive` too.
        limit: 1..500; 0: 500.
        snapshot: Snapshot digest; empty: the head.
        live: Read the files as they are now, not the last commit. Unset uses the agent's default.
        skip_ignored: Leave out files that .gitignore rules exclude.
        include_sensitive: List sensitive paths, such as .git/config and .env, too. The token must be able
            to run any command.
        """
        return self._link.call(
            "skerry.v1.FileService/ListFiles",
            {
                "workspace": workspace,
                "path": path or None,
                "glob": glob or None,
                "recursive": recursive or None,
                "limit": limit or None,
                "pageToken": page_token or None,
                "snapshot": snapshot or None,
                "live": live,
                "skipIgnored": skip_ignored,
                "includeSensitive": include_sensitive or None,
            },
            m.ListFilesResponse,
        )

    def read_file(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        path: str = "",
        offset: int = 0,
        limit: int = 0,
        snapshot: str = "",
        live: bool | None = None,
        encoding: str = "",
        media: bool = False,
        max_bytes: int = 0,
    ) -> m.ReadFileResponse:
        """ReadFile returns at most 2000 lines or 40 KiB of text. For a binary file it
        returns only the media type, size and SHA-256.

        offset: First line, 1-based; 0: 1.
        limit: Lines, 1..2000; 0: 2000.
        live: Read the files as they are now, not the last commit. Unset uses the agent's default.
        encoding: Encoding of the file, such as "gb18030". Empty: detect it.
        media: Return an image or audio file in media, and downscale a large image.
            path may then be the media://sha256-... handle of a file in the snapshot.
        max_bytes: Size limit of the page, up to 1 MiB; 0: 40 KiB. A longer line is cut.
        """
        return self._link.call(
            "skerry.v1.FileService/ReadFile",
            {
                "workspace": workspace,
                "path": path or None,
                "offset": offset or None,
                "limit": limit or None,
                "snapshot": snapshot or None,
                "live": live,
                "encoding": encoding or None,
                "media": media or None,
                "maxBytes": max_bytes or None,
            },
            m.ReadFileResponse,
        )

    def write_file(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        path: str = "",
        text: str | None = None,
        data: bytes | None = None,
        if_exists: str = "",
        mode: int = 0,
        concurrent: bool | None = None,
        encoding: str = "",
    ) -> m.WriteFileResponse:
        """WriteFile writes at most 8 MiB atomically, creates parents and commits.

        if_exists: "error" (default), "overwrite" or "append".
        mode: Permission bits of a new file; 0: 0644.
        concurrent: Do not wait for running executions. Unset uses the agent's default.
        encoding: Encoding in which to store text. Empty: that of the file when appending, otherwise
            UTF-8. Appended text also takes the file's line endings. data is never converted.
        """
        return self._link.call(
            "skerry.v1.FileService/WriteFile",
            {
                "workspace": workspace,
                "path": path or None,
                "text": text,
                "data": data,
                "ifExists": if_exists or None,
                "mode": mode or None,
                "concurrent": concurrent,
                "encoding": encoding or None,
            },
            m.WriteFileResponse,
        )

    def download_file(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        path: str = "",
        snapshot: str = "",
        offset: int = 0,
        archive: bool = False,
        live: bool | None = None,
        include_sensitive: bool = False,
        manifest: bool = False,
        skip_ignored: bool = False,
        entries: Sequence[bytes] = (),
        before_upload: bool = False,
    ) -> Iterator[m.DownloadFileResponse]:
        """DownloadFile streams raw bytes: one header, then data.

        archive: If path is a directory, send it as a tar archive: "." first, then its
            contents, parents before children. A file is sent as usual.
        live: Read the files as they are now, not the last commit. Unset uses the agent's default.
        include_sensitive: Read sensitive paths, such as .git/config and .env, too. The token must be able
            to run any command.
        manifest: Describe everything below the directory at path, instead of sending data. It needs
            a committed snapshot.
        skip_ignored: With manifest: leave out the contents of directories that .gitignore rules exclude.
        entries: With archive: send only these entries, relative to path, in this order. A directory
            is sent without its contents.
        before_upload: An upload follows, so create the workspace if the runner that selects it has none.
        """
        return self._link.stream(
            "skerry.v1.FileService/DownloadFile",
            {
                "workspace": workspace,
                "path": path or None,
                "snapshot": snapshot or None,
                "offset": offset or None,
                "archive": archive or None,
                "live": live,
                "includeSensitive": include_sensitive or None,
                "manifest": manifest or None,
                "skipIgnored": skip_ignored or None,
                "entries": entries or None,
                "beforeUpload": before_upload or None,
            },
            m.DownloadFileResponse,
        )

    def delete_file(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        path: str = "",
        recursive: bool = False,
        concurrent: bool | None = None,
    ) -> m.DeleteFileResponse:
        """DeleteFile deletes a file, symlink or directory and commits. It also works in a
        workspace that needs repair, so an agent can free a full disk; the repair then
        commits.

        recursive: Needed for a directory.
        concurrent: Do not wait for running executions. Unset uses the agent's default.
        """
        return self._link.call(
            "skerry.v1.FileService/DeleteFile",
            {
                "workspace": workspace,
                "path": path or None,
                "recursive": recursive or None,
                "concurrent": concurrent,
            },
            m.DeleteFileResponse,
        )

    def file_history(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        path: str = "",
        limit: int = 0,
        page_token: str = "",
    ) -> m.FileHistoryResponse:
        """FileHistory lists the commits that changed one path, newest first.

        limit: 1..1000; 0: 50.
        """
        return self._link.call(
            "skerry.v1.FileService/FileHistory",
            {
                "workspace": workspace,
                "path": path or None,
                "limit": limit or None,
                "pageToken": page_token or None,
            },
            m.FileHistoryResponse,
        )

    def edit_file(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        path: str = "",
        old_string: str = "",
        new_string: str = "",
        replace_all: bool = False,
        concurrent: bool | None = None,
        encoding: str = "",
    ) -> m.EditFileResponse:
        """EditFile replaces an exact text in a file of at most 8 MiB and commits.

        old_string: Text to replace. It must occur once, unless replace_all is set. LF matches any line ending.
        concurrent: Do not wait for running executions. Unset uses the agent's default.
        encoding: Encoding of the file, such as "gb18030". Empty: detect it.
        """
        return self._link.call(
            "skerry.v1.FileService/EditFile",
            {
                "workspace": workspace,
                "path": path or None,
                "oldString": old_string or None,
                "newString": new_string or None,
                "replaceAll": replace_all or None,
                "concurrent": concurrent,
                "encoding": encoding or None,
            },
            m.EditFileResponse,
        )

    def grep_files(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        pattern: str = "",
        regex: bool = False,
        path: str = "",
        glob: str = "",
        case_sensitive: bool = False,
        limit: int = 0,
        page_token: str = "",
        snapshot: str = "",
        live: bool | None = None,
        skip_ignored: bool | None = None,
        encoding: str = "",
    ) -> m.GrepFilesResponse:
        """GrepFiles finds lines of text files; binary files and symlinks are skipped.

        pattern: 1..1000 bytes, searched for literally within a line.
        regex: The pattern is a regular expression of RE2's syntax.
        path: Directory or file to search; empty: the workspace.
        glob: Match on the path relative to `path`, as of ListFiles.
        case_sensitive: Without it upper and lower case are the same.
        limit: 1..1000; 0: 100.
        snapshot: Snapshot digest; empty: the head.
        live: Read the files as they are now, not the last commit. Unset uses the agent's default.
        skip_ignored: Leave out files that .gitignore rules exclude.
        encoding: Encoding of the files that are not UTF-8. Empty: detect it.
        """
        return self._link.call(
            "skerry.v1.FileService/GrepFiles",
            {
                "workspace": workspace,
                "pattern": pattern or None,
                "regex": regex or None,
                "path": path or None,
                "glob": glob or None,
                "caseSensitive": case_sensitive or None,
                "limit": limit or None,
                "pageToken": page_token or None,
                "snapshot": snapshot or None,
                "live": live,
                "skipIgnored": skip_ignored,
                "encoding": encoding or None,
            },
            m.GrepFilesResponse,
        )

    def glob_files(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        pattern: str = "",
        path: str = "",
        limit: int = 0,
        snapshot: str = "",
        live: bool | None = None,
        skip_ignored: bool | None = None,
    ) -> m.GlobFilesResponse:
        """GlobFiles finds files by name, newest first.

        pattern: As the glob of ListFiles.
        path: Directory to look in; empty: the workspace.
        limit: 1..1000; 0: 200.
        snapshot: Snapshot digest; empty: the head.
        live: Read the files as they are now, not the last commit. Unset uses the agent's default.
        skip_ignored: Leave out files that .gitignore rules exclude.
        """
        return self._link.call(
            "skerry.v1.FileService/GlobFiles",
            {
                "workspace": workspace,
                "pattern": pattern or None,
                "path": path or None,
                "limit": limit or None,
                "snapshot": snapshot or None,
                "live": live,
                "skipIgnored": skip_ignored,
            },
            m.GlobFilesResponse,
        )

    def get_file_provenance(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        path: str = "",
        limit: int = 0,
        page_token: str = "",
    ) -> m.GetFileProvenanceResponse:
        """GetFileProvenance reports what produced a file, as far back as history is
        retained.

        limit: 1..100; 0: 20.
        """
        return self._link.call(
            "skerry.v1.FileService/GetFileProvenance",
            {
                "workspace": workspace,
                "path": path or None,
                "limit": limit or None,
                "pageToken": page_token or None,
            },
            m.GetFileProvenanceResponse,
        )


class ForkService:
    """ForkService creates agents from snapshots."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def fork_agent(
        self,
        *,
        name: str = "",
        workspace: m.WorkspaceSelector | None = None,
        snapshot: str = "",
        runner: str = "",
        policy: m.ToolPolicy | None = None,
    ) -> m.ForkAgentResponse:
        """ForkAgent creates a child of the caller whose workspace starts from a snapshot.
        The child has the caller's permissions, network policies and defaults, and copies
        of its environments. If the copy is still in flight, the call returns the
        workspace in state "restoring", and the copy continues.

        name: Name of the new agent.
        workspace: The workspace to copy. Default: the caller's.
        snapshot: Snapshot digest. Default: the head.
        runner: Runner of the new workspace. Default: that of the source.
        policy: Further restricts the child's token.
        """
        return self._link.call(
            "skerry.v1.ForkService/ForkAgent",
            {
                "name": name or None,
                "workspace": workspace,
                "snapshot": snapshot or None,
                "runner": runner or None,
                "policy": policy,
            },
            m.ForkAgentResponse,
        )


class HostPortService:
    """HostPortService lets an instance connect to ports of its client's host. The client claims the ports,
    and keeps a tunnel to the instance's runner. A tunnel has one stream for each direction, so HTTP/1.1 is enough."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def claim_host_ports(
        self,
        *,
        instance_id: str = "",
        client_id: str = "",
        host_ports: Sequence[int] = (),
        loopback: bool = False,
    ) -> m.ClaimHostPortsResponse:
        """ClaimHostPorts replaces the ports of an instance that lead to a client. Repeat it after a tunnel has broken.

        client_id: Random text of at most 64 bytes that identifies the client.
        host_ports: At most 64. Empty: close the client's ports, and those that no client has claimed.
        loopback: Also listen on the instance's 127.0.0.1, where the port is free.
        """
        return self._link.call(
            "skerry.v1.HostPortService/ClaimHostPorts",
            {
                "instanceId": instance_id or None,
                "clientId": client_id or None,
                "hostPorts": host_ports or None,
                "loopback": loopback or None,
            },
            m.ClaimHostPortsResponse,
        )

    def read_host_tunnel(
        self,
        *,
        runner: str = "",
        client_id: str = "",
    ) -> Iterator[m.ReadHostTunnelResponse]:
        """ReadHostTunnel opens a client's tunnel to a runner, in place of any earlier one."""
        return self._link.stream(
            "skerry.v1.HostPortService/ReadHostTunnel",
            {
                "runner": runner or None,
                "clientId": client_id or None,
            },
            m.ReadHostTunnelResponse,
        )


class ImageService:
    """ImageService manages the images of instances and commands. An agent sees its own images
    and those that came from a registry."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def pull_image(
        self,
        *,
        reference: str = "",
        runner: str = "",
        pool: str = "",
        if_missing: bool = False,
        platform: str = "",
    ) -> m.PullImageResponse:
        """PullImage fetches an image from an allowed registry. A known tag is resolved again.

        runner: Empty: one is chosen.
        pool: Instead of runner: pull on a storage runner, from which this pool's pilots copy the image.
        if_missing: Do not resolve a tag that a runner has. It is copied from that runner if necessary.
        platform: The variant to pull, as in InstanceSpec. It does not replace the tag's other variants.
        """
        return self._link.call(
            "skerry.v1.ImageService/PullImage",
            {
                "reference": reference or None,
                "runner": runner or None,
                "pool": pool or None,
                "ifMissing": if_missing or None,
                "platform": platform or None,
            },
            m.PullImageResponse,
        )

    def list_images(
        self,
        *,
        image: str = "",
        runner: str = "",
        everybody: bool = False,
        limit: int = 0,
        name_prefix: str = "",
        id_prefix: str = "",
        platform: str = "",
    ) -> m.ListImagesResponse:
        """ListImages lists the images on all runners, newest first.

        image: Only the image with this name, reference or ID.
        runner: Only images on this runner.
        everybody: Those of all agents. For admins.
        limit: 1..1000; 0: 200.
        name_prefix: Only images with a name that starts with this text, as the name was written.
        id_prefix: Only images whose ID starts with this text. Use "sha256:0" to "sha256:f" to read a truncated list in parts.
        platform: Only images for this platform, as in InstanceSpec.
        """
        return self._link.call(
            "skerry.v1.ImageService/ListImages",
            {
                "image": image or None,
                "runner": runner or None,
                "everybody": everybody or None,
                "limit": limit or None,
                "namePrefix": name_prefix or None,
                "idPrefix": id_prefix or None,
                "platform": platform or None,
            },
            m.ListImagesResponse,
        )

    def tag_image(
        self,
        *,
        image: str = "",
        name: str = "",
        config: m.ImageConfig | None = None,
        cache: bool = False,
    ) -> m.TagImageResponse:
        """TagImage gives an image a name and optionally a new configuration, which changes its ID.

        image: A name, reference or ID.
        name: Empty with config: the new image has no name.
        cache: The name only caches a result, such as a build step's, so the image can be evicted.
        """
        return self._link.call(
            "skerry.v1.ImageService/TagImage",
            {
                "image": image or None,
                "name": name or None,
                "config": config,
                "cache": cache or None,
            },
            m.TagImageResponse,
        )

    def delete_image(
        self,
        *,
        image: str = "",
        agent: str = "",
        shared: bool = False,
        unnamed: bool = False,
        release: bool = False,
        reclaim: bool = False,
    ) -> m.DeleteImageResponse:
        """DeleteImage removes one of the agent's images or names. Instances that use it continue.

        image: A name removes that name, and the image with its last one. An ID removes all its names.
        agent: The owner, who is notified. Empty: the caller. Only an admin can name another agent.
        shared: The image came from a registry, and all agents share it. For admins.
        unnamed: Instead of image: all unused images without a name, such as those of forks and cached build steps.
        release: Only give up this image from a registry: unless another agent has used it, a runner removes its unpacked layers, and with
            reclaim the rest. Without image: drop the agent's idle build steps. A runner before API level 7 ignores this field.
        reclaim: Collect the garbage of deleted images before the call returns, as unnamed always does. Otherwise
            that follows in the background. With this field, image may be empty.
        """
        return self._link.call(
            "skerry.v1.ImageService/DeleteImage",
            {
                "image": image or None,
                "agent": agent or None,
                "shared": shared or None,
                "unnamed": unnamed or None,
                "release": release or None,
                "reclaim": reclaim or None,
            },
            m.DeleteImageResponse,
        )


class InboxService:
    """InboxService notifies an agent, once each, of finished executions that it has not
    seen, fired timers and finished transfers."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def read_inbox(
        self,
        *,
        after: int = 0,
        wait_ms: int = 0,
        limit: int = 0,
    ) -> m.ReadInboxResponse:
        """ReadInbox acknowledges the entries up to a cursor and returns later ones. It
        waits up to wait_ms for the first.

        after: next_cursor of an earlier answer; 0: from the oldest that is not acknowledged.
        wait_ms: 0..30000.
        limit: 1..200; 0: 50.
        """
        return self._link.call(
            "skerry.v1.InboxService/ReadInbox",
            {
                "after": after or None,
                "waitMs": wait_ms or None,
                "limit": limit or None,
            },
            m.ReadInboxResponse,
        )

    def watch_inbox(
        self,
        *,
        after: int = 0,
    ) -> Iterator[m.WatchInboxResponse]:
        """WatchInbox streams the entries after a cursor without acknowledging them. The
        first message is sent immediately and may be empty."""
        return self._link.stream(
            "skerry.v1.InboxService/WatchInbox",
            {
                "after": after or None,
            },
            m.WatchInboxResponse,
        )


class InstanceFileService:
    """InstanceFileService reads and writes a running instance's files. Paths resolve inside
    the instance. A relative one starts at its working directory, and "~" is the user's home."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def list_instance_files(
        self,
        *,
        instance_id: str = "",
        path: str = "",
        user: str = "",
        limit: int = 0,
        after: str = "",
        only_path: bool = False,
        as_root: bool = False,
        depth: int = 0,
    ) -> m.ListInstanceFilesResponse:
        """ListInstanceFiles describes a path, and the entries of a directory.

        user: User who reads. Empty: root, or the only user of an instance without an image.
        limit: Entries to return, 1..10000; 0: 1000.
        after: Only entries whose name sorts after this one.
        only_path: Describe the path itself, without following a link or listing entries.
        as_root: Access the files as root. user still gives "~".
        depth: Levels to list; 0: 1. Deeper entries follow their directory, and have relative paths as names.
        """
        return self._link.call(
            "skerry.v1.InstanceFileService/ListInstanceFiles",
            {
                "instanceId": instance_id or None,
                "path": path or None,
                "user": user or None,
                "limit": limit or None,
                "after": after or None,
                "onlyPath": only_path or None,
                "asRoot": as_root or None,
                "depth": depth or None,
            },
            m.ListInstanceFilesResponse,
        )

    def download_instance_file(
        self,
        *,
        instance_id: str = "",
        path: str = "",
        user: str = "",
        archive: bool = False,
        offset: int = 0,
        length: int = 0,
        as_root: bool = False,
        copy: m.CopyQuery | None = None,
    ) -> Iterator[m.DownloadInstanceFileResponse]:
        """DownloadInstanceFile streams a file, or a directory as a tar archive.

        user: See ListInstanceFilesRequest.
        archive: Send a directory's content as a tar archive with relative names.
        offset: Part of a file to send. A length of 0 means the rest.
        as_root: See ListInstanceFilesRequest.
        copy: Read a copy that the instance mounts, in any state. Of the other fields, only instance_id applies.
        """
        return self._link.stream(
            "skerry.v1.InstanceFileService/DownloadInstanceFile",
            {
                "instanceId": instance_id or None,
                "path": path or None,
                "user": user or None,
                "archive": archive or None,
                "offset": offset or None,
                "length": length or None,
                "asRoot": as_root or None,
                "copy": copy,
            },
            m.DownloadInstanceFileResponse,
        )

    def write_instance_file(
        self,
        *,
        instance_id: str = "",
        path: str = "",
        user: str = "",
        archive: bool = False,
        mode: int = 0,
        data: bytes = b"",
        as_root: bool = False,
        attributes: Mapping[str, str] | None = None,
        copy: str = "",
    ) -> m.WriteInstanceFileResponse:
        """WriteInstanceFile is UploadInstanceFile for content that fits in one message.

        user: User who writes and owns what is created. Empty: the instance's default user.
        archive: The data is a tar archive to unpack into the directory at path. Root keeps its owners.
        mode: Permission bits of a file. 0: those that it has, or 0644.
        data: At most 8 MiB.
        as_root: Access the files as root. user still gives "~", and owns what is written or created.
        attributes: Extended attributes of a file, as in InstanceFile.
        copy: The data has changes to this volume, as in CopyQuery. Of the other fields, only instance_id applies.
        """
        return self._link.call(
            "skerry.v1.InstanceFileService/WriteInstanceFile",
            {
                "instanceId": instance_id or None,
                "path": path or None,
                "user": user or None,
                "archive": archive or None,
                "mode": mode or None,
                "data": data or None,
                "asRoot": as_root or None,
                "attributes": attributes or None,
                "copy": copy or None,
            },
            m.WriteInstanceFileResponse,
        )

    def change_instance_file(
        self,
        *,
        instance_id: str = "",
        path: str = "",
        user: str = "",
        as_root: bool = False,
        action: str = "",
        destination: str = "",
    ) -> m.ChangeInstanceFileResponse:
        """ChangeInstanceFile makes a directory, or moves or removes a path.

        user: See WriteInstanceFileRequest.
        action: "mkdir" and "move" create missing parents. "remove" takes a whole directory, and accepts a missing path.
        destination: Where to move the path.
        """
        return self._link.call(
            "skerry.v1.InstanceFileService/ChangeInstanceFile",
            {
                "instanceId": instance_id or None,
                "path": path or None,
                "user": user or None,
                "asRoot": as_root or None,
                "action": action or None,
                "destination": destination or None,
            },
            m.ChangeInstanceFileResponse,
        )

    def watch_instance_files(
        self,
        *,
        instance_id: str = "",
        path: str = "",
        user: str = "",
        as_root: bool = False,
        recursive: bool = False,
        describe: bool = False,
        watch_id: str = "",
        wait_ms: int = 0,
        end: bool = False,
    ) -> m.WatchInstanceFilesResponse:
        """WatchInstanceFiles starts, reads or ends a watch on a directory. The watch is a process
        in the instance, which keeps events until they are read.

        path: The directory of a new watch. Set either path or watch_id.
        user: See ListInstanceFilesRequest.
        recursive: A new watch includes subdirectories.
        describe: A new watch describes the file of each event.
        watch_id: The watch to read or end. It ends by itself if it is not read for an hour.
        wait_ms: How long to wait for a first event, 0..30000.
        """
        return self._link.call(
            "skerry.v1.InstanceFileService/WatchInstanceFiles",
            {
                "instanceId": instance_id or None,
                "path": path or None,
                "user": user or None,
                "asRoot": as_root or None,
                "recursive": recursive or None,
                "describe": describe or None,
                "watchId": watch_id or None,
                "waitMs": wait_ms or None,
                "end": end or None,
            },
            m.WatchInstanceFilesResponse,
        )


class InstanceHistoryService:
    """InstanceHistoryService keeps a record of each instance, which outlives the instance and its runner."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def list_instance_history(
        self,
        *,
        labels: Mapping[str, str] | None = None,
        only_faults: bool = False,
        since: datetime.datetime | None = None,
        runner: str = "",
        everybody: bool = False,
        limit: int = 0,
        page_token: str = "",
        instance_id: str = "",
        only_emulated: bool = False,
        only_suspected: bool = False,
    ) -> m.ListInstanceHistoryResponse:
        """ListInstanceHistory lists the agent's records, newest first.

        labels: Only records that have all of these labels.
        only_faults: Only instances that a fault of the cluster has hit.
        since: Only instances that were created at or after this time.
        runner: Only this runner or pool.
        everybody: Those of all agents. For admins.
        limit: 1..1000; 0: 100.
        instance_id: Only this instance.
        only_emulated: Only instances that were emulated.
        only_suspected: Only instances that have a suspicion and no fault. With only_faults, the list has both kinds.
        """
        return self._link.call(
            "skerry.v1.InstanceHistoryService/ListInstanceHistory",
            {
                "labels": labels or None,
                "onlyFaults": only_faults or None,
                "since": since,
                "runner": runner or None,
                "everybody": everybody or None,
                "limit": limit or None,
                "pageToken": page_token or None,
                "instanceId": instance_id or None,
                "onlyEmulated": only_emulated or None,
                "onlySuspected": only_suspected or None,
            },
            m.ListInstanceHistoryResponse,
        )

    def report_instance_fault(
        self,
        *,
        instance_id: str = "",
        idempotency_key: str = "",
        image: str = "",
        labels: Mapping[str, str] | None = None,
        cause: str = "",
        detail: str = "",
    ) -> m.ReportInstanceFaultResponse:
        """ReportInstanceFault records a fault of the cluster that only a client has seen.

        instance_id: One of the agent's instances, which may be gone. Empty for a start that got none.
        idempotency_key: Without instance_id: the start's key, which is required, its image and its labels.
        cause: One of the cluster's causes. Or "image_wait" or "disk_wait", if a client gave up on a command with that suspicion.
        detail: It is cut to 1000 bytes.
        """
        return self._link.start(
            "skerry.v1.InstanceHistoryService/ReportInstanceFault",
            {
                "instanceId": instance_id or None,
                "idempotencyKey": idempotency_key or None,
                "image": image or None,
                "labels": labels or None,
                "cause": cause or None,
                "detail": detail or None,
            },
            m.ReportInstanceFaultResponse,
        )


class InstancePlacementService:
    """InstancePlacementService gets runners for instances without starting any. While a pool has no pilot,
    its calls request one, and fail with the retryable WAITING_FOR_PILOT, whose message has the reason."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def await_pilot(
        self,
        *,
        runner: str = "",
        wait_ms: int | None = None,
    ) -> m.AwaitPilotResponse:
        """AwaitPilot returns when a runner that could take an instance is up, even if it is full.

        runner: Runner or pool, as in StartInstanceRequest.
        wait_ms: 0..30000. Unset: 30000.
        """
        return self._link.call(
            "skerry.v1.InstancePlacementService/AwaitPilot",
            {
                "runner": runner or None,
                "waitMs": wait_ms,
            },
            m.AwaitPilotResponse,
        )

    def restore_instance(
        self,
        *,
        instance_id: str = "",
    ) -> m.RestoreInstanceResponse:
        """RestoreInstance moves a stopped instance from a storage runner to a pilot, as ResumeInstance does first.
        It does nothing for any other instance."""
        return self._link.call(
            "skerry.v1.InstancePlacementService/RestoreInstance",
            {
                "instanceId": instance_id or None,
            },
            m.RestoreInstanceResponse,
        )

    def list_waiting_starts(
        self,
        *,
        everybody: bool = False,
    ) -> m.ListWaitingStartsResponse:
        """ListWaitingStarts lists the caller's starts that no runner has accepted yet, and what they wait for.
        They have no instance, so ListInstances does not show them.

        everybody: Those of all agents. For admins.
        """
        return self._link.call(
            "skerry.v1.InstancePlacementService/ListWaitingStarts",
            {
                "everybody": everybody or None,
            },
            m.ListWaitingStartsResponse,
        )


class InstanceSearchService:
    """InstanceSearchService searches a running instance's files on its runner. Paths resolve as in
    InstanceFileService."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def grep_instance_files(
        self,
        *,
        instance_id: str = "",
        user: str = "",
        path: str = "",
        pattern: str = "",
        regex: bool = False,
        case_sensitive: bool = False,
        glob: str = "",
        encoding: str = "",
        limit: int = 0,
        page_token: str = "",
    ) -> m.GrepInstanceFilesResponse:
        """GrepInstanceFiles finds the lines that match a pattern. It follows no link below the path,
        and skips binary files, .git and what the user cannot read.

        user: User who reads. Empty: root, or the only user of an instance without an image.
        path: Directory or file to search, other than "/". Empty: the working directory.
        pattern: 1..1000 bytes, searched for literally within a line.
        regex: The pattern is a regular expression of RE2's syntax.
        glob: Search only the files that match, relative to path. An absolute one replaces path.
        encoding: Encoding of the files that are not UTF-8. Empty: detect it.
        limit: 1..1000; 0: 100.
        """
        return self._link.call(
            "skerry.v1.InstanceSearchService/GrepInstanceFiles",
            {
                "instanceId": instance_id or None,
                "user": user or None,
                "path": path or None,
                "pattern": pattern or None,
                "regex": regex or None,
                "caseSensitive": case_sensitive or None,
                "glob": glob or None,
                "encoding": encoding or None,
                "limit": limit or None,
                "pageToken": page_token or None,
            },
            m.GrepInstanceFilesResponse,
        )


class InstanceService:
    """InstanceService manages instances: long-lived sandboxes with their own writable root
    file system, processes and loopback interface. RunOptions.instance runs a command in one."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def start_instance(
        self,
        *,
        spec: m.InstanceSpec | None = None,
        runner: str = "",
        runner_selector: Sequence[str] = (),
        idempotency_key: str = "",
        first_use: bool = False,
        wait_ms: int | None = None,
        npu: int = 0,
        wait_healthy: bool = False,
        hold_main: bool = False,
        hold_mounts: bool = False,
        files_only: bool = False,
        renews_timeout: bool = False,
    ) -> m.StartInstanceResponse:
        """StartInstance creates an instance and waits up to wait_ms for it to run.

        runner: Runner or pool. Empty: one is chosen.
        runner_selector: Conditions on the labels of the chosen runner, as for a command.
        idempotency_key: The same key from the same agent gives the same instance, until that is deleted.
        first_use: The key was made for this call, so no runner can know it. Never set it in a repetition.
        wait_ms: 0..30000. Unset: 30000.
        npu: Choose a runner that has at least this many devices. The instance holds none.
        wait_healthy: Also wait, within wait_ms, while its health is "starting".
        hold_main: Run without the main process and the health check until ResumeInstance, so that files can be copied first.
        hold_mounts: Stay "starting" until ResumeInstance, so that copies can be filled before they are mounted.
        files_only: As in ResumeInstanceRequest. Such a run holds no chips.
        renews_timeout: The client renews spec.timeout_s for as long as it needs the instance. A pilot with less time may therefore take it.
        """
        return self._link.start(
            "skerry.v1.InstanceService/StartInstance",
            {
                "spec": spec,
                "runner": runner or None,
                "runnerSelector": runner_selector or None,
                "idempotencyKey": idempotency_key or None,
                "firstUse": first_use or None,
                "waitMs": wait_ms,
                "npu": npu or None,
                "waitHealthy": wait_healthy or None,
                "holdMain": hold_main or None,
                "holdMounts": hold_mounts or None,
                "filesOnly": files_only or None,
                "renewsTimeout": renews_timeout or None,
            },
            m.StartInstanceResponse,
        )

    def list_instances(
        self,
        *,
        labels: Mapping[str, str] | None = None,
        state: str = "",
        runner: str = "",
        limit: int = 0,
        page_token: str = "",
        everybody: bool = False,
        idempotency_key: str = "",
        agent: str = "",
        group: str = "",
        usage: bool = False,
    ) -> m.ListInstancesResponse:
        """ListInstances lists the agent's instances on all runners, newest first.

        labels: Only instances that have all of these labels.
        state: Only instances in this state.
        runner: Only instances on this runner.
        limit: 1..1000; 0: 100.
        everybody: Those of all agents, without their variables. For admins.
        idempotency_key: Only the instance that was started with this key.
        agent: With everybody: only those of this agent.
        group: Only the members of this group.
        usage: Also measure what they use, which takes a moment. Older runners leave that out.
        """
        return self._link.call(
            "skerry.v1.InstanceService/ListInstances",
            {
                "labels": labels or None,
                "state": state or None,
                "runner": runner or None,
                "limit": limit or None,
                "pageToken": page_token or None,
                "everybody": everybody or None,
                "idempotencyKey": idempotency_key or None,
                "agent": agent or None,
                "group": group or None,
                "usage": usage or None,
            },
            m.ListInstancesResponse,
        )

    def get_instance(
        self,
        *,
        instance_id: str = "",
        wait_ms: int | None = None,
        usage: bool = False,
        wait_healthy: bool = False,
        wait_stopped: bool = False,
    ) -> m.GetInstanceResponse:
        """GetInstance reads one instance, waiting up to wait_ms while it is starting.

        wait_ms: 0..30000. Unset: do not wait.
        usage: Also measure what it uses, which takes a moment.
        wait_healthy: Also wait, within wait_ms, while it runs and its health is "starting".
        wait_stopped: Wait, within wait_ms, until it has stopped.
        """
        return self._link.call(
            "skerry.v1.InstanceService/GetInstance",
            {
                "instanceId": instance_id or None,
                "waitMs": wait_ms,
                "usage": usage or None,
                "waitHealthy": wait_healthy or None,
                "waitStopped": wait_stopped or None,
            },
            m.GetInstanceResponse,
        )

    def update_instance(
        self,
        *,
        instance_id: str = "",
        timeout_s: int = 0,
        network_filter: m.NetworkFilter | None = None,
        clear_network_filter: bool = False,
        only_extend: bool = False,
        copies_saved: bool = False,
        network: m.InstanceNetwork | None = None,
        limits: m.InstanceLimits | None = None,
    ) -> m.UpdateInstanceResponse:
        """UpdateInstance renews the timeout, or changes the limits, the network or its filter.

        timeout_s: Stop this many seconds from now. 0 leaves the timeout as it is.
        network_filter: Replaces the filter. Open connections that it does not allow are closed.
        clear_network_filter: Removes the filter, so that the whole policy applies.
        only_extend: Apply timeout_s only if that is later than the current end.
        copies_saved: The client has saved the changes in a stopped instance's copies, so a drain may move it without them.
        network: Replaces the network policy, the group and the aliases, also while it runs. The instance loses
            the access that those gave, including its open connections. It needs an image.
        limits: Changes limits of the spec, for later starts too. A running or paused instance needs cgroups for that.
        """
        return self._link.call(
            "skerry.v1.InstanceService/UpdateInstance",
            {
                "instanceId": instance_id or None,
                "timeoutS": timeout_s or None,
                "networkFilter": network_filter,
                "clearNetworkFilter": clear_network_filter or None,
                "onlyExtend": only_extend or None,
                "copiesSaved": copies_saved or None,
                "network": network,
                "limits": limits,
            },
            m.UpdateInstanceResponse,
        )

    def pause_instance(
        self,
        *,
        instance_id: str = "",
        hold: bool = False,
    ) -> m.PauseInstanceResponse:
        """PauseInstance suspends all processes. They keep their memory, and the timeout still runs.

        hold: Also renew it for the runner's max_timeout.
        """
        return self._link.call(
            "skerry.v1.InstanceService/PauseInstance",
            {
                "instanceId": instance_id or None,
                "hold": hold or None,
            },
            m.PauseInstanceResponse,
        )

    def resume_instance(
        self,
        *,
        instance_id: str = "",
        timeout_s: int = 0,
        hold_main: bool = False,
        idempotency_key: str = "",
        files_only: bool = False,
        latest_environment: bool = False,
    ) -> m.ResumeInstanceResponse:
        """ResumeInstance continues a paused instance, or starts a stopped one with its files.
        It also starts a main process that was held back.

        timeout_s: Stop this many seconds from now. 0: a paused instance keeps its timeout, and a stopped
            one gets that of its spec.
        hold_main: For a stopped instance, as in StartInstanceRequest.
        idempotency_key: A repetition of the latest key only returns the record, so that a main process does not run twice.
        files_only: Start a stopped instance only for file calls, which a drain allows. It runs no process until it is stopped
            and resumed again. An instance in another state does not change.
        latest_environment: Mount the current revision of its environment. An instance that runs with another one
            must be stopped first, and returns INSTANCE_OUTDATED.
        """
        return self._link.start(
            "skerry.v1.InstanceService/ResumeInstance",
            {
                "instanceId": instance_id or None,
                "timeoutS": timeout_s or None,
                "holdMain": hold_main or None,
                "idempotencyKey": idempotency_key or None,
                "filesOnly": files_only or None,
                "latestEnvironment": latest_environment or None,
            },
            m.ResumeInstanceResponse,
        )

    def stop_instance(
        self,
        *,
        instance_id: str = "",
        reason: str = "",
        signal: str = "",
        timeout_s: int | None = None,
        only_signal: bool = False,
    ) -> m.StopInstanceResponse:
        """StopInstance ends all processes and keeps the files.

        reason: Becomes the instance's detail. At most 1000 bytes. With a reason, a main process counts as cut
            off, and its exit code is never 0.
        signal: Replace the main process's stop_signal and stop_timeout_s.
        only_signal: Only send the signal to the main process, and return. The instance stops if that ends.
        """
        return self._link.call(
            "skerry.v1.InstanceService/StopInstance",
            {
                "instanceId": instance_id or None,
                "reason": reason or None,
                "signal": signal or None,
                "timeoutS": timeout_s,
                "onlySignal": only_signal or None,
            },
            m.StopInstanceResponse,
        )

    def delete_instance(
        self,
        *,
        instance_id: str = "",
    ) -> m.DeleteInstanceResponse:
        """DeleteInstance stops an instance and removes its files."""
        return self._link.call(
            "skerry.v1.InstanceService/DeleteInstance",
            {
                "instanceId": instance_id or None,
            },
            m.DeleteInstanceResponse,
        )

    def snapshot_instance(
        self,
        *,
        instance_id: str = "",
        name: str = "",
        config: m.ImageConfig | None = None,
    ) -> m.SnapshotInstanceResponse:
        """SnapshotInstance stores the instance's files as a new image. A running instance is
        paused meanwhile.

        name: Name of the new image, NAME or NAME:TAG. It replaces the agent's image of that name.
            An image without a name can be evicted once nothing uses it.
        config: Replaces the image's configuration. Unset: that of the instance's image.
        """
        return self._link.call(
            "skerry.v1.InstanceService/SnapshotInstance",
            {
                "instanceId": instance_id or None,
                "name": name or None,
                "config": config,
            },
            m.SnapshotInstanceResponse,
        )

    def fork_instance(
        self,
        *,
        instance_id: str = "",
        count: int = 0,
        runner: str = "",
        labels: Mapping[str, str] | None = None,
        timeout_s: int = 0,
        idempotency_key: str = "",
        first_use: bool = False,
        wait_ms: int | None = None,
    ) -> m.ForkInstanceResponse:
        """ForkInstance starts new instances from a snapshot. They get the files, not the processes.

        count: 1..256; 0: 1.
        runner: Runner of the forks. Empty: the instance's, as far as it has capacity.
        labels: Added to the instance's labels.
        timeout_s: 0: that of the instance's spec.
        idempotency_key: The same key from the same agent gives the same forks.
        first_use: See StartInstanceRequest.
        """
        return self._link.start(
            "skerry.v1.InstanceService/ForkInstance",
            {
                "instanceId": instance_id or None,
                "count": count or None,
                "runner": runner or None,
                "labels": labels or None,
                "timeoutS": timeout_s or None,
                "idempotencyKey": idempotency_key or None,
                "firstUse": first_use or None,
                "waitMs": wait_ms,
            },
            m.ForkInstanceResponse,
        )


class NPUService:
    """NPUService reports a runner's accelerators and runs operator-approved workloads on
    them. A job is an execution of the operator's command, and shares that execution's
    log."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def list_devices(
        self,
        *,
        runner: str = "",
    ) -> m.ListDevicesResponse:
        """ListDevices lists devices and whether they are free. Admins also see who holds
        each.

        runner: Runner name; empty: the one that the agent uses.
        """
        return self._link.call(
            "skerry.v1.NPUService/ListDevices",
            {
                "runner": runner or None,
            },
            m.ListDevicesResponse,
        )

    def drain_device(
        self,
        *,
        runner: str = "",
        device_id: str = "",
        drained: bool = False,
    ) -> m.DrainDeviceResponse:
        """DrainDevice stops or resumes allocating a device. A current lease continues.

        drained: False: offer it again, and lift its quarantine.
        """
        return self._link.call(
            "skerry.v1.NPUService/DrainDevice",
            {
                "runner": runner or None,
                "deviceId": device_id or None,
                "drained": drained or None,
            },
            m.DrainDeviceResponse,
        )

    def get_device_usage(
        self,
        *,
        runner: str = "",
        from_: datetime.datetime | None = None,
        to: datetime.datetime | None = None,
    ) -> m.GetDeviceUsageResponse:
        """GetDeviceUsage returns the caller's total device usage. Admins see all agents.

        runner: Runner name; empty: the sum of all that are up.
        from_: Unset: 30 days before to.
        to: Unset: now.
        """
        return self._link.call(
            "skerry.v1.NPUService/GetDeviceUsage",
            {
                "runner": runner or None,
                "from": from_,
                "to": to,
            },
            m.GetDeviceUsageResponse,
        )

    def list_workloads(
        self,
        *,
        runner: str = "",
    ) -> m.ListWorkloadsResponse:
        """ListWorkloads lists the workloads that can be submitted as jobs.

        runner: Runner name; empty: the one that the agent uses.
        """
        return self._link.call(
            "skerry.v1.NPUService/ListWorkloads",
            {
                "runner": runner or None,
            },
            m.ListWorkloadsResponse,
        )

    def submit_job(
        self,
        *,
        runner: str = "",
        workload_id: str = "",
        environment_id: str = "",
        config_path: str = "",
        devices: int = 0,
        priority: int = 0,
        idempotency_key: str = "",
        wait_ms: int | None = None,
        concurrent: bool | None = None,
        checkpoint_every: str = "",
        cpus: float = 0.0,
        memory: str = "",
        shm: str = "",
        volumes: Sequence[str] = (),
        persistent_home: bool | None = None,
        nodes: int = 0,
        grace: str = "",
    ) -> m.SubmitJobResponse:
        """SubmitJob validates a job and queues it.

        runner: Runner name; empty: the one that the agent uses, else one is chosen.
        environment_id: Name or ID. Its current revision is used. Ids of revisions are refused.
        config_path: Workspace-relative.
        devices: 0: the workload's default.
        priority: -10..10 among the agent's own jobs.
        idempotency_key: As in RunOptions.
        nodes: 0: the fewest that the workload allows. `devices` is per node.
        grace: As in RunOptions. It replaces the workload's grace.
        """
        return self._link.start(
            "skerry.v1.NPUService/SubmitJob",
            {
                "runner": runner or None,
                "workloadId": workload_id or None,
                "environmentId": environment_id or None,
                "configPath": config_path or None,
                "devices": devices or None,
                "priority": priority or None,
                "idempotencyKey": idempotency_key or None,
                "waitMs": wait_ms,
                "concurrent": concurrent,
                "checkpointEvery": checkpoint_every or None,
                "cpus": cpus or None,
                "memory": memory or None,
                "shm": shm or None,
                "volumes": volumes or None,
                "persistentHome": persistent_home,
                "nodes": nodes or None,
                "grace": grace or None,
            },
            m.SubmitJobResponse,
        )

    def get_job(
        self,
        *,
        job_id: str = "",
        wait_ms: int | None = None,
    ) -> m.GetJobResponse:
        """GetJob reads one job, waiting up to wait_ms for it to finish.

        wait_ms: 0..30000; unset: answer at once.
        """
        return self._link.call(
            "skerry.v1.NPUService/GetJob",
            {
                "jobId": job_id or None,
                "waitMs": wait_ms,
            },
            m.GetJobResponse,
        )

    def list_jobs(
        self,
        *,
        runner: str = "",
        limit: int = 0,
        page_token: str = "",
    ) -> m.ListJobsResponse:
        """ListJobs lists the agent's jobs, newest first.

        runner: Runner name; empty: all runners of the agent.
        limit: 1..200; 0: 50.
        """
        return self._link.call(
            "skerry.v1.NPUService/ListJobs",
            {
                "runner": runner or None,
                "limit": limit or None,
                "pageToken": page_token or None,
            },
            m.ListJobsResponse,
        )

    def cancel_job(
        self,
        *,
        job_id: str = "",
        reason: str = "",
        wait_ms: int | None = None,
    ) -> m.CancelJobResponse:
        """CancelJob is CancelExecution for a job.

        wait_ms: 0..30000. Unset: 10000.
        """
        return self._link.call(
            "skerry.v1.NPUService/CancelJob",
            {
                "jobId": job_id or None,
                "reason": reason or None,
                "waitMs": wait_ms,
            },
            m.CancelJobResponse,
        )

    def get_job_result(
        self,
        *,
        job_id: str = "",
    ) -> m.GetJobResultResponse:
        """GetJobResult lists the output files of a finished job, as declared by its
        workload."""
        return self._link.call(
            "skerry.v1.NPUService/GetJobResult",
            {
                "jobId": job_id or None,
            },
            m.GetJobResultResponse,
        )


class NamedVolumeService:
    """NamedVolumeService manages an agent's named volumes: directories on a runner that its
    instances share, and that last until they are deleted. InstanceMount creates one."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def list_named_volumes(
        self,
        *,
        name: str = "",
    ) -> m.ListNamedVolumesResponse:
        """ListNamedVolumes lists the agent's named volumes on all runners, by name.

        name: Only the volume with this name.
        """
        return self._link.call(
            "skerry.v1.NamedVolumeService/ListNamedVolumes",
            {
                "name": name or None,
            },
            m.ListNamedVolumesResponse,
        )

    def delete_named_volume(
        self,
        *,
        name: str = "",
    ) -> m.DeleteNamedVolumeResponse:
        """DeleteNamedVolume removes a volume's files. It is refused while an instance, in any state, mounts it."""
        return self._link.call(
            "skerry.v1.NamedVolumeService/DeleteNamedVolume",
            {
                "name": name or None,
            },
            m.DeleteNamedVolumeResponse,
        )


class OutputService:
    """OutputService stores long tool results so that an agent can read them again. A
    runner keeps each agent's latest 200, up to 32 MiB in total, for as long as it
    keeps logs."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def save_output(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        text: str = "",
    ) -> m.SaveOutputResponse:
        """SaveOutput stores a result and returns its reference.

        workspace: Its runner keeps the output.
        text: 1 byte to 4 MiB.
        """
        return self._link.call(
            "skerry.v1.OutputService/SaveOutput",
            {
                "workspace": workspace,
                "text": text or None,
            },
            m.SaveOutputResponse,
        )

    def read_output(
        self,
        *,
        ref: str = "",
        offset: int = 0,
        limit: int = 0,
        char_offset: int | None = None,
        char_limit: int = 0,
        query: str = "",
        context_chars: int | None = None,
        max_matches: int = 0,
        case_sensitive: bool = False,
    ) -> m.ReadOutputResponse:
        """ReadOutput returns up to 40 KiB, selected by line, by character or by search
        text. By default it starts at the first line.

        ref: From SaveOutput, or an execution's output_ref.
        offset: First line, 1-based, and how many: 1..2000; 0: 2000.
        char_offset: First character, 0-based, and how many: 1..40960; 0: 40960.
        query: Text to look for, at most 1000 bytes.
        context_chars: Characters shown on each side of a match: 0..2000; unset: 200.
        max_matches: 1..100; 0: 20.
        case_sensitive: Without it upper and lower case are the same.
        """
        return self._link.call(
            "skerry.v1.OutputService/ReadOutput",
            {
                "ref": ref or None,
                "offset": offset or None,
                "limit": limit or None,
                "charOffset": char_offset,
                "charLimit": char_limit or None,
                "query": query or None,
                "contextChars": context_chars,
                "maxMatches": max_matches or None,
                "caseSensitive": case_sensitive or None,
            },
            m.ReadOutputResponse,
        )


class ProgressService:
    """ProgressService reports what a project's agents are working on."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def get_progress(
        self,
    ) -> m.GetProgressResponse:
        """GetProgress returns the plans and evolve runs of the caller's project."""
        return self._link.call(
            "skerry.v1.ProgressService/GetProgress",
            {},
            m.GetProgressResponse,
        )


class RecipeService:
    """RecipeService reads, shares and reruns the recipes of artifact versions. A recipe
    has the command that wrote a version, with its input files, environment and image.
    Only the agent that declared the version and its ancestors see it, unless it is shared."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def get_recipe(
        self,
        *,
        artifact: m.ArtifactSelector | None = None,
    ) -> m.GetRecipeResponse:
        """GetRecipe returns a version's recipe."""
        return self._link.call(
            "skerry.v1.RecipeService/GetRecipe",
            {
                "artifact": artifact,
            },
            m.GetRecipeResponse,
        )

    def share_recipe(
        self,
        *,
        artifact: m.ArtifactSelector | None = None,
        shared: bool = False,
        with_chain: bool = False,
    ) -> m.ShareRecipeResponse:
        """ShareRecipe lets all agents of the project read and rerun a recipe, or ends that.

        shared: False makes it private again.
        with_chain: With shared: also share its chain, which has the earlier commands and versions of files.
        """
        return self._link.call(
            "skerry.v1.RecipeService/ShareRecipe",
            {
                "artifact": artifact,
                "shared": shared or None,
                "withChain": with_chain or None,
            },
            m.ShareRecipeResponse,
        )

    def release_recipe(
        self,
        *,
        artifact: m.ArtifactSelector | None = None,
    ) -> m.ReleaseRecipeResponse:
        """ReleaseRecipe deletes a recipe and keeps the version. Admins may also call it."""
        return self._link.call(
            "skerry.v1.RecipeService/ReleaseRecipe",
            {
                "artifact": artifact,
            },
            m.ReleaseRecipeResponse,
        )

    def rerun_artifact(
        self,
        *,
        artifact: m.ArtifactSelector | None = None,
        runner: str = "",
        env: Mapping[str, str] | None = None,
        network: str = "",
        wait_ms: int = 0,
        writable_volumes: bool = False,
        return_when_started: bool = False,
        from_sources: bool = False,
        skip: Sequence[int] = (),
    ) -> m.RerunArtifactResponse:
        """RerunArtifact runs a recipe in a new fork of its input, and compares the result
        with the version. It needs a token that may run any command.

        runner: Default: the runner of the original if it is available, else another.
        env: Values for the variables that the recipe has only by name. They also replace recorded values.
        network: Network policy to use instead of the original's.
        wait_ms: How long to wait for the outcome, 0..30000.
        writable_volumes: Let the command write to writable volumes, where it may replace the original's files.
        return_when_started: Wait only until the command is submitted or refused, to learn the rerun's id early.
        from_sources: Run every step of the recipe's chain, starting from its sources.
        skip: With from_sources: the numbers of steps to leave out. Their original files are reused.
        """
        return self._link.call(
            "skerry.v1.RecipeService/RerunArtifact",
            {
                "artifact": artifact,
                "runner": runner or None,
                "env": env or None,
                "network": network or None,
                "waitMs": wait_ms or None,
                "writableVolumes": writable_volumes or None,
                "returnWhenStarted": return_when_started or None,
                "fromSources": from_sources or None,
                "skip": skip or None,
            },
            m.RerunArtifactResponse,
        )

    def get_rerun(
        self,
        *,
        rerun_id: str = "",
        wait_ms: int = 0,
    ) -> m.GetRerunResponse:
        """GetRerun reads a rerun, waiting up to wait_ms for its outcome.

        wait_ms: 0..30000.
        """
        return self._link.call(
            "skerry.v1.RecipeService/GetRerun",
            {
                "rerunId": rerun_id or None,
                "waitMs": wait_ms or None,
            },
            m.GetRerunResponse,
        )

    def delete_rerun(
        self,
        *,
        rerun_id: str = "",
    ) -> m.DeleteRerunResponse:
        """DeleteRerun stops a rerun and deletes its fork. Otherwise the fork is deleted a
        day after its command has ended."""
        return self._link.call(
            "skerry.v1.RecipeService/DeleteRerun",
            {
                "rerunId": rerun_id or None,
            },
            m.DeleteRerunResponse,
        )


class RunnerService:
    """RunnerService lists runners and controls what is scheduled on them."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def list_runners(
        self,
        *,
        runner: str = "",
    ) -> m.ListRunnersResponse:
        """ListRunners lists the runners that the token may use.

        runner: Only this runner. An admin also gets its events.
        """
        return self._link.call(
            "skerry.v1.RunnerService/ListRunners",
            {
                "runner": runner or None,
            },
            m.ListRunnersResponse,
        )

    def explain_placement(
        self,
        *,
        agent: str = "",
        selector: Sequence[str] = (),
        tier: str = "",
        npu: int = 0,
        policy: str = "",
        cpus: float = 0.0,
        memory: str = "",
        volumes: Sequence[str] = (),
    ) -> m.ExplainPlacementResponse:
        """ExplainPlacement reports which runner a new workspace would get, and why others
        were rejected.

        agent: For this agent; empty: the caller. Others are for admins.
        selector: Conditions as in RunOptions.runner_selector.
        tier: Least sandbox tier.
        npu: Free NPUs needed.
        policy: "spread" or "pack"; empty: the cluster's.
        cpus: As in RunOptions.
        """
        return self._link.call(
            "skerry.v1.RunnerService/ExplainPlacement",
            {
                "agent": agent or None,
                "selector": selector or None,
                "tier": tier or None,
                "npu": npu or None,
                "policy": policy or None,
                "cpus": cpus or None,
                "memory": memory or None,
                "volumes": volumes or None,
            },
            m.ExplainPlacementResponse,
        )

    def cordon_runner(
        self,
        *,
        runner: str = "",
        reason: str = "",
    ) -> m.CordonRunnerResponse:
        """CordonRunner stops placing new workspaces on a runner.

        reason: For people, at most 256 bytes.
        """
        return self._link.call(
            "skerry.v1.RunnerService/CordonRunner",
            {
                "runner": runner or None,
                "reason": reason or None,
            },
            m.CordonRunnerResponse,
        )

    def uncordon_runner(
        self,
        *,
        runner: str = "",
    ) -> m.UncordonRunnerResponse:
        """UncordonRunner returns a cordoned or drained runner to service."""
        return self._link.call(
            "skerry.v1.RunnerService/UncordonRunner",
            {
                "runner": runner or None,
            },
            m.UncordonRunnerResponse,
        )

    def drain_runner(
        self,
        *,
        runner: str = "",
        reason: str = "",
        deadline_s: int | None = None,
        leave_running: bool = False,
        wait_ms: int = 0,
        migrate: bool = False,
        migrate_to: Sequence[str] = (),
    ) -> m.DrainRunnerResponse:
        """DrainRunner stops new workspaces and executions on a runner. At the deadline,
        remaining executions are cancelled or left running. The call returns within
        wait_ms; ListRunners shows further progress. Repeating it changes the deadline.

        reason: For people, at most 256 bytes.
        deadline_s: How long to wait for what runs, 0..604800 s. Unset: 3600.
        leave_running: At the deadline leave what runs alone, instead of cancelling it.
        wait_ms: 0..30000; 0: answer at once.
        migrate: Move workspaces, environments, artifacts, instances and named images to other runners. Agents keep working.
        migrate_to: With migrate: the runners that may receive them, at most 64. Empty: any.
        """
        return self._link.call(
            "skerry.v1.RunnerService/DrainRunner",
            {
                "runner": runner or None,
                "reason": reason or None,
                "deadlineS": deadline_s,
                "leaveRunning": leave_running or None,
                "waitMs": wait_ms or None,
                "migrate": migrate or None,
                "migrateTo": migrate_to or None,
            },
            m.DrainRunnerResponse,
        )

    def remove_runner(
        self,
        *,
        runner: str = "",
        force: bool = False,
    ) -> m.RemoveRunnerResponse:
        """RemoveRunner removes a runner that is down or drained, and revokes its tokens. It
        fails if the runner has the only copy of a workspace's latest state, an artifact, an
        instance or a named image.

        force: Also while it is up, or has the only copy of something.
        """
        return self._link.call(
            "skerry.v1.RunnerService/RemoveRunner",
            {
                "runner": runner or None,
                "force": force or None,
            },
            m.RemoveRunnerResponse,
        )


class SkillService:
    """SkillService manages a project's skills: immutable packages of instructions and
    resources. Commands see the published ones, read-only, at /skills/NAME."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def draft_skill(
        self,
        *,
        path: str = "",
        project: str = "",
        publish: bool = False,
    ) -> m.DraftSkillResponse:
        """DraftSkill stores a package as the inactive draft of its name, replacing an
        earlier draft. Child agents cannot call it.

        path: A committed tar archive in the caller's workspace, with regular files below NAME/.
        project: For admins: another project than their own.
        publish: For admins: publish the package instead, and leave any draft unchanged.
        """
        return self._link.call(
            "skerry.v1.SkillService/DraftSkill",
            {
                "path": path or None,
                "project": project or None,
                "publish": publish or None,
            },
            m.DraftSkillResponse,
        )

    def publish_skill(
        self,
        *,
        name: str = "",
        project: str = "",
        digest: str = "",
    ) -> m.PublishSkillResponse:
        """PublishSkill makes a draft the skill's next revision.

        digest: If set, the draft's digest must start with it. This detects a change after a review.
        """
        return self._link.call(
            "skerry.v1.SkillService/PublishSkill",
            {
                "name": name or None,
                "project": project or None,
                "digest": digest or None,
            },
            m.PublishSkillResponse,
        )

    def list_skills(
        self,
        *,
        project: str = "",
    ) -> m.ListSkillsResponse:
        """ListSkills lists the latest revisions by name, and then the drafts.

        project: For admins: another project than their own.
        """
        return self._link.call(
            "skerry.v1.SkillService/ListSkills",
            {
                "project": project or None,
            },
            m.ListSkillsResponse,
        )

    def read_skill(
        self,
        *,
        skill: m.SkillSelector | None = None,
        path: str = "",
    ) -> m.ReadSkillResponse:
        """ReadSkill lists a package's files, and returns the text of one.

        path: A text file of at most 1 MiB, relative to the package. Empty: the instructions.
        """
        return self._link.call(
            "skerry.v1.SkillService/ReadSkill",
            {
                "skill": skill,
                "path": path or None,
            },
            m.ReadSkillResponse,
        )

    def delete_skill(
        self,
        *,
        name: str = "",
        project: str = "",
        draft: bool = False,
    ) -> m.DeleteSkillResponse:
        """DeleteSkill deletes a draft, or all revisions of a skill."""
        return self._link.call(
            "skerry.v1.SkillService/DeleteSkill",
            {
                "name": name or None,
                "project": project or None,
                "draft": draft or None,
            },
            m.DeleteSkillResponse,
        )


class StartQueueService:
    """StartQueueService lets a client wait for many starts with one call. A start or resume that has to wait fails
    with a retryable error, whose Problem has a ticket. The client repeats that call when the ticket is due."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def await_turns(
        self,
        *,
        tickets: Sequence[int] = (),
        waited_ms: Sequence[int] = (),
        wait_ms: int | None = None,
    ) -> m.AwaitTurnsResponse:
        """AwaitTurns returns when a ticket is due, or when its wait ends. It renews the lease of each
        ticket that it names. The call starts nothing, so a client can cancel it at any time.

        tickets: From Problem.wait. At most 32,768.
        waited_ms: For each ticket, the time since its first call. A leader that does not know the ticket orders it by this.
        wait_ms: 0..30000. Unset: 30000.
        """
        return self._link.call(
            "skerry.v1.StartQueueService/AwaitTurns",
            {
                "tickets": tickets or None,
                "waitedMs": waited_ms or None,
                "waitMs": wait_ms,
            },
            m.AwaitTurnsResponse,
        )


class StorageService:
    """StorageService shows and frees the disk space that agents use on runners. It works
    on a full disk."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def get_storage(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        preview_keep_snapshots: int = 0,
    ) -> m.GetStorageResponse:
        """GetStorage measures what a workspace's agent uses on its runner. An admin can
        name any workspace by id.

        preview_keep_snapshots: Also report what PruneStorage with this keep_snapshots would cost.
        """
        return self._link.call(
            "skerry.v1.StorageService/GetStorage",
            {
                "workspace": workspace,
                "previewKeepSnapshots": preview_keep_snapshots or None,
            },
            m.GetStorageResponse,
        )

    def list_storage(
        self,
        *,
        runner: str = "",
    ) -> m.ListStorageResponse:
        """ListStorage measures what every agent uses on a runner."""
        return self._link.call(
            "skerry.v1.StorageService/ListStorage",
            {
                "runner": runner or None,
            },
            m.ListStorageResponse,
        )

    def prune_storage(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        keep_snapshots: int | None = None,
        logs: bool = False,
        worker_files: bool = False,
    ) -> m.PruneStorageResponse:
        """PruneStorage removes old snapshots, logs or worker files for good, and returns
        when their space is free. An admin can name any workspace by id.

        keep_snapshots: Keep only so many of the latest snapshots, at least 1. Unset: keep the history.
        logs: Remove the logs of the agent's finished executions, and its saved tool outputs.
        worker_files: Stop the workspace's tool workers and remove their files.
        """
        return self._link.call(
            "skerry.v1.StorageService/PruneStorage",
            {
                "workspace": workspace,
                "keepSnapshots": keep_snapshots,
                "logs": logs or None,
                "workerFiles": worker_files or None,
            },
            m.PruneStorageResponse,
        )


class TimerService:
    """TimerService manages reminders. A timer adds one inbox entry when it is due by the
    leader's clock, even across a failover."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def create_timer(
        self,
        *,
        after_ms: int = 0,
        at: str = "",
        message: str = "",
        execution_id: str = "",
    ) -> m.CreateTimerResponse:
        """CreateTimer schedules a reminder.

        after_ms: Exactly one of after_ms (1..31622400000) and at (RFC 3339 with a zone, not in
            the past, at most 366 days ahead).
        message: 1..4000 characters.
        execution_id: The end of this execution cancels the timer.
        """
        return self._link.call(
            "skerry.v1.TimerService/CreateTimer",
            {
                "afterMs": after_ms or None,
                "at": at or None,
                "message": message or None,
                "executionId": execution_id or None,
            },
            m.CreateTimerResponse,
        )

    def list_timers(
        self,
    ) -> m.ListTimersResponse:
        """ListTimers lists pending timers, earliest first."""
        return self._link.call(
            "skerry.v1.TimerService/ListTimers",
            {},
            m.ListTimersResponse,
        )

    def cancel_timer(
        self,
        *,
        timer_id: str = "",
    ) -> m.CancelTimerResponse:
        """CancelTimer cancels a pending timer."""
        return self._link.call(
            "skerry.v1.TimerService/CancelTimer",
            {
                "timerId": timer_id or None,
            },
            m.CancelTimerResponse,
        )


class TokenService:
    """TokenService manages bearer tokens. An admin can create any token. An agent can
    create tokens for itself and its children, within its own permissions, runners,
    network policies and lifetime. An agent token can list and revoke the tokens that
    it created. If an admin issued it, that extends to all tokens of the agent and its
    descendants."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def create_token(
        self,
        *,
        role: str = "",
        subject: str = "",
        project: str = "",
        expires_s: int = 0,
        description: str = "",
        network_policies: Sequence[str] = (),
        permissions: Sequence[str] = (),
        runners: Sequence[str] = (),
        parent: str = "",
        policy: m.ToolPolicy | None = None,
        profile: str = "",
    ) -> m.CreateTokenResponse:
        """CreateToken creates a token, and its agent if that is new. The secret is returned
        only once.

        role: "agent" (default), "admin" or "runner".
        subject: Agent name for role "agent"; runner name for role "runner". 1..63 of a-z 0-9 - _ .
        expires_s: Seconds of validity; 0: does not expire.
        network_policies: Network policies that calls with this token may name, beside "none" and those
            that a runner makes public. For role "agent"; at most 64. An admin token may
            name all.
        permissions: What calls the token may make beside those on files, for role "agent":
            "shell", "environments", "npu", "transfer". Empty: all, or those of the token
            that makes it. "host-ports" is not part of all. If it stands alone, it is added to those.
        runners: Runners that it may use, by name or pattern (* is any text), at most 64, for
            role "agent". Empty: all, or those of the token that makes it.
        parent: Parent of a new agent; admins only. What an agent makes is its own child.
        policy: Applies in addition to the policies of the calling token.
        profile: "relavium" adds that system's closed defaults to policy: only its tools, no commands
            or HTTP requests without an allowlist, and approval for git_commit.
        """
        return self._link.call(
            "skerry.v1.TokenService/CreateToken",
            {
                "role": role or None,
                "subject": subject or None,
                "project": project or None,
                "expiresS": expires_s or None,
                "description": description or None,
                "networkPolicies": network_policies or None,
                "permissions": permissions or None,
                "runners": runners or None,
                "parent": parent or None,
                "policy": policy,
                "profile": profile or None,
            },
            m.CreateTokenResponse,
        )

    def list_tokens(
        self,
    ) -> m.ListTokensResponse:
        """ListTokens lists tokens without their secrets."""
        return self._link.call(
            "skerry.v1.TokenService/ListTokens",
            {},
            m.ListTokensResponse,
        )

    def revoke_token(
        self,
        *,
        token_id: str = "",
        force: bool = False,
    ) -> m.RevokeTokenResponse:
        """RevokeToken revokes a token and all tokens created with it. Their calls in flight
        end within seconds.

        force: Allow revoking the last valid admin token.
        """
        return self._link.call(
            "skerry.v1.TokenService/RevokeToken",
            {
                "tokenId": token_id or None,
                "force": force or None,
            },
            m.RevokeTokenResponse,
        )

    def get_own_token(
        self,
    ) -> m.GetOwnTokenResponse:
        """GetOwnToken returns the caller's token and the permissions that it can currently
        use."""
        return self._link.call(
            "skerry.v1.TokenService/GetOwnToken",
            {},
            m.GetOwnTokenResponse,
        )


class ToolService:
    """ToolService serves the implementations of MCP tools. Agents cannot call it directly."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def call_worker(
        self,
        *,
        worker: str = "",
        tool: str = "",
        arguments: bytes = b"",
        delegate: bool = False,
        caller: m.ToolCaller | None = None,
    ) -> m.CallWorkerResponse:
        """CallWorker runs a tool in a resident sandbox on the agent's runner.

        arguments: A JSON object.
        delegate: Give the worker a credential that acts as the caller.
        caller: Set by the coordinator.
        """
        return self._link.call(
            "skerry.v1.ToolService/CallWorker",
            {
                "worker": worker or None,
                "tool": tool or None,
                "arguments": arguments or None,
                "delegate": delegate or None,
                "caller": caller,
            },
            m.CallWorkerResponse,
        )

    def put_record(
        self,
        *,
        kind: str = "",
        name: str = "",
        value: bytes = b"",
        project: bool = False,
        expires_s: int = 0,
        if_version: int | None = None,
    ) -> m.PutRecordResponse:
        """PutRecord stores or deletes a small record.

        name: At most 256 bytes.
        value: JSON of at most 96 KiB. Empty deletes the record.
        project: Share the record with the caller's project.
        expires_s: 0: does not expire.
        if_version: Fail with VERSION_CONFLICT unless the record has this version; 0 means absent.
        """
        return self._link.call(
            "skerry.v1.ToolService/PutRecord",
            {
                "kind": kind or None,
                "name": name or None,
                "value": value or None,
                "project": project or None,
                "expiresS": expires_s or None,
                "ifVersion": if_version,
            },
            m.PutRecordResponse,
        )

    def list_records(
        self,
        *,
        kind: str = "",
        project: bool = False,
        name: str = "",
    ) -> m.ListRecordsResponse:
        """ListRecords returns records in order of name.

        name: Return only the record with this name.
        """
        return self._link.call(
            "skerry.v1.ToolService/ListRecords",
            {
                "kind": kind or None,
                "project": project or None,
                "name": name or None,
            },
            m.ListRecordsResponse,
        )

    def post_notice(
        self,
        *,
        kind: str = "",
        id: str = "",
        text: str = "",
        top_level: bool = False,
    ) -> m.PostNoticeResponse:
        """PostNotice adds an inbox entry.

        kind: Such as "task_end".
        text: Cut to 16,000 bytes.
        top_level: Deliver it to the caller's top-level ancestor.
        """
        return self._link.call(
            "skerry.v1.ToolService/PostNotice",
            {
                "kind": kind or None,
                "id": id or None,
                "text": text or None,
                "topLevel": top_level or None,
            },
            m.PostNoticeResponse,
        )

    def request_approval(
        self,
        *,
        tool: str = "",
        arguments: str = "",
        wait_ms: int = 0,
    ) -> m.RequestApprovalResponse:
        """RequestApproval asks an admin to approve a call, or returns the state of the same
        earlier request. It returns a decision only once.

        arguments: JSON. The admin sees the first 32 KiB.
        wait_ms: At most 30000.
        """
        return self._link.call(
            "skerry.v1.ToolService/RequestApproval",
            {
                "tool": tool or None,
                "arguments": arguments or None,
                "waitMs": wait_ms or None,
            },
            m.RequestApprovalResponse,
        )


class TransferService:
    """TransferService copies files from a committed snapshot to another of the agent's
    workspaces. A transfer survives restarts of both runners and of the coordinators."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def start_transfer(
        self,
        *,
        source: str = "",
        target: str = "",
        mappings: Sequence[m.TransferMapping] = (),
        conflict: str = "",
        source_snapshot: str = "",
        source_branch: str = "",
        idempotency_key: str = "",
    ) -> m.StartTransferResponse:
        """StartTransfer records a transfer and returns immediately.

        source: Workspace ids.
        mappings: 1..50. No target may be another one, or lie in it.
        conflict: What a different file that lies at a target path means: "reject" (default)
            or "overwrite". A file with the same content is never a conflict.
        source_snapshot: Digest of a snapshot in the source's history; empty: its head.
        source_branch: Branch of the source workspace to copy from; empty: the workspace itself.
        idempotency_key: A repeat with the same key gives the first transfer again.
        """
        return self._link.start(
            "skerry.v1.TransferService/StartTransfer",
            {
                "source": source or None,
                "target": target or None,
                "mappings": mappings or None,
                "conflict": conflict or None,
                "sourceSnapshot": source_snapshot or None,
                "sourceBranch": source_branch or None,
                "idempotencyKey": idempotency_key or None,
            },
            m.StartTransferResponse,
        )

    def get_transfer(
        self,
        *,
        transfer_id: str = "",
        wait_ms: int = 0,
        file_limit: int = 0,
        page_token: str = "",
        file_state: str = "",
    ) -> m.GetTransferResponse:
        """GetTransfer returns a transfer and a page of its files' outcomes.

        wait_ms: Wait so long for the end, 0..30000.
        file_limit: Files a page, 1..1000; 0: 200.
        file_state: Only files with this outcome; empty: all.
        """
        return self._link.call(
            "skerry.v1.TransferService/GetTransfer",
            {
                "transferId": transfer_id or None,
                "waitMs": wait_ms or None,
                "fileLimit": file_limit or None,
                "pageToken": page_token or None,
                "fileState": file_state or None,
            },
            m.GetTransferResponse,
        )

    def list_transfers(
        self,
        *,
        limit: int = 0,
        page_token: str = "",
        state: str = "",
        everybody: bool = False,
    ) -> m.ListTransfersResponse:
        """ListTransfers lists the agent's transfers, newest first.

        limit: 1..200; 0: 50.
        state: Only transfers in this state; empty: all.
        everybody: List the transfers of all agents, without paths and problem messages. For admins.
        """
        return self._link.call(
            "skerry.v1.TransferService/ListTransfers",
            {
                "limit": limit or None,
                "pageToken": page_token or None,
                "state": state or None,
                "everybody": everybody or None,
            },
            m.ListTransfersResponse,
        )

    def cancel_transfer(
        self,
        *,
        transfer_id: str = "",
    ) -> m.CancelTransferResponse:
        """CancelTransfer requests cancellation. Files that are already committed remain."""
        return self._link.call(
            "skerry.v1.TransferService/CancelTransfer",
            {
                "transferId": transfer_id or None,
            },
            m.CancelTransferResponse,
        )

    def list_transfer_workspaces(
        self,
    ) -> m.ListTransferWorkspacesResponse:
        """ListTransferWorkspaces lists the workspaces that may be source or target."""
        return self._link.call(
            "skerry.v1.TransferService/ListTransferWorkspaces",
            {},
            m.ListTransferWorkspacesResponse,
        )


class UsageService:
    """UsageService reports what projects and agents used, and manages their quotas."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def get_usage(
        self,
        *,
        first_day: str = "",
        last_day: str = "",
        by: str = "",
        project: str = "",
        agent: str = "",
        daily: bool = False,
    ) -> m.GetUsageResponse:
        """GetUsage returns daily usage and totals for a period. An agent sees itself and
        its descendants.

        first_day: First day, as YYYY-MM-DD in UTC. Empty means the first of the last day's month.
        last_day: Last day, inclusive. Empty means today.
        by: "project" or "agent". Empty means "agent".
        project: Only this project.
        agent: Only this agent and its descendants.
        daily: Return one row per day and project or agent, instead of one for the period.
        """
        return self._link.call(
            "skerry.v1.UsageService/GetUsage",
            {
                "firstDay": first_day or None,
                "lastDay": last_day or None,
                "by": by or None,
                "project": project or None,
                "agent": agent or None,
                "daily": daily or None,
            },
            m.GetUsageResponse,
        )

    def list_quotas(
        self,
    ) -> m.ListQuotasResponse:
        """ListQuotas lists quotas with their use. An agent sees those that apply to it or
        to its descendants."""
        return self._link.call(
            "skerry.v1.UsageService/ListQuotas",
            {},
            m.ListQuotasResponse,
        )

    def set_quota(
        self,
        *,
        quota: m.Quota | None = None,
        unset: Sequence[str] = (),
    ) -> m.SetQuotaResponse:
        """SetQuota changes the given limits of a quota and keeps the others.

        quota: Fields that are set replace the stored ones.
        unset: Limits to remove first, by field name, or "all". A quota without limits is deleted.
        """
        return self._link.call(
            "skerry.v1.UsageService/SetQuota",
            {
                "quota": quota,
                "unset": unset or None,
            },
            m.SetQuotaResponse,
        )


class VolumeService:
    """VolumeService lists the host directories that commands can mount."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def list_volumes(
        self,
        *,
        runner: str = "",
    ) -> m.ListVolumesResponse:
        """ListVolumes lists the volumes of the caller's project on the connected runners
        that the token may use. Admins see all volumes.

        runner: List only this runner's volumes.
        """
        return self._link.call(
            "skerry.v1.VolumeService/ListVolumes",
            {
                "runner": runner or None,
            },
            m.ListVolumesResponse,
        )


class WorkService:
    """WorkService acts on all executions of agents."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def cancel_work(
        self,
        *,
        agent: str = "",
        descendants: bool = False,
        project: str = "",
        queued_only: bool = False,
    ) -> m.CancelWorkResponse:
        """CancelWork cancels the queued and running executions of an agent, a family or a
        project. It does not wait for them to end.

        agent: The caller's agent or a descendant. An admin can name any.
        descendants: Include the agent's descendants.
        project: Instead of agent: all agents of a project. Only for admins.
        queued_only: Let running executions continue.
        """
        return self._link.call(
            "skerry.v1.WorkService/CancelWork",
            {
                "agent": agent or None,
                "descendants": descendants or None,
                "project": project or None,
                "queuedOnly": queued_only or None,
            },
            m.CancelWorkResponse,
        )


class WorkspaceService:
    """WorkspaceService manages workspaces and their committed history."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def list_workspaces(
        self,
        *,
        descendants: bool = False,
        all: bool = False,
        runner: str = "",
        limit: int = 0,
        page_token: str = "",
        agent: str = "",
        largest_first: bool = False,
    ) -> m.ListWorkspacesResponse:
        """ListWorkspaces lists workspaces and their states.

        descendants: Those of child agents, and their children, too.
        all: Those of all agents, as they were last reported; for admins.
        runner: Only those on this runner.
        limit: Of all agents': 1..1000 a page; 0: 200.
        agent: Only those of this agent.
        largest_first: With all: order by size instead of id, and report the totals. A workspace whose size
            changes between two pages can be missed or repeated.
        """
        return self._link.call(
            "skerry.v1.WorkspaceService/ListWorkspaces",
            {
                "descendants": descendants or None,
                "all": all or None,
                "runner": runner or None,
                "limit": limit or None,
                "pageToken": page_token or None,
                "agent": agent or None,
                "largestFirst": largest_first or None,
            },
            m.ListWorkspacesResponse,
        )

    def diff(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        from_: str = "",
        to: str = "",
        limit: int = 0,
    ) -> m.DiffResponse:
        """Diff compares two committed snapshots of one workspace.

        from_: Snapshot digest; empty: the parent of `to`.
        to: Snapshot digest; empty: the head.
        limit: 1..10000 paths in all; 0: 1000.
        """
        return self._link.call(
            "skerry.v1.WorkspaceService/Diff",
            {
                "workspace": workspace,
                "from": from_ or None,
                "to": to or None,
                "limit": limit or None,
            },
            m.DiffResponse,
        )

    def history(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        limit: int = 0,
        page_token: str = "",
    ) -> m.HistoryResponse:
        """History lists commits, newest first.

        limit: 1..1000; 0: 50.
        """
        return self._link.call(
            "skerry.v1.WorkspaceService/History",
            {
                "workspace": workspace,
                "limit": limit or None,
                "pageToken": page_token or None,
            },
            m.HistoryResponse,
        )

    def repair_workspace(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
    ) -> m.RepairWorkspaceResponse:
        """RepairWorkspace commits the current content of a workspace whose last commit
        failed, and allows writes again. An admin can name any workspace by id."""
        return self._link.call(
            "skerry.v1.WorkspaceService/RepairWorkspace",
            {
                "workspace": workspace,
            },
            m.RepairWorkspaceResponse,
        )

    def restore_workspace(
        self,
        *,
        workspace: m.WorkspaceSelector | None = None,
        snapshot: str = "",
        path: str = "",
    ) -> m.RestoreWorkspaceResponse:
        """RestoreWorkspace restores a workspace, or one path, from an earlier snapshot and
        commits. It waits up to 10 s for running commands.

        snapshot: Snapshot digest, as History shows it.
        path: What to restore: a file, symlink or directory; empty: everything. What is
            there now is replaced; a path that the snapshot does not have is an error.
        """
        return self._link.call(
            "skerry.v1.WorkspaceService/RestoreWorkspace",
            {
                "workspace": workspace,
                "snapshot": snapshot or None,
                "path": path or None,
            },
            m.RestoreWorkspaceResponse,
        )

    def list_branches(
        self,
        *,
        workspace: str = "",
    ) -> m.ListBranchesResponse:
        """ListBranches lists the copies that stayed on their old runners when workspaces
        moved.

        workspace: Workspace id; empty: of all.
        """
        return self._link.call(
            "skerry.v1.WorkspaceService/ListBranches",
            {
                "workspace": workspace or None,
            },
            m.ListBranchesResponse,
        )

    def set_replication(
        self,
        *,
        workspace: str = "",
        policy: str = "",
        interval_s: int = 0,
        target: str = "",
    ) -> m.SetReplicationResponse:
        """SetReplication sets when a workspace is copied to another runner.

        workspace: Workspace id.
        policy: "none", "on_commit", "interval", or empty: as the coordinators are configured.
        interval_s: Of policy "interval", 10..604800.
        target: Runner; empty: one that placement chooses.
        """
        return self._link.call(
            "skerry.v1.WorkspaceService/SetReplication",
            {
                "workspace": workspace or None,
                "policy": policy or None,
                "intervalS": interval_s or None,
                "target": target or None,
            },
            m.SetReplicationResponse,
        )

    def reassign_workspace(
        self,
        *,
        workspace: str = "",
        to: str = "",
        accept_loss: bool = False,
    ) -> m.ReassignWorkspaceResponse:
        """ReassignWorkspace moves a workspace to another runner under a higher epoch. If
        the old runner is unreachable, the workspace continues from its last replica.

        workspace: Workspace id.
        to: Runner; empty: the one that has the replica, else one that placement chooses.
        accept_loss: Go on though commits after the replica would be missing; they come back as
            a branch with their runner.
        """
        return self._link.call(
            "skerry.v1.WorkspaceService/ReassignWorkspace",
            {
                "workspace": workspace or None,
                "to": to or None,
                "acceptLoss": accept_loss or None,
            },
            m.ReassignWorkspaceResponse,
        )


class Calls:
    """All services of an endpoint."""

    def __init__(self, link: Link) -> None:
        self.agents = AgentService(link)
        self.artifacts = ArtifactService(link)
        self.builds = BuildService(link)
        self.contents = ContentService(link)
        self.defaults = DefaultsService(link)
        self.environments = EnvironmentService(link)
        self.executions = ExecutionService(link)
        self.files = FileService(link)
        self.forks = ForkService(link)
        self.hostports = HostPortService(link)
        self.images = ImageService(link)
        self.inbox = InboxService(link)
        self.instance_files = InstanceFileService(link)
        self.instancehistorys = InstanceHistoryService(link)
        self.instanceplacements = InstancePlacementService(link)
        self.instance_search = InstanceSearchService(link)
        self.instances = InstanceService(link)
        self.npu = NPUService(link)
        self.namedvolumes = NamedVolumeService(link)
        self.outputs = OutputService(link)
        self.progress = ProgressService(link)
        self.recipes = RecipeService(link)
        self.runners = RunnerService(link)
        self.skills = SkillService(link)
        self.startqueues = StartQueueService(link)
        self.storages = StorageService(link)
        self.timers = TimerService(link)
        self.tokens = TokenService(link)
        self.tools = ToolService(link)
        self.transfers = TransferService(link)
        self.usages = UsageService(link)
        self.volumes = VolumeService(link)
        self.works = WorkService(link)
        self.workspaces = WorkspaceService(link)
