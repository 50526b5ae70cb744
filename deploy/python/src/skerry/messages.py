# Written by `make gen` from proto/skerry/v1; do not change it by hand.
"""Messages of the API.

Fields that are not set have the value that stands here; a message that is not
set is an empty one, which is false. None stands where unset means something
else than zero.
"""

from __future__ import annotations

import datetime
from collections.abc import Mapping, Sequence
from types import MappingProxyType

from .message import Message, unset


class Agent(Message):
    """Agent."""

    name: str = ""

    project: str = ""

    parent: str = ""
    """The agent that this one is a child of."""

    runner: str = ""
    """Runner that calls without a runner go to."""

    created: datetime.datetime | None = None

    archived: datetime.datetime | None = None

    deletion_id: str = ""
    """The deletion that purges it."""


class ListAgentsResponse(Message):
    """ListAgentsResponse."""

    agents: Sequence[Agent] = ()


class ArchiveAgentResponse(Message):
    """ArchiveAgentResponse."""

    agent: Agent = unset(Agent)


class ArtifactOrigin(Message):
    """ArtifactOrigin is the committed file that a version was made of."""

    agent: str = ""

    workspace: str = ""

    runner: str = ""

    path: str = ""

    snapshot: str = ""
    """Digest."""


class RecipeStatus(Message):
    """RecipeStatus says whether a version can be rerun. RecipeService has the recipe itself."""

    state: str = ""
    """"none", or a state as in ArtifactVersion."""

    reason: str = ""
    """With "none": why."""

    shared: bool = False
    """All agents of the project can read and rerun it."""

    bytes: int = 0
    """Size of its input files, environment and image."""

    counted_bytes: int = 0
    """The part that counts toward quotas. The rest is in an earlier recipe of the agent."""

    runners: Sequence[str] = ()

    chain_shared: bool = False
    """With shared: so is its chain."""


class ArtifactVersion(Message):
    """ArtifactVersion is a file as it was when it was declared."""

    id: str = ""

    number: int = 0
    """1, 2, ...; a number is never given again."""

    digest: str = ""
    """"sha256:..." of the bytes."""

    size: int = 0

    media_type: str = ""

    preview: str = ""
    """How to show it: "text", "markdown", "table", "image", "pdf", "notebook",
    "structure" (of a molecule), "binary" or "directory". The bytes of a directory are a tar
    archive without times or owners, and ReadArtifact lists its files."""

    created: datetime.datetime | None = None

    origin: ArtifactOrigin = unset(ArtifactOrigin)
    """Where it came from."""

    base_version_id: str = ""
    """Version that it followed; empty: it was the first."""

    runners: Sequence[str] = ()
    """Runners that have the bytes."""

    state: str = ""
    """"available", "unreachable" while none of them is connected, or "lost" when
    every runner that had it was removed or has lost it. "damaged" if all copies are."""

    damaged_runners: Sequence[str] = ()
    """Runners whose copy is damaged and not repaired yet. They are not in runners."""

    recipe: RecipeStatus = unset(RecipeStatus)


class Artifact(Message):
    """Artifact is a named result of a project."""

    id: str = ""

    project: str = ""

    name: str = ""
    """Unique in the project."""

    description: str = ""

    agent: str = ""
    """Agent that made it."""

    created: datetime.datetime | None = None

    latest: ArtifactVersion = unset(ArtifactVersion)

    versions: int = 0
    """Versions that there are, and their bytes together."""

    bytes: int = 0


class RemedyAction(Message):
    """RemedyAction is an operation that a remedy recommends. A client that knows the
    name can replace the text with its own command or tool."""

    name: str = ""
    """Stable, lower snake case, such as "list_environments"."""

    text: str = ""
    """The part of the remedy that refers to the operation, such as "skerry env list"."""


class CapacityWait(Message):
    """CapacityWait describes the wait of an instance."""

    ticket: int = 0
    """For AwaitTurns. It is 0 for a start without an idempotency key."""

    position: int = 0
    """From 1, among the waiting starts of all agents."""

    lacks: str = ""
    """What a runner lacks: "places" for every instance, "share" for the agent's family, "memory" or "chips".
    It reports when that changes."""

    passed: bool = False
    """It would fit without the instances that began while it waited."""


class Problem(Message):
    """Problem is attached to every error as a detail: what a program needs to
    decide what to do next, without reading the message."""

    reason: str = ""
    """Stable, machine-readable, upper snake case: "WORKSPACE_BUSY",
    "PATH_OUTSIDE_WORKSPACE", "LIMIT_EXCEEDED", ... (docs/reference/errors.md lists all)."""

    field: str = ""
    """The request field at fault, in lowerCamelCase, when one is."""

    limit: str = ""
    """The limit that was passed and its value, for example "content: 8388608 bytes"."""

    remedy: str = ""
    """What the caller can do."""

    retryable: bool = False
    """True when the same request may succeed later without change."""

    expected: str = ""
    """The value that the field should have had, where there is one right value."""

    actions: Sequence[RemedyAction] = ()
    """The operations that remedy recommends. Older daemons and some errors omit them."""

    wait: CapacityWait = unset(CapacityWait)
    """Set if an instance has to wait for capacity or a pilot. Older daemons omit it."""


class ResultAuthor(Message):
    """ResultAuthor is an execution that made a file's content, or may have."""

    execution_id: str = ""

    command: str = ""
    """Its command, shortened if it is long. Empty if its record has expired."""

    path: str = ""
    """Where the content was after it. The file may have been moved or copied since."""


class DeclaredArtifact(Message):
    """DeclaredArtifact is what became of one path."""

    path: str = ""

    artifact: Artifact = unset(Artifact)
    """With the version as its latest; unset when it failed."""

    unchanged: bool = False
    """The latest version had these bytes already: it is given, and none was made."""

    message: str = ""
    """Why it failed, in words and for programs."""

    problem: Problem = unset(Problem)

    author: ResultAuthor = unset(ResultAuthor)
    """The command of its recipe, if the caller may read that."""

    candidates: Sequence[ResultAuthor] = ()
    """Set if it has no recipe because its author is not known: up to 100 executions that may
    have made it. To choose one, declare the file again with execution_id."""

    left_out: Sequence[str] = ()
    """Of a directory: the first sensitive paths, which the version lacks."""

    rewritten_by: ResultAuthor = unset(ResultAuthor)
    """A later execution that wrote the same bytes again. It can be chosen instead of the author."""


class DeclareArtifactsResponse(Message):
    """DeclareArtifactsResponse."""

    results: Sequence[DeclaredArtifact] = ()
    """In the order of the paths."""

    running_executions: Sequence[str] = ()
    """Executions that may have rewritten the files since the commit that was declared."""


class WorkspaceSelector(Message):
    """WorkspaceSelector names one of the agent's workspaces. Both empty: the
    workspace on the runner that the agent uses."""

    id: str = ""
    """Workspace id."""

    runner: str = ""
    """Runner name."""

    branch: str = ""
    """Branch id, for reading: what another runner kept of a workspace, or the files of a rank."""


class ListArtifactsResponse(Message):
    """ListArtifactsResponse."""

    artifacts: Sequence[Artifact] = ()

    next_page_token: str = ""


class GetArtifactResponse(Message):
    """GetArtifactResponse."""

    artifact: Artifact = unset(Artifact)

    versions: Sequence[ArtifactVersion] = ()

    next_page_token: str = ""


class ArtifactSelector(Message):
    """ArtifactSelector names an artifact by id or by name, and one of its versions."""

    id: str = ""

    name: str = ""

    version: int = 0
    """Number; 0: the latest."""


class ArtifactReference(Message):
    """ArtifactReference names a version of an artifact. Only version_id is set when
    the artifact is gone."""

    artifact_id: str = ""

    name: str = ""

    version_id: str = ""

    version: int = 0

    has_recipe: bool = False
    """The version keeps its recipe."""


class Media(Message):
    """Media is an image or audio clip of a size that a model accepts."""

    data: bytes = b""
    """At most 256 KiB."""

    media_type: str = ""
    """Type of data, which may differ from the file's."""

    width: int = 0
    """Size of the image in data, in pixels."""

    height: int = 0

    original_width: int = 0
    """Size of the image in the file."""

    original_height: int = 0

    notes: Sequence[str] = ()
    """What was converted or left out, such as "page 1 of 12"."""


class ReadArtifactResponse(Message):
    """ReadArtifactResponse."""

    artifact: ArtifactReference = unset(ArtifactReference)

    version: ArtifactVersion = unset(ArtifactVersion)
    """Media type, size and digest of a binary file are here."""

    text: str = ""

    offset: int = 0

    lines: int = 0

    next_offset: int = 0
    """Line to continue at; 0 at the end."""

    binary: bool = False

    omitted_bytes: int = 0
    """Bytes of an over-long line that were left out of text."""

    encoding: str = ""
    """As in ReadFileResponse."""

    encoding_guessed: bool = False

    line_ending: str = ""

    media: Media = unset(Media)


class DownloadArtifactResponse(Message):
    """DownloadArtifactResponse."""

    header: ArtifactVersion = unset(ArtifactVersion)

    data: bytes | None = None


class CopyArtifactResponse(Message):
    """CopyArtifactResponse."""

    artifact: ArtifactReference = unset(ArtifactReference)

    workspace: str = ""
    """Where it is now."""

    runner: str = ""

    path: str = ""

    size: int = 0

    digest: str = ""

    snapshot: str = ""
    """Digest of the snapshot that has it."""


class DeleteArtifactResponse(Message):
    """DeleteArtifactResponse."""

    artifact: Artifact = unset(Artifact)
    """What is left of it; unset: nothing."""


class BuildResult(Message):
    """BuildResult has either an image or an error."""

    image_id: str = ""

    error: str = ""
    """At most 4 KiB."""

    step: str = ""
    """With error: the builder's name for the step that failed. It may be empty."""

    emulated: Sequence[str] = ()
    """The architectures that were emulated for its steps. Cached steps do not count."""


class Build(Message):
    """Build is the record of one image build."""

    id: str = ""

    agent: str = ""

    runner: str = ""
    """The runner that keeps the record."""

    state: str = ""
    """"queued" until it has a builder, "running", and finally "completed" or "failed"."""

    names: Sequence[str] = ()
    """The names that the image gets."""

    labels: Mapping[str, str] = MappingProxyType({})

    created: datetime.datetime | None = None

    finished: datetime.datetime | None = None

    result: BuildResult = unset(BuildResult)
    """Set when it has finished."""

    log_lines: int = 0
    """Number of lines in its log."""


class CreateBuildResponse(Message):
    """CreateBuildResponse."""

    build: Build = unset(Build)


class UpdateBuildResponse(Message):
    """UpdateBuildResponse."""

    build: Build = unset(Build)
    """A build that had finished is returned unchanged."""


class BuildLine(Message):
    """BuildLine is one line of a build's log."""

    time: datetime.datetime | None = None

    kind: str = ""
    """"output" of a command, or the builder's own "info", "warn" or "error"."""

    text: str = ""
    """At most 1000 bytes."""


class GetBuildResponse(Message):
    """GetBuildResponse."""

    build: Build = unset(Build)

    lines: Sequence[BuildLine] = ()
    """The rest of the log. The next position is the build's log_lines."""


class ListBuildsResponse(Message):
    """ListBuildsResponse."""

    builds: Sequence[Build] = ()

    next_page_token: str = ""

    unreachable_runners: Sequence[str] = ()


class DeleteBuildResponse(Message):
    """DeleteBuildResponse."""


class DownloadImageResponse(Message):
    """DownloadImageResponse."""

    data: bytes = b""


class DownloadInstanceRootResponse(Message):
    """DownloadInstanceRootResponse."""

    data: bytes = b""


class InstanceChange(Message):
    """InstanceChange is one difference between an instance's root and its image."""

    path: str = ""
    """Absolute. Bytes that are not UTF-8 become U+FFFD."""

    kind: str = ""
    """"added", "modified" or "deleted". The directories above a change count as modified."""


class ListInstanceChangesResponse(Message):
    """ListInstanceChangesResponse."""

    changes: Sequence[InstanceChange] = ()
    """A directory precedes its entries."""


class InstanceProcess(Message):
    """InstanceProcess describes a process with the numbers that the instance's commands see."""

    pid: int = 0

    parent_pid: int = 0
    """0 if its parent is outside the instance."""

    uid: int = 0
    """Its effective user. With one id, that is the same for all processes."""

    state: str = ""
    """The kernel's letter, such as "R" or "S"."""

    name: str = ""
    """The kernel's short name."""

    command: str = ""
    """Its arguments, separated by spaces. Long ones are cut."""

    terminal: str = ""
    """Such as "pts/0". Empty if it has none."""

    started: datetime.datetime | None = None

    cpu_ms: int = 0

    resident_bytes: int = 0

    virtual_bytes: int = 0

    threads: int = 0


class ListInstanceProcessesResponse(Message):
    """ListInstanceProcessesResponse."""

    processes: Sequence[InstanceProcess] = ()
    """Sorted by pid."""

    memory_limit_bytes: int = 0
    """The instance's memory limit, or else the host's memory."""


class AgentDefaults(Message):
    """AgentDefaults has the options of the same names in RunOptions and file requests."""

    concurrent: bool | None = None

    live: bool | None = None
    """Does not apply to a read that names a snapshot or a branch."""

    persistent_home: bool | None = None

    checkpoint_every: str = ""

    cpus: float = 0.0

    memory: str = ""

    shm: str = ""

    volumes: Sequence[str] = ()

    shell_mode: str = ""

    instance: str = ""
    """ID of the instance in which the MCP tools for commands and files work. Other clients
    ignore it."""

    grace: str = ""


class GetAgentDefaultsResponse(Message):
    """GetAgentDefaultsResponse."""

    agent: str = ""

    defaults: AgentDefaults = unset(AgentDefaults)


class SetAgentDefaultsResponse(Message):
    """SetAgentDefaultsResponse."""

    agent: str = ""

    defaults: AgentDefaults = unset(AgentDefaults)


class EnvironmentMove(Message):
    """EnvironmentMove."""

    time: datetime.datetime | None = None

    revision_id: str = ""

    operation: str = ""
    """As EnvironmentRevision.operation, or "rollback"."""


class Environment(Message):
    """Environment is a named prefix on one runner."""

    id: str = ""

    name: str = ""

    agent: str = ""

    runner: str = ""

    language: str = ""
    """"python" or "r"."""

    manager: str = ""

    shared: bool = False
    """A base: all agents of the runner may use it, only admins change it."""

    state: str = ""
    """"building" before the first revision is ready, "ready", or "failed" when
    the first revision failed."""

    head: str = ""
    """Revision that new executions use; empty before there is one."""

    head_number: int = 0
    """Number of the head revision."""

    created: datetime.datetime | None = None

    origin: str = ""
    """The environment of another runner that it follows."""

    moves: Sequence[EnvironmentMove] = ()
    """The latest 100 changes of the head, oldest first."""

    outdated_instances: Sequence[str] = ()
    """In the result of a change or rollback: up to 20 instances of the caller that still have
    another revision. ResumeInstance with latest_environment moves one to the head."""


class ListEnvironmentsResponse(Message):
    """ListEnvironmentsResponse."""

    environments: Sequence[Environment] = ()


class RevisionStep(Message):
    """RevisionStep."""

    name: str = ""

    execution_id: str = ""

    argv: Sequence[str] = ()


class RevisionFailure(Message):
    """RevisionFailure."""

    step: str = ""
    """Step that failed; empty: before the first."""

    reason: str = ""

    detail: str = ""

    remedy: str = ""


class EnvironmentPackage(Message):
    """EnvironmentPackage."""

    name: str = ""

    version: str = ""

    build: str = ""

    manager: str = ""
    """"pip", "conda" or "cran"."""

    source: str = ""

    url: str = ""

    sha256: str = ""

    requested: bool = False


class RevisionPlatform(Message):
    """RevisionPlatform."""

    os: str = ""

    arch: str = ""

    libc: str = ""

    interpreter: str = ""
    """Program of the host that the prefix leads to; empty: it has its own."""

    version: str = ""


class EnvironmentRevision(Message):
    """EnvironmentRevision is one state of an environment, which never changes."""

    id: str = ""

    environment_id: str = ""

    number: int = 0

    parent: str = ""

    state: str = ""
    """"building", "ready", "failed" or "cancelled"."""

    operation: str = ""
    """"create", "install", "uninstall", "rebuild" or "ship"."""

    manager: str = ""

    packages_asked: Sequence[str] = ()
    """What was asked for."""

    channels: Sequence[str] = ()

    index_url: str = ""

    accepted: datetime.datetime | None = None

    started: datetime.datetime | None = None

    ended: datetime.datetime | None = None

    steps: Sequence[RevisionStep] = ()

    failure: RevisionFailure = unset(RevisionFailure)

    packages: Sequence[EnvironmentPackage] = ()
    """What it has, by manager and name; not in lists."""

    package_count: int = 0

    tools: Mapping[str, str] = MappingProxyType({})
    """Versions of the tools that made it, by name."""

    platform: RevisionPlatform = unset(RevisionPlatform)

    digest: str = ""
    """Digest of its tree in the runner's store."""

    files: int = 0

    bytes: int = 0

    pinned: bool = False

    hosts: Sequence[str] = ()
    """Hosts that its installation could reach."""

    shipped_from: str = ""
    """Of one that was shipped: the revision that it is, bytes that were moved for it
    and their way, "direct" or "relay"."""

    shipped_bytes: int = 0

    route: str = ""


class CreateEnvironmentResponse(Message):
    """CreateEnvironmentResponse."""

    environment: Environment = unset(Environment)

    revision: EnvironmentRevision = unset(EnvironmentRevision)

    warnings: Sequence[str] = ()
    """Parts of the file that are not applied as written."""


class InstallPackagesResponse(Message):
    """InstallPackagesResponse."""

    environment: Environment = unset(Environment)

    revision: EnvironmentRevision = unset(EnvironmentRevision)

    warnings: Sequence[str] = ()
    """Parts of the file that are not applied as written."""


class UninstallPackagesResponse(Message):
    """UninstallPackagesResponse."""

    environment: Environment = unset(Environment)

    revision: EnvironmentRevision = unset(EnvironmentRevision)


class RebuildEnvironmentResponse(Message):
    """RebuildEnvironmentResponse."""

    environment: Environment = unset(Environment)

    revision: EnvironmentRevision = unset(EnvironmentRevision)


class GetRevisionResponse(Message):
    """GetRevisionResponse."""

    environment: Environment = unset(Environment)

    revision: EnvironmentRevision = unset(EnvironmentRevision)


class ListRevisionsResponse(Message):
    """ListRevisionsResponse."""

    environment: Environment = unset(Environment)

    revisions: Sequence[EnvironmentRevision] = ()


class PackageChange(Message):
    """PackageChange."""

    before: EnvironmentPackage = unset(EnvironmentPackage)
    """Unset: it was not there."""

    after: EnvironmentPackage = unset(EnvironmentPackage)
    """Unset: it is there no more."""


class DiffRevisionsResponse(Message):
    """DiffRevisionsResponse."""

    changes: Sequence[PackageChange] = ()


class RollbackEnvironmentResponse(Message):
    """RollbackEnvironmentResponse."""

    environment: Environment = unset(Environment)


class ExportEnvironmentResponse(Message):
    """ExportEnvironmentResponse."""

    content: bytes = b""

    file_name: str = ""
    """Name that such a file usually has."""

    revision_id: str = ""


class PinRevisionResponse(Message):
    """PinRevisionResponse."""

    revision: EnvironmentRevision = unset(EnvironmentRevision)


class CancelChangeResponse(Message):
    """CancelChangeResponse."""

    revision: EnvironmentRevision = unset(EnvironmentRevision)


class ShipEnvironmentResponse(Message):
    """ShipEnvironmentResponse."""

    environment: Environment = unset(Environment)
    """Both on the other runner."""

    revision: EnvironmentRevision = unset(EnvironmentRevision)


class DeleteEnvironmentResponse(Message):
    """DeleteEnvironmentResponse."""


class Suspicion(Message):
    """Suspicion annotates a result that the cluster may have affected. Unlike a fault, it never replaces the result."""

    cause: str = ""
    """Such as "image_wait". These differ from the causes of ends."""

    detail: str = ""

    deadline: bool = False
    """The end looks like a deadline: the command was killed or cut off, or exited with 124. It is also set if
    a command failed after "idle_connection", and always with "memory_kill"."""


class Verdict(Message):
    """Verdict says how an execution ended."""

    kind: str = ""
    """"exited", "signaled", "timed_out", "cancelled", "oom_killed",
    "quota_exceeded", "start_failed" or "lost"."""

    exit_code: int | None = None
    """Set when kind is "exited", also when 0."""

    signal: str = ""
    """Signal name such as "SIGSEGV", when a signal ended the leader."""

    detail: str = ""

    limit: str = ""
    """Which limit, when kind is "quota_exceeded"."""

    leftover_processes: int = 0
    """Background processes that outlived the command and were killed."""

    hint: str = ""
    """Set if the sandbox, a limit or the strict shell mode may have caused a failure, or
    will discard what the command set up. It says what to change."""

    reason: str = ""
    """Set if a pool ended it: "ALLOCATION_ENDED", "PILOT_LOST", or the reason of the
    error that kept it from starting. "INSTANCE_NOT_RUNNING" if its instance stopped.
    "HEAD_LOST" for a rank that was stopped because no coordinator could reach rank 0."""

    pilot_end: str = ""
    """With the first two: why the pilot ended, such as "TIME_LIMIT" or "PREEMPTED"."""

    rank: int | None = None
    """The first rank of a gang that failed. The other fields are its verdict."""

    unknown_user: str = ""
    """With "start_failed" in an instance: the user that its /etc/passwd lacks."""

    unknown_group: str = ""
    """With "start_failed" in an instance: the group that its /etc/group lacks."""

    owner: str = ""
    """Who the end belongs to: "task", "limit", "caller" or "cluster". With "cluster", the result
    says nothing about the task, even if the exit code is 0. Empty from an older runner."""

    cause: str = ""
    """Why it ended, such as "exited", "timeout" or "drain". Each cause has one owner."""

    suspicions: Sequence[Suspicion] = ()
    """What the cluster did while the command ran, without evidence that it changed the result. The other
    fields are the same as without it. Each cause is listed once."""


class Output(Message):
    """Output is the bounded text view of one stream; the log holds the raw bytes."""

    text: str = ""
    """UTF-8; bytes that are no UTF-8 are shown as U+FFFD and binary is set."""

    total_bytes: int = 0

    omitted_bytes: int = 0
    """Bytes left out of text, between its head and its tail."""

    omitted_lines: int = 0
    """Line ends left out, of those that the log still has."""

    binary: bool = False

    collapsed_bytes: int = 0
    """Bytes of redraws and escape sequences removed from text. Not part of omitted_bytes."""


class BulkChange(Message):
    """BulkChange counts the changes below a directory."""

    directory: str = ""

    created_count: int = 0

    modified_count: int = 0

    deleted_count: int = 0


class Changes(Message):
    """Changes are sorted paths. Lists are bounded, counts are not."""

    created: Sequence[str] = ()

    modified: Sequence[str] = ()

    deleted: Sequence[str] = ()

    created_count: int = 0

    modified_count: int = 0

    deleted_count: int = 0

    truncated: bool = False
    """Some list is shorter than its count."""

    bulk: Sequence[BulkChange] = ()
    """Directories with too many changes to show one by one, such as .venv. Their paths
    come last in the lists above, and are part of the counts."""


class Skipped(Message):
    """Skipped is a directory entry that a snapshot reports instead of storing."""

    path: str = ""

    kind: str = ""
    """"fifo", "socket", "char device", "block device", "file", "dir", "symlink" or "other"."""

    reason: str = ""
    """Why it was skipped, in words."""


class Dropped(Message):
    """Dropped is a property of a file or directory that a snapshot does not keep."""

    path: str = ""

    what: str = ""
    """"set-id or sticky bits", or which attributes, in words."""


class Snapshot(Message):
    """Snapshot is a committed Merkle tree."""

    digest: str = ""
    """Digest of the root directory: equal trees, equal digests."""

    parent: str = ""
    """Digest of the snapshot that it followed; empty for the first."""

    commit: str = ""
    """Digest of the commit object, which carries the lineage."""

    seq: int = 0
    """Counts commits of the workspace from 1."""

    files: int = 0

    bytes: int = 0

    skipped: Sequence[Skipped] = ()
    """Things that cannot be stored, such as sockets."""

    skipped_count: int = 0

    dropped: Sequence[Dropped] = ()
    """What of stored files and directories is not kept, at most 50 of each kind."""

    dropped_count: int = 0

    unstable: Sequence[str] = ()
    """Up to 50 files that a running execution was writing. Each keeps its last
    committed version, or is absent if it has none."""

    unstable_count: int = 0


class Usage(Message):
    """Usage is what the command and all that it started consumed, until the last of
    its processes was gone; the sandbox's own processes are not in it. Children of
    a process that ignores SIGCHLD count only where a control group has their
    processor time."""

    user_cpu_us: int = 0

    system_cpu_us: int = 0

    max_rss_bytes: int = 0
    """Largest resident set of one process."""

    peak_memory_bytes: int = 0
    """Most memory of all processes together; 0 where no control group measures it."""

    read_bytes: int = 0
    """Bytes that storage had to read for it: not those that the host had in memory."""

    written_bytes: int = 0
    """Bytes that it gave storage to write (page cache that it made dirty)."""

    image_wait_ms: int = 0
    """How long its sandbox waited for files of an image that was loaded on demand."""


class Times(Message):
    """Times."""

    accepted: datetime.datetime | None = None

    started: datetime.datetime | None = None

    ended: datetime.datetime | None = None

    committed: datetime.datetime | None = None


class NetworkFilter(Message):
    """NetworkFilter allows only what both it and the network policy allow."""

    hosts: Sequence[str] = ()
    """At most 256 rules, written like a policy's."""

    addresses: bool = False
    """Also keep the policy's rules for IP addresses, which private hosts need."""

    whole_hosts: bool = False
    """A rule without a port keeps all ports that the policy allows for its host, and a name
    may have the private addresses that the policy lists."""


class Command(Message):
    """Command is what was asked for."""

    shell: str = ""
    """Shell text, when it was started by RunShell with a command."""

    script_path: str = ""

    argv: Sequence[str] = ()
    """Program and arguments of RunCommand."""

    arguments: Sequence[str] = ()

    cwd: str = ""

    timeout_s: int = 0

    network: str = ""
    """Network policy that it ran under."""

    image: str = ""
    """Full name of the image that the request selected, if any."""

    concurrent: bool = False
    """The options of the same names, with the agent's defaults applied."""

    join: str = ""

    checkpoint_every_s: int = 0

    cpus: float = 0.0

    memory_bytes: int = 0

    shm_bytes: int = 0

    volumes: Sequence[str] = ()

    persistent_home: bool = False

    shell_mode: str = ""

    network_filter: NetworkFilter = unset(NetworkFilter)

    instance: str = ""

    user: str = ""

    nodes: int = 0

    rank_table: str = ""

    grace_s: int = 0

    env_names: Sequence[str] = ()
    """Names of the request's variables, sorted. For a command in an instance, the first 100."""

    env: Mapping[str, str] = MappingProxyType({})
    """The variables that record_env named."""

    stdin_bytes: int = 0
    """Size of the request's standard input, which is not recorded."""

    complete: bool = False
    """The runner recorded the three fields above and those below. Older runners did not."""

    require_tier: str = ""

    skills_artifact: str = ""


class EnvironmentUse(Message):
    """EnvironmentUse is what an execution was given."""

    environment_id: str = ""

    name: str = ""

    revision_id: str = ""

    revision: int = 0


class DeviceUse(Message):
    """DeviceUse is a chip that an execution was given, in the order in which the
    sandbox numbers them, from 0."""

    id: str = ""

    kind: str = ""

    model: str = ""

    fault: str = ""
    """Set at the end if the chip had a fault during the lease. The verdict has its owner."""

    fault_code: str = ""
    """The vendor's code of that fault, if known, such as "80E01801" or "Xid 79"."""

    outside_process: bool = False
    """Set at the end if a process outside Skerry used the chip during the lease."""


class WorkloadUse(Message):
    """WorkloadUse is what an execution is of an operator's workload."""

    workload_id: str = ""

    config_path: str = ""

    outputs: Sequence[str] = ()
    """Where its results lie: patterns of paths, and a file that lists paths."""

    output_list: str = ""


class Rank(Message):
    """Rank is one node of a gang."""

    rank: int = 0

    runner: str = ""

    state: str = ""
    """As in Execution."""

    waiting_for: str = ""

    verdict: Verdict = unset(Verdict)

    devices: Sequence[DeviceUse] = ()

    usage: Usage = unset(Usage)

    started: datetime.datetime | None = None

    ended: datetime.datetime | None = None

    changes: Changes = unset(Changes)
    """What a rank other than 0 changed in its copy of the workspace."""

    branch: str = ""
    """Pass it as WorkspaceSelector.branch to read that copy, until it expires."""

    branch_expires: datetime.datetime | None = None


class RankOf(Message):
    """RankOf places an execution in a gang."""

    gang: str = ""
    """The id of rank 0."""

    rank: int = 0

    runner: str = ""
    """The runner of rank 0."""


class Execution(Message):
    """Execution is the durable record of one command."""

    id: str = ""

    agent: str = ""

    runner: str = ""

    workspace: str = ""

    state: str = ""
    """"queued", "running", "completed", "failed", "cancelled" or "unknown"."""

    verdict: Verdict = unset(Verdict)
    """Set once the execution is terminal."""

    stdout: Output = unset(Output)

    stderr: Output = unset(Output)

    changes: Changes = unset(Changes)
    """What the execution changed in the workspace. Set once terminal and committed."""

    snapshot: Snapshot = unset(Snapshot)
    """The workspace snapshot committed at its end."""

    tier: str = ""
    """Sandbox tier it ran under."""

    usage: Usage = unset(Usage)

    times: Times = unset(Times)

    command: Command = unset(Command)

    idempotency_key: str = ""

    epoch: int = 0
    """Epoch of the workspace under which it was accepted."""

    queue_position: int = 0
    """Position in the workspace's queue while queued, from 1."""

    problem: str = ""
    """What keeps it from becoming terminal though its command ended: a failed
    commit of its workspace, and how to go on."""

    interactive: bool = False
    """It takes input by WriteInput."""

    terminal: bool = False
    """It has a terminal."""

    input_accepted: int = 0
    """Bytes of input so far, where interactive: the offset of the next WriteInput."""

    backend: str = ""
    """Who made the sandbox: "bubblewrap" or "containerd"."""

    environment: EnvironmentUse = unset(EnvironmentUse)
    """What it was given of an environment; unset: nothing."""

    devices: Sequence[DeviceUse] = ()
    """Accelerator chips that it has, or had."""

    waiting_for: str = ""
    """What it waits for while queued: another execution, devices or resources."""

    workload: WorkloadUse = unset(WorkloadUse)
    """Set when it runs a workload of the operator's."""

    overlapping: Sequence[str] = ()
    """Up to 100 other executions that ran in the workspace at the same time. Their
    files, and concurrent file writes, may be among changes."""

    checkpoint: Snapshot = unset(Snapshot)
    """The latest snapshot that checkpoint_every committed."""

    output_ref: str = ""
    """Pass it to ReadOutput to search or page through all retained output."""

    pid: int = 0
    """Its process ID in an instance, or 0 before it starts. A command with devices has processes
    of its own, and gets a number that no process has."""

    ranks: Sequence[Rank] = ()
    """The ranks of a gang, in order. The record is otherwise that of rank 0, except for
    the state, the verdict and the output, which are the whole gang's."""

    rank_of: RankOf = unset(RankOf)
    """Set for a rank other than 0. Only an admin's list of all executions shows these."""

    image_id: str = ""
    """Set at the end: the ID of the image, if it came from the runner's store."""

    emulated: str = ""
    """Its image's architecture, such as "amd64", if the runner emulates that. Empty if it runs natively."""

    wait_position: int = 0
    """While queued: its position from 1 in the queue that it waits in, or 0 if that is unknown."""

    wants: str = ""
    """While queued: what it asks for, such as "2 chips on each of 4 runners"."""


class RunShellResponse(Message):
    """RunShellResponse."""

    execution: Execution = unset(Execution)


class TerminalOptions(Message):
    """TerminalOptions are how a terminal begins."""

    rows: int = 0
    """1..1000; 0: 24."""

    cols: int = 0
    """1..1000; 0: 80."""

    term: str = ""
    """The variable TERM: 1..64 characters of A-Z a-z 0-9 . _ + -. Empty: "xterm"."""


class Interactive(Message):
    """Interactive says how input reaches a running command: one of the two."""

    stdin: bool = False
    """A pipe."""

    terminal: TerminalOptions = unset(TerminalOptions)
    """A terminal, which is all three standard streams of the command; its output
    is all on "stdout"."""


class RunOptions(Message):
    """RunOptions are what RunShell and RunCommand have in common."""

    runner: str = ""
    """Use the agent's workspace on this runner, and run there. Empty: the agent's usual
    workspace, which may visit another runner for the command."""

    cwd: str = ""
    """Working directory relative to the workspace root; empty: the root."""

    wait_ms: int | None = None
    """How long the answer may be held back, 0..30000. Unset: 10000. The end of
    the wait does not stop the process."""

    background: bool = False
    """Answer at once, as wait_ms = 0."""

    timeout_s: int = 0
    """Wall-clock limit in seconds; 0: the runner's default. In an instance, a longer one than
    the runner allows means its longest."""

    idempotency_key: str = ""
    """Same key, same agent: at most one execution; a repeat gets the first one.
    1..128 characters of A-Z a-z 0-9 . _ : -"""

    network: str = ""
    """Network policy of the runner by name, of those that the token may name.
    "none": no network. Empty: the runner's default, which is "none" unless its
    operator chose another."""

    env: Mapping[str, str] = MappingProxyType({})
    """Additional environment variables."""

    stdin: bytes = b""
    """Standard input; empty: /dev/null. At most 1 MiB."""

    require_tier: str = ""
    """Require at least this sandbox tier; the request fails when the runner has less."""

    interactive: Interactive = unset(Interactive)
    """Set: standard input is written while the command runs, by WriteInput."""

    environment_id: str = ""
    """Name or ID of the environment that the command sees, read-only, at /opt/env: the
    revision that is its head when the call is accepted."""

    npu: int = 0
    """Accelerator chips that the command has for itself; it waits until as many are
    free at once. 0: none."""

    npu_kind: str = ""
    """Kind of these chips, such as "ascend" or "nvidia"; empty: any, all of one kind."""

    runner_selector: Sequence[str] = ()
    """The command runs only on a runner whose labels meet each condition: "k=v", "k!=v"
    or "k in (v, w)". At most 16."""

    first_use: bool = False
    """The idempotency key was made for this call, and no earlier call had it. Such a
    call goes on while a runner that had the workspace before is away, where
    others are refused with OUTCOME_UNKNOWN, as that runner may know their key.
    Never set it in a repetition."""

    image: str = ""
    """Container image to run in: one that the runner's operator allows or, with bubblewrap, the agent's own. The
    execution stays queued while the runner pulls it. Empty: the runner's default."""

    concurrent: bool | None = None
    """Start immediately on the live files, beside whatever runs, and block no later
    call. Unset uses the agent's default."""

    join: str = ""
    """Id of a running execution of this workspace whose loopback interface to share.
    Implies concurrent."""

    checkpoint_every: str = ""
    """Commit the workspace's stable files at this interval while the command runs,
    such as "10m". At least 1s; "0" turns the agent's default off."""

    cpus: float = 0.0
    """CPUs to reserve, and the command's limit. 0 uses the default."""

    memory: str = ""
    """Memory to reserve, and the command's limit, such as "32G"."""

    shm: str = ""
    """Size of /dev/shm, such as "8G"."""

    volumes: Sequence[str] = ()
    """Names of volumes to mount at /data/NAME."""

    persistent_home: bool | None = None
    """Keep HOME on the runner's disk between commands. Unset uses the agent's default."""

    shell_mode: str = ""
    """"strict" runs bash with -euo pipefail; "plain" runs ordinary bash. Empty uses the
    agent's default, or strict. RunCommand ignores it."""

    skills_artifact: str = ""
    """Name of an artifact to mount at /skills instead of the project's published skills:
    a tar archive with one directory per skill."""

    network_filter: NetworkFilter = unset(NetworkFilter)
    """Narrows the network policy for this command."""

    kill_on_exit: bool = False
    """Kill background processes as soon as the main process exits. Otherwise they have
    500 ms to finish."""

    instance: str = ""
    """ID of the instance to run in. The command is concurrent, its shell is plain, its
    background processes stay, and cwd may be absolute. Network, mounts and limits are the
    instance's."""

    user: str = ""
    """In an instance, the user to run as: USER or USER:GROUP, by name or number."""

    nodes: int = 0
    """Run the command on this many runners, as a gang. Each rank gets the chips, CPUs and memory
    of the request. More than 1 needs a network policy that gives the host's network."""

    rank_table: str = ""
    """Give each rank an HCCL rank table of this version, "1.0" or "1.2", in RANK_TABLE_FILE."""

    grace: str = ""
    """Time from SIGTERM to SIGKILL when the command is stopped, such as "2m". Its main process
    gets SIGTERM first, and the others after that has ended. At least 1s, and at most the
    runner's max_grace; "0" turns the agent's default off."""

    wait_for_reader: bool = False
    """Slow the command down instead of dropping output that a caller of FollowExecutionLogs has
    not read. Without a follower, it waits 30 s for one. Gangs and runners before API level 5
    ignore it, so still check dropped_bytes."""

    record_env: Sequence[str] = ()
    """Names in env whose values are not secret. The record and an artifact's recipe have these
    values, and only the names of the other variables."""

    read_only_volumes: bool = False
    """Mount all volumes read-only, also writable ones."""

    detached: bool = False
    """Nobody waits for the result of this command in an instance. A requested stop is then no deadline, unless a read of the image waits."""


class RunCommandResponse(Message):
    """RunCommandResponse."""

    execution: Execution = unset(Execution)


class GetExecutionResponse(Message):
    """GetExecutionResponse."""

    execution: Execution = unset(Execution)


class ListExecutionsResponse(Message):
    """ListExecutionsResponse."""

    executions: Sequence[Execution] = ()

    next_page_token: str = ""

    unreachable_runners: Sequence[str] = ()
    """Runners whose executions are missing from this page: unreachable, or too old for the request."""


class LogRecord(Message):
    """LogRecord is one piece of output as it arrived."""

    cursor: int = 0

    stream: str = ""
    """"stdout" or "stderr"."""

    time: datetime.datetime | None = None

    data: bytes = b""
    """Raw bytes; a character may be split between two records."""


class ReadExecutionLogsResponse(Message):
    """ReadExecutionLogsResponse."""

    records: Sequence[LogRecord] = ()

    next_cursor: int = 0

    dropped_bytes: int = 0
    """Bytes between cursor and next_cursor that retention no longer has."""

    end: bool = False
    """The execution has ended and nothing follows next_cursor."""

    state: str = ""


class FollowExecutionLogsResponse(Message):
    """FollowExecutionLogsResponse."""

    records: Sequence[LogRecord] = ()

    next_cursor: int = 0

    dropped_bytes: int = 0

    end: bool = False

    execution: Execution = unset(Execution)
    """Set with end: the terminal execution."""

    problem: str = ""
    """Why the execution does not finish although its command has ended. Sent when it changes."""


class CancelExecutionResponse(Message):
    """CancelExecutionResponse."""

    execution: Execution = unset(Execution)


class WriteInputResponse(Message):
    """WriteInputResponse."""

    accepted: int = 0
    """All bytes of input so far: the offset to go on at."""

    written: int = 0
    """How many bytes of data are among them, from its first. Fewer than all: the
    command does not read, or another writer was faster; send the rest again."""

    closed: bool = False
    """No more input is taken: it was closed, the command closed its side, or has ended."""


class ResizeTerminalResponse(Message):
    """ResizeTerminalResponse."""


class FileInfo(Message):
    """FileInfo describes one entry of a committed snapshot."""

    path: str = ""
    """Workspace-relative. Bytes that are no UTF-8 are shown as U+FFFD; raw_path has them."""

    type: str = ""
    """"file", "dir" or "symlink"."""

    size: int = 0

    mtime: datetime.datetime | None = None

    mode: int = 0
    """Permission bits."""

    symlink_target: str = ""

    digest: str = ""
    """"sha256:..." of a file's content."""

    raw_path: bytes = b""
    """Set only when path is not UTF-8."""


class ListFilesResponse(Message):
    """ListFilesResponse."""

    files: Sequence[FileInfo] = ()

    next_page_token: str = ""

    snapshot: str = ""

    running_executions: Sequence[str] = ()
    """Executions whose changes this committed read may lack. Set live to see them."""


class ReadFileResponse(Message):
    """ReadFileResponse."""

    file: FileInfo = unset(FileInfo)

    text: str = ""

    offset: int = 0

    lines: int = 0

    next_offset: int = 0
    """Line to continue at; 0 at the end of the file."""

    binary: bool = False

    media_type: str = ""

    omitted_bytes: int = 0
    """Bytes of an over-long line that were left out of text."""

    snapshot: str = ""

    running_executions: Sequence[str] = ()
    """Executions whose changes this committed read may lack. Set live to see them."""

    encoding: str = ""
    """Encoding from which text was decoded. Empty for a binary file."""

    encoding_guessed: bool = False
    """The content also fits other encodings."""

    line_ending: str = ""
    """"crlf" or "cr" if the file has such line endings. text has LF in their place."""

    media: Media = unset(Media)
    """Set if the request asked for it."""


class WriteFileResponse(Message):
    """WriteFileResponse."""

    bytes_written: int = 0

    file: FileInfo = unset(FileInfo)

    snapshot: Snapshot = unset(Snapshot)


class ArchiveSummary(Message):
    """ArchiveSummary says what an archive upload or download copies and leaves out."""

    entries: int = 0
    """Files, directories and symlinks that are copied."""

    file_bytes: int = 0
    """Total size of those files."""

    skipped: Sequence[Skipped] = ()
    """The first 100 entries that are left out."""

    skipped_count: int = 0
    """A skipped directory counts once."""


class UploadFileResponse(Message):
    """UploadFileResponse."""

    bytes_written: int = 0

    file: FileInfo = unset(FileInfo)
    """Unset for an archive."""

    snapshot: Snapshot = unset(Snapshot)

    archive: ArchiveSummary = unset(ArchiveSummary)
    """Set for an archive."""

    kept_times: bool | None = None
    """Set if keep_times was applied. A runner of release 0.7 or earlier ignores that option."""


class ManifestEntry(Message):
    """ManifestEntry has what is needed to compare an entry with another copy of it."""

    path: bytes = b""
    """Relative to the requested directory."""

    type: str = ""
    """"file", "dir" or "symlink"."""

    mode: int = 0
    """Permission bits."""

    size: int = 0

    sha256: bytes = b""
    """SHA-256 of a file's content."""

    symlink_target: bytes = b""

    sensitive: bool = False
    """The entry may hold credentials. Only its path and type are set, and its contents are left out."""

    ignored: bool = False
    """The directory's contents are left out because of skip_ignored."""

    modified_ns: int = 0
    """Time of the last change, in nanoseconds since 1970."""


class IgnoreFile(Message):
    """IgnoreFile is a .gitignore file."""

    directory: bytes = b""
    """Its workspace-relative directory. Empty: the root."""

    text: bytes = b""


class DownloadFileResponse(Message):
    """DownloadFileResponse."""

    header: FileInfo = unset(FileInfo)

    data: bytes | None = None

    archive: ArchiveSummary = unset(ArchiveSummary)
    """Set with the header when the data is an archive."""

    running_executions: Sequence[str] = ()
    """Executions whose changes this committed read may lack. Set live to see them."""

    manifest: Sequence[ManifestEntry] = ()
    """The next entries of a manifest, parents before children."""

    ignore_files: Sequence[IgnoreFile] = ()
    """The .gitignore files in, below and above the directory of a manifest."""

    snapshot: str = ""
    """Set with the header of a manifest: the snapshot that it describes."""


class DeleteFileResponse(Message):
    """DeleteFileResponse."""

    snapshot: Snapshot = unset(Snapshot)
    """The new head; unset when the workspace needs repair, which commits."""

    changes: Changes = unset(Changes)


class Revision(Message):
    """Revision is one commit in a workspace's history."""

    snapshot: Snapshot = unset(Snapshot)

    time: datetime.datetime | None = None

    source_kind: str = ""
    """"execution", "checkpoint", "write", "edit", "upload", "restore", "delete", "repair", "transfer", "artifact" (a copy of one), "fork", "rerun" (a repeated change), "adoption" (by another runner) or "recovery" (what a crash left uncommitted)."""

    source: str = ""
    """Id of the execution, the transfer or the artifact's version, the path written, or the snapshot restored and the path."""

    overlapping: Sequence[str] = ()
    """Other executions that were running, whose files the commit may include."""


class FileRevision(Message):
    """FileRevision is a commit that changed a path."""

    change: str = ""
    """"created", "modified", "deleted", or "kept": the oldest commit that is kept
    has the path, and what changed it is not known any more."""

    file: FileInfo = unset(FileInfo)
    """What the path was afterwards; unset when it was deleted."""

    previous_digest: str = ""
    """Digest of the file before; empty when it was no file."""

    revision: Revision = unset(Revision)


class FileHistoryResponse(Message):
    """FileHistoryResponse."""

    revisions: Sequence[FileRevision] = ()

    next_page_token: str = ""
    """Set when older commits were not looked at; a page may be empty and yet have
    a next one, since one call looks at 2000 commits at most."""


class EditFileResponse(Message):
    """EditFileResponse."""

    replacements: int = 0

    file: FileInfo = unset(FileInfo)

    snapshot: Snapshot = unset(Snapshot)


class GrepMatch(Message):
    """GrepMatch is a line that matches."""

    path: str = ""

    line: int = 0
    """1-based."""

    text: str = ""
    """The line without its end; of a long one 500 bytes around the first match."""

    omitted_bytes: int = 0
    """Bytes of the line that are not in text."""

    raw_path: bytes = b""
    """Set only when path is not UTF-8."""


class GrepFilesResponse(Message):
    """GrepFilesResponse."""

    matches: Sequence[GrepMatch] = ()
    """In order of path and line."""

    next_page_token: str = ""
    """Set when there are more matches, or not all files were searched."""

    snapshot: str = ""

    searched_files: int = 0
    """Files of this page that were searched, and that were left out as binary."""

    binary_files: int = 0

    running_executions: Sequence[str] = ()
    """Executions whose changes this committed read may lack. Set live to see them."""


class GlobFilesResponse(Message):
    """GlobFilesResponse."""

    files: Sequence[FileInfo] = ()
    """Files and symlinks, newest first; of the same time in order of path."""

    total: int = 0
    """How many match in all; more than there are files when the limit left some out."""

    snapshot: str = ""

    running_executions: Sequence[str] = ()
    """Executions whose changes this committed read may lack. Set live to see them."""


class ExecutionOrigin(Message):
    """ExecutionOrigin."""

    execution_id: str = ""

    command: Command = unset(Command)

    environment: EnvironmentUse = unset(EnvironmentUse)

    runner: str = ""

    state: str = ""


class TransferOrigin(Message):
    """TransferOrigin is where a transfer took a file from; its provenance there
    goes on. Only transfer_id is set when the transfer's record is gone."""

    transfer_id: str = ""

    source_workspace: str = ""

    source_runner: str = ""

    source_path: str = ""

    source_snapshot: str = ""


class FileOrigin(Message):
    """FileOrigin is a commit that changed a file, and what is known of its maker."""

    revision: FileRevision = unset(FileRevision)

    execution: ExecutionOrigin = unset(ExecutionOrigin)
    """Set where an execution made it whose record is still there."""

    transfer: TransferOrigin = unset(TransferOrigin)
    """Set where a transfer brought it."""

    artifact: ArtifactReference = unset(ArtifactReference)
    """Set where it is a copy of an artifact's version."""

    artifact_versions: Sequence[ArtifactReference] = ()
    """Versions of artifacts that have these bytes, at most 10."""

    overlapping: Sequence[ExecutionOrigin] = ()
    """Executions that may have made the change, when its author is not certain.
    execution is then unset."""

    expired: Sequence[str] = ()
    """What the runner no longer has of the origin: "history", "execution" or "environment"."""


class GetFileProvenanceResponse(Message):
    """GetFileProvenanceResponse."""

    file: FileInfo = unset(FileInfo)
    """The file as it is in the head; unset when it is not there."""

    source: str = ""
    """What made it so: Revision.source_kind, or "overlapping" if several executions ran, or "unknown" where the history that is
    kept does not tell. Of the first page alone."""

    revisions: Sequence[FileOrigin] = ()
    """Newest first."""

    next_page_token: str = ""
    """As of FileHistory."""


class WorkspaceUsage(Message):
    """WorkspaceUsage is what the head holds and may hold. Sizes are those of the
    files, before deduplication and compression. A limit of 0 is none."""

    bytes: int = 0

    entries: int = 0
    """Files, directories and symlinks."""

    max_bytes: int = 0

    max_entries: int = 0

    over: str = ""
    """"workspace_bytes" or "workspace_entries" when the head is over it."""


class Replication(Message):
    """Replication is how a workspace's head is copied, and how far."""

    policy: str = ""
    """In force: "none", "on_commit" or "interval"."""

    interval_s: int = 0

    target: str = ""
    """Asked for; empty: any."""

    runner: str = ""
    """Runner that has the replica; empty: none."""

    digest: str = ""

    seq: int = 0

    time: datetime.datetime | None = None

    environments_digest: str = ""
    """As in Workspace, for the environments that the replica has."""

    damage: str = ""
    """Describes damage in the replica that is not repaired yet. Meanwhile the replica counts
    as behind: digest, seq and environments_digest are unset."""


class Workspace(Message):
    """Workspace is the persistent directory of one agent on one runner."""

    id: str = ""

    agent: str = ""

    runner: str = ""

    epoch: int = 0

    head: Snapshot = unset(Snapshot)
    """Latest committed snapshot; unset before the first."""

    state: str = ""
    """"ready", "needs_repair", "restoring" (after it was assigned anew) or "fenced" (a branch);
    in lists also "unreachable" (its runner is not connected) and "lost" (its runner was removed or lost the data)."""

    detail: str = ""
    """Why it is not ready. If it is ready: the files that its snapshot lacks, if any."""

    usage: WorkspaceUsage = unset(WorkspaceUsage)
    """Where the runner was not asked, it has only bytes and entries, as last reported."""

    replication: Replication = unset(Replication)

    environments_digest: str = ""
    """Changes whenever the workspace's environments change. Empty if it has none."""

    deletion_id: str = ""
    """The deletion that will remove it, during the undo period."""

    dormant: bool = False
    """Its directory was dropped while idle, and is restored on the next use. Unset where the runner was not asked."""

    damage: str = ""
    """Describes damage in its snapshots or environments that is not repaired yet."""

    visiting: str = ""
    """The runner that it is visiting, or empty. The name in `runner` selects it meanwhile."""


class AllowedCommand(Message):
    """AllowedCommand."""

    argv: Sequence[str] = ()

    glob: bool = False
    """In each argument, * and ? are wildcards, which never match a leading "-". A final
    argument ** matches any further arguments."""


class ToolPolicy(Message):
    """ToolPolicy restricts a token and all tokens created with it. An empty list does not
    restrict. Tool names may contain *. With tools, denied_tools, approval_tools or
    parameters, the token works only through MCP."""

    tools: Sequence[str] = ()

    denied_tools: Sequence[str] = ()

    approval_tools: Sequence[str] = ()
    """An admin must approve each call of these."""

    allowed_commands: Sequence[AllowedCommand] = ()
    """The only commands that the token may run."""

    allowed_domains: Sequence[str] = ()
    """Hosts that the web tools may reach: a name or *.suffix."""

    parameters: Mapping[str, str] = MappingProxyType({})
    """JSON values by TOOL.PARAMETER that override the model's. Only an admin can set them."""


class Token(Message):
    """Token."""

    id: str = ""

    role: str = ""

    subject: str = ""

    project: str = ""

    description: str = ""

    created: datetime.datetime | None = None

    expires: datetime.datetime | None = None

    revoked: datetime.datetime | None = None

    network_policies: Sequence[str] = ()

    permissions: Sequence[str] = ()
    """Empty: all except "host-ports"."""

    runners: Sequence[str] = ()
    """Empty: all."""

    parent: str = ""
    """The token that made it."""

    policy: ToolPolicy = unset(ToolPolicy)
    """Its own policy, without those that it inherits."""


class ForkAgentResponse(Message):
    """ForkAgentResponse."""

    agent: Agent = unset(Agent)

    workspace: Workspace = unset(Workspace)

    token: Token = unset(Token)

    secret: str = ""
    """The child's bearer secret. It is returned only once."""


class ClaimHostPortsResponse(Message):
    """ClaimHostPortsResponse."""

    runner: str = ""

    addresses: Sequence[str] = ()
    """Where the instance reaches the ports, as HOST:PORT. Empty if it does not run yet."""


class TunnelFrame(Message):
    """TunnelFrame is one event of a connection or an instance. A frame for a connection that has ended is ignored."""

    connection: int = 0
    """The runner numbers the connections of a tunnel, from 1. It is 0 for a notice."""

    instance_id: str = ""
    """Set in a connection's first frame, and in a notice."""

    port: int = 0

    data: bytes = b""
    """Each side may send 131072 bytes, plus the credit that it has received."""

    credit: int = 0

    end: bool = False
    """The sender has no more data. The other direction continues."""

    abort: bool = False
    """The connection was broken off."""

    notice: str = ""
    """"closed_port" or "too_many" for a connection that was refused, or "gone" if the runner no longer has the instance."""


class ReadHostTunnelResponse(Message):
    """ReadHostTunnelResponse comes at least every 15 seconds, and may be empty."""

    tunnel_id: str = ""
    """Set in the first message."""

    ready: bool = False
    """Set in the second, when WriteHostTunnel has reached the runner."""

    frames: Sequence[TunnelFrame] = ()


class WriteHostTunnelResponse(Message):
    """WriteHostTunnelResponse."""


class HealthCheck(Message):
    """HealthCheck is a command that runs repeatedly in an instance, as Docker's HEALTHCHECK does."""

    test: Sequence[str] = ()
    """["CMD", PROGRAM, ARGS...], ["CMD-SHELL", TEXT] or ["NONE"]. Exit code 0 means healthy."""

    interval_ms: int = 0
    """Time between checks, and the limit of each. 0: 30 seconds."""

    timeout_ms: int = 0

    start_period_ms: int = 0
    """Failures do not count for this long after a start, until a check has passed."""

    start_interval_ms: int = 0
    """Time between checks in that period. 0: 5 seconds."""

    retries: int = 0
    """Consecutive failures that make it unhealthy. 0: 3."""


class ImageConfig(Message):
    """ImageConfig holds the defaults of an image's commands."""

    env: Sequence[str] = ()
    """NAME=VALUE pairs."""

    user: str = ""

    workdir: str = ""

    entrypoint: Sequence[str] = ()
    """An instance runs them only as its main process."""

    cmd: Sequence[str] = ()

    labels: Mapping[str, str] = MappingProxyType({})

    shell: Sequence[str] = ()
    """For builds on this image: the program and arguments that run the shell form of RUN, and
    the instructions that run first. A runner before API level 5 drops both, as its response shows."""

    on_build: Sequence[str] = ()

    stop_signal: str = ""
    """STOPSIGNAL and HEALTHCHECK. A runner before API level 5 drops these too."""

    health_check: HealthCheck = unset(HealthCheck)

    exposed_ports: Sequence[str] = ()
    """EXPOSE, as PORT/PROTOCOL, and VOLUME. They are kept for clients, and dropped likewise."""

    volumes: Sequence[str] = ()


class Image(Message):
    """Image is a stored root file system with its configuration."""

    id: str = ""
    """"sha256:" and the digest of its manifest."""

    names: Sequence[str] = ()

    agent: str = ""
    """Its owner. Empty for an image from a registry."""

    runners: Sequence[str] = ()
    """Runners that have it."""

    architecture: str = ""
    """Such as "amd64" or "arm64"."""

    size_bytes: int = 0
    """Stored size of all layers, and of those that its parent lacks."""

    own_bytes: int = 0

    parent: str = ""
    """For a snapshot, the ID of the instance's image."""

    config: ImageConfig = unset(ImageConfig)

    created: datetime.datetime | None = None

    last_used: datetime.datetime | None = None

    host_system: bool = False
    """It is a snapshot of an instance without an image, and has only HOME and /tmp."""

    incomplete_on: Sequence[str] = ()
    """Those of runners that load it on demand, and do not have all of its files yet."""


class PullImageResponse(Message):
    """PullImageResponse."""

    image: Image = unset(Image)

    already_stored: bool = False
    """With if_missing: the runner already had the image."""


class UploadImageResponse(Message):
    """UploadImageResponse."""

    image: Image = unset(Image)

    earlier_names: Sequence[str] = ()
    """Those of the image's names that the upload did not give, because it had them before."""


class ListImagesResponse(Message):
    """ListImagesResponse."""

    images: Sequence[Image] = ()

    unreachable_runners: Sequence[str] = ()

    truncated: bool = False
    """Older images were left out."""

    pull_waiting_for: str = ""
    """Why a pull of the requested image waits for its registry, if one does."""

    missing_id: str = ""
    """The ID that the requested name means, if no runner that was asked has that image."""

    unreachable_holder: str = ""
    """With missing_id: a runner that may have the image, and is not connected."""


class TagImageResponse(Message):
    """TagImageResponse."""

    image: Image = unset(Image)


class DeleteImageResponse(Message):
    """DeleteImageResponse."""

    freed_bytes: int | None = None
    """Disk space that the call freed, on all runners together. Unset before API level 7."""

    unmeasured_runners: Sequence[str] = ()
    """Runners that freed_bytes leaves out, because they did not report a figure."""


class InboxEntry(Message):
    """InboxEntry."""

    seq: int = 0
    """Number in this inbox: a cursor."""

    time: datetime.datetime | None = None

    kind: str = ""
    """"execution_end", "environment_end", "timer", "transfer_end", "workspace_lost", "workspace_restored", "workspace_pruned", "workspace_away", "executions_lost" or "instances_lost"."""

    text: str = ""

    id: str = ""
    """The execution, revision, timer or transfer."""


class ReadInboxResponse(Message):
    """ReadInboxResponse."""

    entries: Sequence[InboxEntry] = ()

    next_cursor: int = 0
    """To give as after, once these entries are dealt with."""

    dropped: int = 0
    """Entries removed unread, ever, since more than 1000 were waiting."""

    more: bool = False
    """More follow."""


class WatchInboxResponse(Message):
    """WatchInboxResponse."""

    entries: Sequence[InboxEntry] = ()

    next_cursor: int = 0

    dropped: int = 0


class InstanceFile(Message):
    """InstanceFile describes one file, without following a symbolic link."""

    name: str = ""

    type: str = ""
    """"file", "directory", "symlink" or "other"."""

    size: int = 0

    mode: int = 0
    """Permission, set-id and sticky bits."""

    uid: int = 0

    gid: int = 0

    modified: datetime.datetime | None = None

    target: str = ""
    """Target of a symbolic link."""

    owner: str = ""
    """Names of uid and gid in the instance, or else the numbers."""

    group: str = ""

    attributes: Mapping[str, str] = MappingProxyType({})
    """Extended attributes of the namespace "user.", without that prefix: text, up to 4 KiB in all."""

    resolved: InstanceFile | None = None
    """What a symbolic link leads to, if that exists. Its name is the absolute path without links."""


class ListInstanceFilesResponse(Message):
    """ListInstanceFilesResponse."""

    file: InstanceFile = unset(InstanceFile)
    """What path leads to. Its name is the absolute path."""

    entries: Sequence[InstanceFile] = ()
    """Sorted by name."""

    truncated: bool = False
    """More entries follow."""


class DownloadInstanceFileResponse(Message):
    """DownloadInstanceFileResponse."""

    data: bytes = b""


class CopyQuery(Message):
    """CopyQuery selects a part of a copy. The data has the format of skerry docker."""

    volume: str = ""
    """The named_volume of a mount that has copy set."""

    paths: Sequence[bytes] = ()
    """Relative paths of the trees to list. Empty: send the volume's identity."""

    content: bool = False
    """Send the content of the regular files at those paths instead."""


class WriteInstanceFileResponse(Message):
    """WriteInstanceFileResponse."""

    size: int = 0
    """Bytes received."""

    path: str = ""
    """The absolute path."""


class UploadInstanceFileResponse(Message):
    """UploadInstanceFileResponse."""

    size: int = 0
    """Bytes received."""

    path: str = ""
    """The absolute path."""


class ChangeInstanceFileResponse(Message):
    """ChangeInstanceFileResponse."""

    file: InstanceFile = unset(InstanceFile)
    """The new directory or the moved file. Its name is the absolute path."""


class InstanceFileEvent(Message):
    """InstanceFileEvent is one change below a watched directory."""

    name: str = ""
    """Relative to the directory."""

    type: str = ""
    """"create", "write", "remove", "rename" or "chmod"."""

    file: InstanceFile = unset(InstanceFile)
    """Set on request, if the file existed. Its name is the absolute path."""


class WatchInstanceFilesResponse(Message):
    """WatchInstanceFilesResponse."""

    watch_id: str = ""

    events: Sequence[InstanceFileEvent] = ()


class InstanceFault(Message):
    """InstanceFault says that an instance's results may not be its task's."""

    cause: str = ""
    """One of the cluster's causes, such as "drain" or "host_memory"."""

    detail: str = ""

    time: datetime.datetime | None = None


class StartTimes(Message):
    """StartTimes divides the duration of a start."""

    queue_ms: int = 0
    """Waiting for a runner with capacity, for the client's files and for the workspace."""

    pull_ms: int = 0
    """Getting the image from a registry or another runner."""

    unpack_ms: int = 0

    boot_ms: int = 0
    """Making the sandbox, until it accepts commands."""


class InstanceRecord(Message):
    """InstanceRecord is what the history keeps of an instance. Fields without a comment are as in Instance."""

    id: str = ""
    """A start that no runner accepted has an id too, but no runner."""

    agent: str = ""

    runner: str = ""

    pool: str = ""
    """The pool, if the runner is a pilot."""

    name: str = ""
    """The container's name, if it has one."""

    image: str = ""
    """The image or template, as the user named it."""

    labels: Mapping[str, str] = MappingProxyType({})
    """Its labels, up to 4 KiB in all. The longest are left out first."""

    idempotency_key: str = ""

    created: datetime.datetime | None = None

    stopped: datetime.datetime | None = None

    exit_code: int | None = None

    end_owner: str = ""

    end_cause: str = ""

    detail: str = ""

    fault: InstanceFault = unset(InstanceFault)

    start_times: StartTimes = unset(StartTimes)

    changed: datetime.datetime | None = None
    """Orders the versions of the record."""

    replaced: bool = False
    """Another instance took the place of this failed start. Lists leave it out."""

    assumed: bool = False
    """The end is assumed, because the runner is down. The runner's own record replaces it if the runner returns."""

    emulated: str = ""

    emulated_timeouts: int = 0

    emulated_kills: int = 0

    suspicions: Sequence[Suspicion] = ()


class ListInstanceHistoryResponse(Message):
    """ListInstanceHistoryResponse."""

    records: Sequence[InstanceRecord] = ()

    next_page_token: str = ""

    total: int = 0
    """On the first page: how many records match without only_faults, and how many of those have a fault."""

    faults: int = 0

    unreachable_runners: Sequence[str] = ()
    """On the first page: runners that may have newer records."""

    kept_since: datetime.datetime | None = None
    """Older records have been deleted."""

    emulated: int = 0
    """On the first page: how many of total were emulated, how many of those reached their own timeout or have
    emulated_timeouts, and how many of the rest have emulated_kills."""

    emulated_timeouts: int = 0

    emulated_kills: int = 0

    suspected: int = 0
    """On the first page: how many of total have a suspicion and no fault, and how many of those have one with a deadline."""

    suspected_deadlines: int = 0


class ReportInstanceFaultResponse(Message):
    """ReportInstanceFaultResponse."""


class AwaitPilotResponse(Message):
    """AwaitPilotResponse."""


class RestoreInstanceResponse(Message):
    """RestoreInstanceResponse."""


class WaitingStart(Message):
    """WaitingStart describes an agent's starts that wait for the same thing."""

    agent: str = ""

    kind: str = ""
    """"instance", or "workspace" for a call that needs the agent's workspace on a pilot,
    such as a change of an environment."""

    count: int = 0

    since: datetime.datetime | None = None
    """When the oldest began to wait."""

    waiting_for: str = ""
    """For a pool, this includes the scheduler's reason."""

    position: int = 0
    """That of the oldest, from 1, among the waiting starts of all agents. It is 0 for a workspace."""

    wants: str = ""
    """What each asks for, such as "1 place, 2 GiB"."""


class ListWaitingStartsResponse(Message):
    """ListWaitingStartsResponse."""

    starts: Sequence[WaitingStart] = ()
    """Oldest first."""


class GrepInstanceFilesResponse(Message):
    """GrepInstanceFilesResponse."""

    matches: Sequence[GrepMatch] = ()
    """In order of path and line. Paths are absolute."""

    next_page_token: str = ""
    """Set when there are more matches, or not all files were searched."""

    searched_files: int = 0
    """Files of this page that were searched, and that were left out as binary."""

    binary_files: int = 0


class MainProcess(Message):
    """MainProcess is what an instance runs. Without any field, it is the image's ENTRYPOINT and CMD."""

    entrypoint: Sequence[str] = ()
    """Replaces ENTRYPOINT, and drops the image's CMD. One empty string removes it."""

    cmd: Sequence[str] = ()
    """Replaces CMD."""

    stop_signal: str = ""
    """What a stop sends first, such as "SIGINT". Empty: the image's STOPSIGNAL, or SIGTERM."""

    stop_timeout_s: int | None = None
    """Seconds from that signal to SIGKILL, lowered to the runner's max_grace. Unset: 10."""

    interactive: Interactive = unset(Interactive)
    """Set: its standard input is written by WriteInput."""

    npu: int = 0
    """Chips that it holds, as a command does. The instance is starting while it waits for them."""

    wait_for_reader: bool = False
    """As in RunOptions."""


class InstanceMount(Message):
    """InstanceMount has exactly one of named_volume, volume, host_path, image, tmpfs and null_device."""

    path: str = ""
    """Where the instance sees it."""

    read_only: bool = False

    named_volume: str = ""
    """One of the agent's named volumes. The first mount creates it, and later ones run on its runner."""

    volume: str = ""
    """A volume of the runner."""

    subpath: str = ""
    """A directory or file that exists in either kind of volume or in the image, as a relative path."""

    no_copy: bool = False
    """Do not give an empty named volume the image's files."""

    host_path: str = ""
    """A directory or file of the runner's host, which the spec's bind_grant must allow."""

    tmpfs: bool = False
    """A directory in memory that is empty at each start."""

    tmpfs_options: str = ""
    """Its options, as for docker run --tmpfs, such as "size=64m,mode=700,exec"."""

    null_device: bool = False
    """Mount /dev/null, which hides a file."""

    copy: bool = False
    """named_volume is a copy of a client's files, as skerry docker makes them. Each runner has its own
    volume of that name, which is not listed, and is deleted with the last instance that mounts it."""

    image: str = ""
    """An image, as in InstanceSpec. It is always read-only, and all instances share its files."""


class Ulimit(Message):
    """Ulimit is a resource limit, in the units of setrlimit(2)."""

    name: str = ""
    """Such as "nofile" for RLIMIT_NOFILE."""

    soft: int = 0
    """A negative value means unlimited."""

    hard: int = 0


class InstanceSpec(Message):
    """InstanceSpec is what an instance is made of."""

    image: str = ""
    """A registry reference, the name of one of the agent's images, or an image ID. Empty:
    the host's read-only system with a persistent HOME and /tmp."""

    labels: Mapping[str, str] = MappingProxyType({})
    """At most 64, for finding the instance. Keys have at most 128 bytes and values 1024."""

    timeout_s: int = 0
    """Seconds until the instance stops, unless it is renewed. 0: the runner's default."""

    network: str = ""
    """Network policy, as for a command."""

    network_filter: NetworkFilter = unset(NetworkFilter)

    env: Mapping[str, str] = MappingProxyType({})
    """Variables of every command, on top of the image's."""

    user: str = ""
    """Default user of commands: USER or USER:GROUP, by name or number. Empty: the image's."""

    workdir: str = ""
    """Default working directory, an absolute path. Empty: the image's."""

    cpus: float = 0.0
    """Limits of all its processes together, as for a command. They reserve nothing."""

    memory: str = ""

    shm: str = ""

    disk: str = ""
    """Limit of the writable layer, such as "20G". Empty: the runner's."""

    workspace: bool = False
    """Mount the agent's workspace at /workspace. The instance then runs on its runner."""

    environment_id: str = ""
    """Environment to mount at /opt/env, by name or ID."""

    volumes: Sequence[str] = ()
    """Volumes to mount at /data/NAME."""

    ephemeral: bool = False
    """Delete the instance when it stops, or a minute after its main process has ended."""

    on_timeout: str = ""
    """What the timeout does to a running instance: "stop" (the default), "delete", or "pause",
    which also renews it for the runner's max_timeout. A paused instance always stops."""

    sudo_user: str = ""
    """A user who may become root with sudo, without a password. If the image has no such
    user, it is created with the home directory /home/NAME."""

    group: str = ""
    """The agent's instances with this group name run on one runner, and reach each other by name."""

    aliases: Sequence[str] = ()
    """Names of the instance in its group, besides its host name. Several members can have the same one."""

    hostname: str = ""
    """Empty: "skerry", or in a group a name that is made from the ID."""

    hosts: Sequence[str] = ()
    """Entries for /etc/hosts, as NAME=ADDRESS. They need an image."""

    join: str = ""
    """ID of a running instance whose loopback interface, address and network policy this one shares.
    It stops with that one."""

    scratch: Sequence[str] = ()
    """Scratch volumes of the group to mount, as PATH, NAME:PATH or NAME:PATH:ro. They need an
    image, and are deleted with its last member."""

    main: MainProcess = unset(MainProcess)
    """Run a main process at each start. The instance stops when it ends."""

    health_check: HealthCheck = unset(HealthCheck)
    """Its fields replace those of the image's check. Unset: the image's check runs only with main."""

    mounts: Sequence[InstanceMount] = ()
    """Further directories or files to mount. They need an image."""

    read_only_root: bool = False
    """Mount the image read-only. Other mounts stay writable."""

    bind_grant: str = ""
    """Names the file with which a user of the runner's host allows the mounts that have a host_path.
    skerry docker writes that file."""

    drop_capabilities: Sequence[str] = ()
    """Capabilities that no command has or can gain, such as "CHOWN". This field and the next three
    need an image, and do not apply to file calls."""

    ulimits: Sequence[Ulimit] = ()
    """Resource limits of each process. A value above the runner's limit is lowered to that."""

    extra_groups: Sequence[str] = ()
    """Further supplementary groups of every command, by name or number. They need a range of ids."""

    docker_defaults: bool = False
    """Set only Docker's default variables (PATH, HOSTNAME and HOME), and those of the network policy.
    A new named volume gets mode 755 instead of 777, unless the image has its path."""

    cpu_shares: int = 0
    """CPU weight among the instances of the agent's family. 0 means 1024. It needs a CPU cgroup."""

    lease_npu: int = 0
    """Its processes may lease up to this many chips together, with the program skerry-lease."""

    npu: int = 0
    """Chips that it holds while it runs, and that all of its processes have. It is starting while it waits for them."""

    npu_kind: str = ""
    """Kind of the chips of npu, lease_npu and main.npu, such as "ascend". Empty: any."""

    host_network: bool = False
    """Give it the runner's own network, by a host policy that the token has. An empty network selects the first by name."""

    large_shm: bool = False
    """Without shm, /dev/shm has half of the largest size that the runner allows, or the default if that is more."""

    init: bool | None = None
    """Make process 1 a small init that starts the main process, passes signals on and reaps orphans.
    Otherwise an image's main process is process 1. With docker_defaults, that needs an explicit false."""

    no_new_privileges: bool = False
    """Keep set-id programs, file capabilities and sudo from giving any command more rights. It needs an image."""

    max_processes: int = 0
    """Limit of its processes and threads together, lowered to the runner's. It needs an image. 0: the runner's."""

    host_ports: Sequence[int] = ()
    """Ports of host.docker.internal that are open from each start on. Connections wait for a client that
    claims them; see HostPortService. It needs the permission "host-ports"."""

    platform: str = ""
    """The image's platform, such as "linux/amd64". Empty: one that a runner has natively, or else one that it emulates."""

    timeout_while_stopped: bool = False
    """After a stop, keep the instance only for timeout_s, which UpdateInstance can renew, and then delete it."""


class InstanceHealth(Message):
    """InstanceHealth is the result of an instance's health checks since its last start."""

    state: str = ""
    """"starting", "healthy" or "unhealthy"."""

    failures: int = 0
    """Consecutive checks that failed."""

    exit_code: int = 0
    """The last check's exit code, which is -1 if it timed out or could not run, and up to 4 KiB of its output."""

    output: str = ""

    checked: datetime.datetime | None = None


class InstanceUsage(Message):
    """InstanceUsage is what an instance's processes use now. Where it has no limit, the host's size stands in."""

    cpus: float = 0.0

    cpu_limit: float = 0.0

    memory_bytes: int = 0

    memory_limit_bytes: int = 0

    disk_limit_bytes: int = 0


class Instance(Message):
    """Instance is the record of one instance."""

    id: str = ""

    agent: str = ""

    runner: str = ""

    state: str = ""
    """"starting", "running", "paused", "stopped", or "failed" if it has no files to start from."""

    detail: str = ""
    """What a starting instance waits for, or why it stopped or failed."""

    spec: InstanceSpec = unset(InstanceSpec)
    """The request, with the network policy and timeout that apply."""

    image_id: str = ""
    """ID of the image. Empty while it is being pulled, and without an image."""

    mounted_image_ids: Mapping[str, str] = MappingProxyType({})
    """The IDs of the images in spec.mounts, by the text that names them there. They are set with image_id."""

    root_mode: str = ""
    """"range": users and owners are real. "single": there is one id, and changes of user or
    owner are faked. "none": an instance without an image has no root."""

    layer: str = ""
    """How the root is writable: "overlay", "fuse-overlayfs" or "copy". Empty without an image."""

    user: str = ""
    """The default user and working directory of commands."""

    workdir: str = ""

    created: datetime.datetime | None = None

    started: datetime.datetime | None = None

    expires: datetime.datetime | None = None
    """When a running or paused instance stops, or a stopped or failed one is deleted."""

    stopped: datetime.datetime | None = None

    disk_bytes: int = 0
    """Size of the writable layer when it was last measured."""

    workspace: str = ""
    """ID of the mounted workspace, if any."""

    idempotency_key: str = ""

    hostname: str = ""
    """Its host name, and its address in its group."""

    address: str = ""

    proxy_only: str = ""
    """Why programs reach the hosts of its network policy only through the proxy variables. Empty if they need none."""

    main_execution: str = ""
    """ID of the execution of its latest main process."""

    exit_code: int | None = None
    """Set when that has ended: its exit code, or 128 plus the number of the signal that ended it."""

    oom_killed: bool = False
    """The kernel killed a process at the memory limit while the main process ran."""

    health: InstanceHealth = unset(InstanceHealth)
    """Unset without a health check."""

    end_owner: str = ""
    """Who ended its last run, and why, as in Verdict. Empty unless it is stopped or failed."""

    end_cause: str = ""

    fault: InstanceFault = unset(InstanceFault)
    """The first fault of the cluster that hit it. A resume does not remove it."""

    start_times: StartTimes = unset(StartTimes)
    """How long its first start took. Unset until it has run."""

    usage: InstanceUsage = unset(InstanceUsage)
    """Only in a list with usage, if it is running or paused. The limits are its own, or 0."""

    from_pool: str = ""
    """The pool of the pilot that handed it over. It is set only while a storage runner has the instance."""

    pilot_ends: datetime.datetime | None = None
    """When its pilot stops all work. Set only if that precedes its timeout; expires then has the same time."""

    network_fallback: str = ""
    """What its latest run had in place of a network namespace: "no-sockets" or "host-network". Empty if it had one."""

    unenforced: Mapping[str, str] = MappingProxyType({})
    """The restrictions of its spec that the runner could not fully enforce in its latest run. It maps a
    field's JSON name to what applies instead."""

    image_wait_ms: int = 0
    """How long its latest run has waited for files of an image that was loaded on demand."""

    emulated: str = ""
    """Its image's architecture, such as "amd64", if the runner emulates that. Empty if it runs natively."""

    emulated_timeouts: int = 0
    """With emulated: how many of its commands reached their timeout or exited with 124, as timeout(1) does."""

    emulated_kills: int = 0
    """With emulated: how many others were cancelled, terminated or killed, as by a client's own timeout."""

    suspicions: Sequence[Suspicion] = ()
    """Those of all its runs and commands. For each cause it has the first with a deadline, or else the first."""


class StartInstanceResponse(Message):
    """StartInstanceResponse."""

    instance: Instance = unset(Instance)


class ListInstancesResponse(Message):
    """ListInstancesResponse."""

    instances: Sequence[Instance] = ()

    next_page_token: str = ""

    unreachable_runners: Sequence[str] = ()
    """Runners whose instances are missing from this page."""

    total: int = 0
    """How many instances match, on all pages."""


class GetInstanceResponse(Message):
    """GetInstanceResponse."""

    instance: Instance = unset(Instance)

    usage: InstanceUsage = unset(InstanceUsage)
    """Set on request, if the instance is running or paused."""


class UpdateInstanceResponse(Message):
    """UpdateInstanceResponse."""

    instance: Instance = unset(Instance)


class InstanceNetwork(Message):
    """InstanceNetwork is what an instance is connected to."""

    policy: str = ""
    """A policy with an allowlist, or "none". Empty: the runner's default. Its variables,
    secrets and CA change at the next start."""

    group: str = ""
    """Empty: none. Any members of the group must be on the instance's runner."""

    aliases: Sequence[str] = ()


class InstanceLimits(Message):
    """InstanceLimits has fields of InstanceSpec. Those that are unset do not change."""

    cpus: float | None = None

    memory: str | None = None

    cpu_shares: int | None = None

    max_processes: int | None = None


class PauseInstanceResponse(Message):
    """PauseInstanceResponse."""

    instance: Instance = unset(Instance)


class ResumeInstanceResponse(Message):
    """ResumeInstanceResponse."""

    instance: Instance = unset(Instance)


class StopInstanceResponse(Message):
    """StopInstanceResponse."""

    instance: Instance = unset(Instance)


class DeleteInstanceResponse(Message):
    """DeleteInstanceResponse."""


class SnapshotInstanceResponse(Message):
    """SnapshotInstanceResponse."""

    image: Image = unset(Image)


class ForkInstanceResponse(Message):
    """ForkInstanceResponse."""

    instances: Sequence[Instance] = ()

    image: Image = unset(Image)
    """The snapshot that they start from."""


class DeviceLease(Message):
    """DeviceLease is an exclusive hold of devices by one execution."""

    execution_id: str = ""

    agent: str = ""

    workload_id: str = ""

    since: datetime.datetime | None = None

    rank: int | None = None
    """Set if the execution is a gang."""


class Device(Message):
    """Device is one accelerator chip."""

    id: str = ""
    """On its runner, such as "ascend3"."""

    kind: str = ""
    """"ascend", "nvidia", "fake", or the kind of a CDI specification."""

    model: str = ""

    state: str = ""
    """"free", "held", "reclaiming" (its last lease ended and it was not probed yet),
    "withdrawn" (a fault keeps it back), "drained", "busy" (a process outside Skerry uses it)
    or "quarantined" (programs fail on it)."""

    memory_bytes: int = 0

    fault: str = ""
    """Why it is not offered; empty: it is."""

    health: str = ""
    """"ok", "warning", "alarm", "critical" or "unknown"."""

    drained: bool = False
    """An admin keeps it back, also while it is still held."""

    card: int | None = None
    """Numbers of the card, the chip on it, its device node and the board's; unset
    where the host's tools do not tell."""

    chip: int | None = None

    logic: int | None = None

    physical: int | None = None

    bus: str = ""

    lease: DeviceLease = unset(DeviceLease)
    """Who holds it. The caller's own, for admins everybody's."""

    utilization: float | None = None
    """Percent of its compute cores; unset: not told."""

    memory_used_bytes: int | None = None

    power_watts: float | None = None

    temperature_celsius: float | None = None


class ListDevicesResponse(Message):
    """ListDevicesResponse."""

    runner: str = ""

    devices: Sequence[Device] = ()

    queued: int = 0
    """Requests that wait for devices."""

    faults: Mapping[str, str] = MappingProxyType({})
    """Why the host's tools could not be read at the last try, by kind. For admins."""

    unreachable_runners: Sequence[str] = ()
    """Set when no runner with devices was found: the runners that are down."""


class DrainDeviceResponse(Message):
    """DrainDeviceResponse."""

    device: Device = unset(Device)


class DeviceUsage(Message):
    """DeviceUsage is what an agent used by one workload."""

    agent: str = ""

    workload_id: str = ""
    """Empty: commands of its own."""

    leases: int = 0

    device_seconds: float = 0.0
    """Seconds, of all devices together."""


class GetDeviceUsageResponse(Message):
    """GetDeviceUsageResponse."""

    usage: Sequence[DeviceUsage] = ()

    unreachable_runners: Sequence[str] = ()
    """Runners that may have chips and are not connected. The sums lack their part."""


class Workload(Message):
    """Workload is what an operator allows to run on devices."""

    id: str = ""
    """Such as "npu.smoke_test"."""

    label: str = ""

    description: str = ""

    config_schema: str = ""
    """JSON Schema of the file that config_path names; empty: it takes none."""

    config_required: bool = False

    environment_required: bool = False
    """An environment must be named."""

    min_devices: int = 0
    """How many devices a job may have, and has when it asks for none."""

    max_devices: int = 0

    default_devices: int = 0

    timeout_s: int = 0

    unavailable: str = ""
    """Why a job would be refused now; empty: it would not."""

    min_nodes: int = 0
    """How many nodes a job may have. Both are 0 for a workload that is not a gang."""

    max_nodes: int = 0


class ListWorkloadsResponse(Message):
    """ListWorkloadsResponse."""

    workloads: Sequence[Workload] = ()

    problems: Sequence[str] = ()
    """What is wrong with manifests that are not listed, with file and line. For admins."""


class Job(Message):
    """Job is one run of a workload."""

    id: str = ""

    workload_id: str = ""

    state: str = ""
    """"queued", "running", "succeeded", "failed", "cancelled", or "interrupted" when
    its outcome is not known."""

    config_path: str = ""

    execution: Execution = unset(Execution)
    """What ran it; its record has the verdict, the output and the devices."""


class SubmitJobResponse(Message):
    """SubmitJobResponse."""

    job: Job = unset(Job)


class GetJobResponse(Message):
    """GetJobResponse."""

    job: Job = unset(Job)


class ListJobsResponse(Message):
    """ListJobsResponse."""

    jobs: Sequence[Job] = ()

    next_page_token: str = ""

    unreachable_runners: Sequence[str] = ()
    """Runners whose jobs are missing from this page. If no runner responds, the
    call fails with RUNNER_UNREACHABLE."""


class CancelJobResponse(Message):
    """CancelJobResponse."""

    job: Job = unset(Job)


class JobFile(Message):
    """JobFile lies in the workspace, in the snapshot of the job's end."""

    path: str = ""

    size: int = 0

    declared: bool = False
    """Listed in the job's own list of results, and not only found by its name."""


class GetJobResultResponse(Message):
    """GetJobResultResponse."""

    job: Job = unset(Job)

    files: Sequence[JobFile] = ()
    """At most 1000, by path."""

    truncated: bool = False
    """There are more."""

    missing: Sequence[str] = ()
    """Lines of the job's own list of results that name no file of its workspace; at
    most 100."""


class NamedVolume(Message):
    """NamedVolume."""

    name: str = ""

    runner: str = ""

    size_bytes: int = 0
    """Its size when it was last measured."""

    instances: Sequence[str] = ()
    """The instances that mount it."""


class ListNamedVolumesResponse(Message):
    """ListNamedVolumesResponse."""

    volumes: Sequence[NamedVolume] = ()

    unreachable_runners: Sequence[str] = ()
    """Runners whose volumes are missing."""


class DeleteNamedVolumeResponse(Message):
    """DeleteNamedVolumeResponse."""


class SaveOutputResponse(Message):
    """SaveOutputResponse."""

    ref: str = ""


class OutputMatch(Message):
    """OutputMatch is one place where the query is."""

    line: int = 0
    """1-based."""

    char_offset: int = 0
    """0-based character of the match itself."""

    text: str = ""


class ReadOutputResponse(Message):
    """ReadOutputResponse."""

    ref: str = ""

    text: str = ""
    """The part asked for, verbatim; empty for a query."""

    matches: Sequence[OutputMatch] = ()

    total_matches: int = 0
    """Matches in all, also those that are not shown."""

    total_lines: int = 0

    total_chars: int = 0

    next_offset: int = 0
    """Where to go on, in the unit that was asked for; 0 at the end."""

    next_char_offset: int = 0

    advice: str = ""
    """A hint when the same output is read again and again."""

    dropped_bytes: int = 0
    """Bytes of an execution's output that log retention dropped. They were not searched."""


class PlanStep(Message):
    """PlanStep."""

    step: str = ""

    status: str = ""
    """"pending", "in_progress" or "completed"."""


class AgentPlan(Message):
    """AgentPlan is what an agent last passed to the tool update_plan."""

    agent: str = ""

    updated: datetime.datetime | None = None

    plan: Sequence[PlanStep] = ()

    explanation: str = ""


class EvolveRun(Message):
    """EvolveRun has the fields of the tool get_evolve_run. Scores are from 0 to 1."""

    id: str = ""

    agent: str = ""

    updated: datetime.datetime | None = None

    status: str = ""
    """"pending", "running", "succeeded", "failed", "stopped" or "budget_exhausted"."""

    statement: str = ""

    candidates: int = 0

    baseline_score: float = 0.0

    best_score: float = 0.0

    baseline_test_score: float | None = None
    """Scores on the held-out cases, once the run has ended."""

    best_test_score: float | None = None

    tokens: int = 0

    best_change: str = ""

    best_path: str = ""

    note: str = ""


class GetProgressResponse(Message):
    """GetProgressResponse."""

    plans: Sequence[AgentPlan] = ()
    """The caller's plan, then the most recently updated ones; at most 50."""

    evolve_runs: Sequence[EvolveRun] = ()
    """The caller's runs, then the most recently updated ones; at most 50."""

    truncated: bool = False
    """Older plans or runs were left out."""


class FileList(Message):
    """FileList names the first files of a set."""

    paths: Sequence[str] = ()

    total: int = 0


class Recipe(Message):
    """Recipe describes the command that wrote an artifact version."""

    execution_id: str = ""

    command: Command = unset(Command)

    path: str = ""
    """The file that the command wrote, from the workspace root. It differs from the
    version's path if the file was moved or copied before it was declared."""

    input_snapshot: str = ""
    """Digest of the workspace's files when the command started."""

    environment: EnvironmentUse = unset(EnvironmentUse)

    image_id: str = ""
    """ID of the image that the recipe contains. Empty: it has none."""

    runner: str = ""

    devices: Sequence[DeviceUse] = ()

    verdict: Verdict = unset(Verdict)

    started: datetime.datetime | None = None

    overlapping: Sequence[str] = ()
    """Executions that ran in the workspace at the same time."""

    bytes: int = 0
    """Size of the input files, the environment and the image."""

    environment_by_name: bool = False
    """The environment is a starter base whose files the recipe does not contain."""

    identified_by: str = ""
    """How the execution was identified: "history" if the workspace's history shows it, or
    "choice" if the caller chose it among candidates. Empty in a recipe from an older runner."""

    computed_inputs: FileList = unset(FileList)
    """The input files that earlier commands wrote. Unset if the runner did not record them."""

    steps: int = 0
    """The number of steps in the recipe's chain. Without a chain it is 0, and no_chain says why."""

    no_chain: str = ""

    chain_bytes: int = 0
    """The part of bytes that only the chain needs."""

    emulated: str = ""
    """As in Execution."""


class Unfixed(Message):
    """Unfixed is something that a rerun cannot hold fixed."""

    kind: str = ""
    """"variables", "stdin", "record", "volumes", "network", "devices", "home", "skills", "host",
    "image", "environment", "concurrency", "stopped" or "sensitive_paths"."""

    detail: str = ""


class ChainStep(Message):
    """ChainStep is a command, or a change of files that no command made."""

    number: int = 0
    """From 1."""

    kind: str = ""
    """"command"; "source" for an upload, edit, transfer or restore; "delete"; "clear" for
    emptying the result before its command writes it again; or "unknown"."""

    description: str = ""
    """What it was, in words. Empty for a command whose record is kept."""

    run: Recipe = unset(Recipe)
    """The command and what it ran with, if its record is kept."""

    started: datetime.datetime | None = None

    duration_ms: int = 0

    files: FileList = unset(FileList)
    """The files that it wrote or deleted."""

    unrepeatable: str = ""
    """Why it cannot be repeated. A rerun then reuses its files."""

    concurrent: bool = False
    """Commands ran at the same time, so some of its files may be theirs."""

    last_overlapping: int = 0
    """The last step that started before this one ended."""

    before: str = ""
    """Digests of the workspace's files before and after it."""

    after: str = ""

    only_path: str = ""
    """Set if a concurrent step is known to have changed only this path."""

    returned: FileList = unset(FileList)
    """Files that it brought from outside, but whose bytes an earlier command had made."""


class Chain(Message):
    """Chain is what happened in a workspace from its sources to a result."""

    steps: Sequence[ChainStep] = ()
    """In the order of their starts."""

    path: str = ""
    """Where the result is after the last step."""


class GetRecipeResponse(Message):
    """GetRecipeResponse."""

    artifact: ArtifactReference = unset(ArtifactReference)

    status: RecipeStatus = unset(RecipeStatus)

    recipe: Recipe = unset(Recipe)

    unfixed: Sequence[Unfixed] = ()
    """What a rerun by the caller could not hold fixed."""

    chain: Chain = unset(Chain)
    """Unset if the recipe has none, or the caller may not see it. no_chain then says why."""

    no_chain: str = ""


class ShareRecipeResponse(Message):
    """ShareRecipeResponse."""

    artifact: ArtifactReference = unset(ArtifactReference)

    status: RecipeStatus = unset(RecipeStatus)


class ReleaseRecipeResponse(Message):
    """ReleaseRecipeResponse."""

    artifact: ArtifactReference = unset(ArtifactReference)

    status: RecipeStatus = unset(RecipeStatus)


class StepResult(Message):
    """StepResult reports a step whose files are not those that the sources give."""

    step: int = 0

    kind: str = ""
    """"differs" if the step ran and left other files than the original. "skipped" if the caller
    left it out, or "reused" if it could not be repeated: the original's files were used."""

    files: FileList = unset(FileList)

    title: str = ""
    """The step's command or description, shortened."""

    reason: str = ""
    """With "reused": why."""

    before: str = ""
    """With "differs": digests of the fork's files before and after the step."""

    after: str = ""


class Difference(Message):
    """Difference says how a file of a rerun differs from the original."""

    path: str = ""

    summary: str = ""

    lines: Sequence[str] = ()
    """The first lines of a text that differ. Each starts with "-" for the original, or "+"
    for the rerun, and its line number."""


class Rerun(Message):
    """Rerun is one run of a recipe."""

    id: str = ""
    """The name of its fork, which is a child of the agent that started it."""

    artifact: ArtifactReference = unset(ArtifactReference)

    workspace: str = ""
    """The fork's workspace, which its parent can read."""

    runner: str = ""

    path: str = ""

    outcome: str = ""
    """Empty until it has ended. Then "same" or "different" bytes, "missing" if the command
    did not write the file, "failed" if it ended otherwise than the original, or
    "inconclusive" if it did not start, was cancelled or met a fault of the cluster, or if
    its input already had the bytes."""

    detail: str = ""
    """The outcome or the progress, in words."""

    expected_digest: str = ""

    digest: str = ""
    """Of the new file, if there is one."""

    execution: Execution = unset(Execution)
    """Unset until the files are restored. From the sources: that of the latest step."""

    unfixed: Sequence[Unfixed] = ()

    checked: str = ""
    """Which steps it checks, in words."""

    step_results: Sequence[StepResult] = ()
    """From the sources: the first steps that differ or were not repeated, in order."""

    first_differing_step: int = 0
    """From the sources: the first step whose output differs, or 0, and how its first files differ."""

    step_differences: Sequence[Difference] = ()

    differences: Sequence[Difference] = ()
    """With "different": how the result differs, for up to 20 files of a directory."""

    from_sources: bool = False


class RerunArtifactResponse(Message):
    """RerunArtifactResponse."""

    rerun: Rerun = unset(Rerun)


class GetRerunResponse(Message):
    """GetRerunResponse."""

    rerun: Rerun = unset(Rerun)


class DeleteRerunResponse(Message):
    """DeleteRerunResponse."""


class MigrationObstacle(Message):
    """MigrationObstacle says why something has not moved."""

    id: str = ""
    """A workspace, an artifact version, an instance, an image, or the runner itself."""

    reason: str = ""
    """As in Problem."""

    message: str = ""

    remedy: str = ""


class RunnerMigration(Message):
    """RunnerMigration."""

    workspaces: int = 0
    """Workspaces at the start."""

    workspaces_left: int = 0

    artifacts_left: int = 0
    """Artifact versions that have no copy on a runner that stays."""

    obstacles: Sequence[MigrationObstacle] = ()
    """At most 50."""

    instances_left: int = 0

    images_left: int = 0
    """Names of images that have no copy on a runner that stays."""


class RunnerDrain(Message):
    """RunnerDrain is the emptying of a runner and what came of it."""

    started: datetime.datetime | None = None

    deadline: datetime.datetime | None = None

    leave_running: bool = False

    remaining: int = 0
    """Executions that run or wait, while it is under way."""

    ended: datetime.datetime | None = None
    """Set at its end."""

    cancelled: int = 0
    """Executions that the deadline cancelled."""

    left: int = 0
    """Executions that were left, or could not be asked about."""

    detail: str = ""

    migration: RunnerMigration = unset(RunnerMigration)
    """Set if the drain migrates."""

    instances: int = 0
    """Instances that have not stopped, until the drain ends."""


class DeviceCount(Message):
    """DeviceCount is how many devices of a kind a runner has."""

    kind: str = ""
    """Such as "npu" or "gpu"."""

    count: int = 0

    free: int = 0


class HostRoom(Message):
    """HostRoom is what a host has of memory, and of the disk that the runner's data lies
    on, in bytes; what is free is told some seconds late and to a hundredth."""

    memory: int = 0

    memory_free: int = 0

    disk: int = 0

    disk_free: int = 0

    load: float | None = None
    """The host's one-minute load average, to a tenth. Unset for an older runner."""

    cpus: int = 0
    """The host's CPUs, including those that the runner may not use."""


class Capacity(Message):
    """Capacity is what commands can reserve on a runner. Memory is in bytes."""

    cpus: float = 0.0

    cpus_free: float = 0.0
    """Not requested by a running or waiting command."""

    memory: int = 0

    memory_free: int = 0

    max_cpus: float = 0.0
    """The most that one command may request."""

    max_memory: int = 0

    max_shm: int = 0


class RunnerEvent(Message):
    """RunnerEvent is a change in a runner's condition."""

    time: datetime.datetime | None = None

    kind: str = ""
    """"joined", "up", "down", "disconnected", "reconnected", "version_changed", "cordoned",
    "draining", "drained", "uncordoned", "launch_failing" or "launch_recovered"."""

    message: str = ""


class RunnerInstances(Message):
    """RunnerInstances describes the instances that a runner has and can run."""

    problem: str = ""
    """Why it cannot run instances. Empty if it can."""

    architecture: str = ""
    """Such as "amd64" or "arm64"."""

    root_mode: str = ""
    """As in Instance, for those with an image."""

    layer: str = ""

    live: int = 0
    """Instances that are starting, running or paused, and the most that may be."""

    max: int = 0

    reserve: int = 0
    """The part of max that only agents with few instances get."""

    stopped: int = 0
    """Instances that are stopped or failed."""

    emulates: Sequence[str] = ()
    """Other architectures whose images it runs by emulation, the preferred one first."""

    max_image_bytes: int = 0
    """Its images.max_bytes. 0 for an older runner."""


class Runner(Message):
    """Runner is one runnerd."""

    name: str = ""

    number: int = 0
    """Number in ids of this runner's objects."""

    state: str = ""
    """"up" or "down"."""

    tier: str = ""

    labels: Mapping[str, str] = MappingProxyType({})

    version: str = ""

    slots: int = 0

    running: int = 0

    queued: int = 0

    last_seen: datetime.datetime | None = None

    schedule: str = ""
    """What it may get: "" (everything), "cordoned", "draining" or "drained"."""

    schedule_reason: str = ""

    drain: RunnerDrain = unset(RunnerDrain)
    """The drain under way, or the last one."""

    devices: Sequence[DeviceCount] = ()
    """At most 16 kinds. As the runner last told; unset while it is down."""

    environments: Sequence[str] = ()
    """Names of environments that it has ready, at most 256; unset while it is down."""

    version_skew: str = ""
    """Why its version and the coordinator's should not stay together; empty: they may."""

    room: HostRoom = unset(HostRoom)
    """As the runner last told; unset while it is down."""

    launch_problem: str = ""
    """Why the runner cannot start commands. It gets no new agents while this is set."""

    capacity: Capacity = unset(Capacity)
    """Unset while the runner is down."""

    storage_only: bool = False
    """It stores data and executes nothing."""

    pool: str = ""
    """The pool of a pilot."""

    damage: str = ""
    """Describes damage in its store that is not repaired yet. Empty if none is known."""

    events: Sequence[RunnerEvent] = ()
    """Up to 20, newest first, if the request named this runner. Coordinators keep them in memory."""

    instances: RunnerInstances = unset(RunnerInstances)
    """Unset while the runner is down, and for one that is too old for instances."""

    instance_networks: Sequence[str] = ()
    """The network policies that the caller's instances can have there, besides "none". Empty while instances is unset."""


class ListRunnersResponse(Message):
    """ListRunnersResponse."""

    runners: Sequence[Runner] = ()

    pools: Sequence[str] = ()
    """The names of the pools, including those without a pilot. Empty if the request named a runner."""


class PlacementCandidate(Message):
    """PlacementCandidate."""

    runner: str = ""

    reasons: Sequence[str] = ()
    """What speaks for and against it, in order of weight."""


class PlacementRejection(Message):
    """PlacementRejection."""

    runner: str = ""

    reason: str = ""
    """"down", "cordoned", "draining", "unhealthy", "out_of_scope", "label", "tier", "npu", "resources", "environment", "workspace", "storage" or "pilot"."""

    message: str = ""


class ExplainPlacementResponse(Message):
    """ExplainPlacementResponse."""

    current: str = ""
    """Runner that the agent has already and that calls without a runner go to."""

    candidates: Sequence[PlacementCandidate] = ()
    """In order of preference."""

    rejected: Sequence[PlacementRejection] = ()

    policy: str = ""


class CordonRunnerResponse(Message):
    """CordonRunnerResponse."""

    runner: Runner = unset(Runner)


class UncordonRunnerResponse(Message):
    """UncordonRunnerResponse."""

    runner: Runner = unset(Runner)


class DrainRunnerResponse(Message):
    """DrainRunnerResponse."""

    runner: Runner = unset(Runner)


class RemoveRunnerResponse(Message):
    """RemoveRunnerResponse."""

    runner: Runner = unset(Runner)

    lost_workspaces: Sequence[str] = ()
    """Workspaces that were on it, which can be assigned to another runner from
    their replicas."""

    losses: Sequence[str] = ()
    """Describes the instances and named images that no other runner has, one agent per entry."""


class Skill(Message):
    """Skill is a revision or a draft."""

    name: str = ""

    description: str = ""

    revision: int = 0
    """From 1; 0 for a draft."""

    draft: bool = False

    digest: str = ""
    """Of the package."""

    created: datetime.datetime | None = None


class DraftSkillResponse(Message):
    """DraftSkillResponse."""

    skill: Skill = unset(Skill)


class PublishSkillResponse(Message):
    """PublishSkillResponse."""

    skill: Skill = unset(Skill)


class ListSkillsResponse(Message):
    """ListSkillsResponse."""

    skills: Sequence[Skill] = ()


class ReadSkillResponse(Message):
    """ReadSkillResponse."""

    skill: Skill = unset(Skill)

    files: Sequence[FileInfo] = ()

    text: str = ""


class SkillSelector(Message):
    """SkillSelector names a revision or a draft."""

    name: str = ""

    revision: int = 0
    """0: the latest."""

    draft: bool = False

    project: str = ""
    """For admins: another project than their own."""


class DeleteSkillResponse(Message):
    """DeleteSkillResponse."""


class AwaitTurnsResponse(Message):
    """AwaitTurnsResponse."""

    due: Sequence[int] = ()
    """The tickets whose calls should be repeated now."""


class AgentStorage(Message):
    """AgentStorage is the disk space that an agent uses on one runner. Sizes in the store
    are after compression. Content that several agents have counts for each of them."""

    agent: str = ""

    workspace: str = ""
    """Its current workspace on the runner. Empty if it has only branches."""

    total_bytes: int = 0

    file_bytes: int = 0
    """The workspace's directory and the persistent home."""

    snapshot_bytes: int = 0
    """The latest snapshot in the store."""

    history_bytes: int = 0
    """What only older snapshots need."""

    environment_bytes: int = 0
    """Its own environments: all revisions in the store, and each head unpacked."""

    log_bytes: int = 0
    """Logs of executions, and saved tool outputs."""

    worker_bytes: int = 0
    """Files of tool workers."""

    branch_bytes: int = 0
    """Directories and snapshots of workspaces that moved away."""

    snapshots: int = 0
    """Snapshots that the workspace retains, including the latest."""

    refusal: str = ""
    """Why the runner refuses the agent's new work, with the remedy. Empty if it does not."""

    image_bytes: int = 0
    """Its uploaded images and snapshots of instances, stored and unpacked, without the layers of
    registry images."""

    instance_bytes: int = 0
    """The writable layers of its instances, including stopped ones."""


class RunnerStorage(Message):
    """RunnerStorage describes the file system of a runner's data directory."""

    runner: str = ""

    total_bytes: int = 0

    free_bytes: int = 0

    replica_bytes: int = 0
    """Only in ListStorage: what replicas and artifacts take in the store."""

    artifact_bytes: int = 0

    registry_image_bytes: int = 0
    """Only in ListStorage: images from registries, stored and unpacked."""


class UndeclaredResult(Message):
    """UndeclaredResult."""

    path: str = ""

    digest: str = ""


class UndeclaredResults(Message):
    """UndeclaredResults are the files that commands wrote, that have no recipe yet, and that
    cannot get one after the snapshots are removed."""

    total: int = 0

    files: Sequence[UndeclaredResult] = ()
    """Up to 20 of them, newest first. Empty for an admin who names another agent's workspace."""


class GetStorageResponse(Message):
    """GetStorageResponse."""

    agent: AgentStorage = unset(AgentStorage)

    runner: RunnerStorage = unset(RunnerStorage)

    undeclared: UndeclaredResults = unset(UndeclaredResults)
    """With preview_keep_snapshots. Unset if a daemon is too old to report it."""


class ListStorageResponse(Message):
    """ListStorageResponse."""

    agents: Sequence[AgentStorage] = ()
    """Largest first."""

    runner: RunnerStorage = unset(RunnerStorage)


class PruneStorageResponse(Message):
    """PruneStorageResponse."""

    agent: AgentStorage = unset(AgentStorage)
    """The agent's use afterwards."""

    runner: RunnerStorage = unset(RunnerStorage)

    removed_snapshots: int = 0

    freed_bytes: int = 0
    """By how much the agent's use fell."""


class Timer(Message):
    """Timer."""

    id: str = ""

    due: datetime.datetime | None = None

    message: str = ""

    execution_id: str = ""

    created: datetime.datetime | None = None


class CreateTimerResponse(Message):
    """CreateTimerResponse."""

    timer: Timer = unset(Timer)


class ListTimersResponse(Message):
    """ListTimersResponse."""

    timers: Sequence[Timer] = ()
    """At most 1000, which is how many may be pending."""


class CancelTimerResponse(Message):
    """CancelTimerResponse."""

    timer: Timer = unset(Timer)


class CreateTokenResponse(Message):
    """CreateTokenResponse."""

    token: Token = unset(Token)

    secret: str = ""
    """The bearer secret."""


class ListTokensResponse(Message):
    """ListTokensResponse."""

    tokens: Sequence[Token] = ()


class RevokeTokenResponse(Message):
    """RevokeTokenResponse."""

    token: Token = unset(Token)


class GetOwnTokenResponse(Message):
    """GetOwnTokenResponse."""

    token: Token = unset(Token)

    offered: Sequence[str] = ()
    """Permissions that the token has and whose calls some runner that it is for
    serves; while no runner is there, all that it has."""

    policies: Sequence[ToolPolicy] = ()
    """All policies that apply to it."""


class CallWorkerResponse(Message):
    """CallWorkerResponse."""

    value: bytes = b""
    """A JSON object."""

    text: Sequence[str] = ()


class ToolCaller(Message):
    """ToolCaller."""

    agent: str = ""

    parent: str = ""

    project: str = ""

    workspace: str = ""

    runner: str = ""

    credential: str = ""

    policies: Sequence[ToolPolicy] = ()


class PutRecordResponse(Message):
    """PutRecordResponse."""

    version: int = 0


class Record(Message):
    """Record."""

    name: str = ""

    value: bytes = b""
    """JSON."""

    agent: str = ""
    """The agent that wrote it last."""

    version: int = 0
    """Starts at 1."""

    created: datetime.datetime | None = None

    updated: datetime.datetime | None = None


class ListRecordsResponse(Message):
    """ListRecordsResponse."""

    records: Sequence[Record] = ()


class PostNoticeResponse(Message):
    """PostNoticeResponse."""


class Approval(Message):
    """Approval."""

    id: str = ""

    agent: str = ""

    tool: str = ""

    arguments: str = ""
    """JSON, cut to 32 KiB."""

    omitted_bytes: int = 0

    state: str = ""
    """"pending", "approved" or "denied"."""

    reason: str = ""

    decided_by: str = ""

    created: datetime.datetime | None = None


class RequestApprovalResponse(Message):
    """RequestApprovalResponse."""

    approval: Approval = unset(Approval)


class TransferEnd(Message):
    """TransferEnd is a workspace as it was when the transfer started."""

    workspace: str = ""

    runner: str = ""

    epoch: int = 0

    branch: str = ""
    """Branch id, when the source is one."""


class TransferMapping(Message):
    """TransferMapping is one file, symlink or directory and where it goes."""

    source: str = ""
    """Path in the source's snapshot; empty: everything."""

    target: str = ""
    """Path in the target workspace."""


class TransferCounts(Message):
    """TransferCounts counts files, symlinks and directories by outcome."""

    pending: int = 0

    copying: int = 0

    completed: int = 0

    failed: int = 0

    cancelled: int = 0

    unknown: int = 0


class TransferProblem(Message):
    """TransferProblem is a reason as in a Problem, and words."""

    reason: str = ""

    message: str = ""


class Transfer(Message):
    """Transfer is one copy of files between two workspaces."""

    id: str = ""

    agent: str = ""

    source: TransferEnd = unset(TransferEnd)

    target: TransferEnd = unset(TransferEnd)

    snapshot: str = ""
    """Digest of the snapshot that is copied from."""

    mappings: Sequence[TransferMapping] = ()

    conflict: str = ""

    state: str = ""
    """"queued", "running", "completed", "partial", "failed", "cancelled" or "unknown"."""

    counts: TransferCounts = unset(TransferCounts)

    bytes: int = 0
    """Bytes of the files in all, and of those that are completed."""

    bytes_completed: int = 0

    cancel_requested: bool = False

    created: datetime.datetime | None = None

    started: datetime.datetime | None = None

    ended: datetime.datetime | None = None

    problem: TransferProblem = unset(TransferProblem)
    """Why it failed, or what it waits for."""

    route: str = ""
    """How content came: "local" (one runner), "direct" or "relay"."""


class StartTransferResponse(Message):
    """StartTransferResponse."""

    transfer: Transfer = unset(Transfer)


class TransferFile(Message):
    """TransferFile is what became of one file, symlink or directory."""

    path: str = ""
    """In the target workspace. Bytes that are no UTF-8 are shown as U+FFFD; raw_path has them."""

    raw_path: bytes = b""
    """Set only when path is not UTF-8."""

    type: str = ""
    """"file", "dir" or "symlink"; empty where it is not known."""

    size: int = 0

    state: str = ""
    """"pending", "copying", "completed", "failed", "cancelled" or "unknown".
    Completed is only what a durable commit of the target workspace contains."""

    problem: TransferProblem = unset(TransferProblem)


class GetTransferResponse(Message):
    """GetTransferResponse."""

    transfer: Transfer = unset(Transfer)

    files: Sequence[TransferFile] = ()

    next_page_token: str = ""

    files_unavailable: str = ""
    """Why there are no files here: the target's runner, which has them, cannot be
    asked, or has not got the transfer yet. Empty when files are all there are."""


class ListTransfersResponse(Message):
    """ListTransfersResponse."""

    transfers: Sequence[Transfer] = ()

    next_page_token: str = ""


class CancelTransferResponse(Message):
    """CancelTransferResponse."""

    transfer: Transfer = unset(Transfer)


class TransferWorkspace(Message):
    """TransferWorkspace is a workspace that may be source or target."""

    id: str = ""

    agent: str = ""

    runner: str = ""

    runner_state: str = ""
    """"up" or "down"."""

    snapshot: str = ""
    """Digest of the latest committed snapshot; empty: none."""

    seq: int = 0


class ListTransferWorkspacesResponse(Message):
    """ListTransferWorkspacesResponse."""

    workspaces: Sequence[TransferWorkspace] = ()


class UsageAmounts(Message):
    """UsageAmounts are quantities of resources."""

    cpu_hours: float = 0.0

    memory_gib_hours: float = 0.0

    device_hours: float = 0.0

    storage_bytes: int = 0
    """Workspaces and artifacts. For a period, the highest daily value."""

    executions: int = 0
    """Executions that ended."""

    instances: int = 0
    """Instances that are starting, running or paused. Only in a QuotaStatus."""


class UsageRow(Message):
    """UsageRow is the usage of a day, a project or an agent."""

    day: str = ""
    """YYYY-MM-DD in UTC. Empty in totals."""

    project: str = ""

    agent: str = ""
    """Empty if rows are by project."""

    used: UsageAmounts = unset(UsageAmounts)


class GetUsageResponse(Message):
    """GetUsageResponse."""

    first_day: str = ""

    last_day: str = ""

    rows: Sequence[UsageRow] = ()
    """One per project or agent, sorted by day, project and agent."""

    days: Sequence[UsageRow] = ()
    """The sum over all rows for each day of the period, oldest first, without gaps."""

    total: UsageAmounts = unset(UsageAmounts)

    unreachable_runners: Sequence[str] = ()
    """Runners that are down. They report the rest of their usage when they return."""


class Quota(Message):
    """Quota limits a project, or an agent together with its descendants. An unset limit
    means unlimited."""

    project: str = ""
    """Exactly one of project and agent."""

    agent: str = ""

    period: str = ""
    """When the hours start again: "day", "week" or "month", in UTC. The default is "month"."""

    cpu_hours: float | None = None

    memory_gib_hours: float | None = None

    device_hours: float | None = None

    storage_bytes: int | None = None

    instances: int | None = None
    """Instances that are starting, running or paused."""


class QuotaStatus(Message):
    """QuotaStatus is a quota and its use."""

    quota: Quota = unset(Quota)

    used: UsageAmounts = unset(UsageAmounts)
    """Hours in the current period, and current storage."""

    resets: datetime.datetime | None = None

    exceeded: Sequence[str] = ()
    """The limits that are used up, by field name, such as "cpu_hours"."""


class ListQuotasResponse(Message):
    """ListQuotasResponse."""

    quotas: Sequence[QuotaStatus] = ()


class SetQuotaResponse(Message):
    """SetQuotaResponse."""

    status: QuotaStatus = unset(QuotaStatus)


class Volume(Message):
    """Volume is a directory of one runner. A command sees it at /data/NAME."""

    name: str = ""

    writable: bool = False

    projects: Sequence[str] = ()
    """Projects that may mount it; "*" means every agent. Only admins see this field."""

    runner: str = ""
    """Set by the coordinator."""

    description: str = ""

    path: str = ""
    """Its directory on the runner."""


class ListVolumesResponse(Message):
    """ListVolumesResponse."""

    volumes: Sequence[Volume] = ()
    """Sorted by name, then by runner."""

    unreachable_runners: Sequence[str] = ()
    """Runners whose volumes are unknown because they are down."""


class CancelWorkResponse(Message):
    """CancelWorkResponse."""

    cancelled: int = 0

    unreachable_runners: Sequence[str] = ()
    """Runners that are down or need an upgrade. Their executions were not cancelled."""


class ListWorkspacesResponse(Message):
    """ListWorkspacesResponse."""

    workspaces: Sequence[Workspace] = ()

    next_page_token: str = ""

    total: int = 0
    """With largest_first: the number and size of the workspaces on all pages."""

    total_bytes: int = 0


class DiffResponse(Message):
    """DiffResponse."""

    from_: str = ""

    to: str = ""

    changes: Changes = unset(Changes)


class HistoryResponse(Message):
    """HistoryResponse."""

    revisions: Sequence[Revision] = ()

    next_page_token: str = ""


class RepairWorkspaceResponse(Message):
    """RepairWorkspaceResponse."""

    workspace: Workspace = unset(Workspace)


class RestoreWorkspaceResponse(Message):
    """RestoreWorkspaceResponse."""

    snapshot: Snapshot = unset(Snapshot)
    """The new head. Everything that was replaced is in the snapshot before it."""

    changes: Changes = unset(Changes)


class Branch(Message):
    """Branch is what a runner has of a workspace that was assigned to another. It
    is read with a selector's branch and can be transferred from."""

    id: str = ""

    workspace: str = ""

    agent: str = ""

    runner: str = ""

    epoch: int = 0
    """Epoch under which it was written."""

    head: Snapshot = unset(Snapshot)
    """Latest commit; before the runner has returned, the last that was known."""

    state: str = ""
    """"away" until the runner has returned and kept it, then "kept". "lost" if the
    runner no longer has it."""

    created: datetime.datetime | None = None

    deletion_id: str = ""
    """The deletion that will remove it, during the undo period."""

    damage: str = ""
    """As in Workspace."""


class ListBranchesResponse(Message):
    """ListBranchesResponse."""

    branches: Sequence[Branch] = ()


class SetReplicationResponse(Message):
    """SetReplicationResponse."""

    workspace: Workspace = unset(Workspace)


class ReassignWorkspaceResponse(Message):
    """ReassignWorkspaceResponse."""

    workspace: Workspace = unset(Workspace)

    branch: Branch = unset(Branch)
    """What the old runner has. Unset if it lost the workspace entirely."""
