"""What a call can fail with."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, cast

if TYPE_CHECKING:
    from typing_extensions import Self

UNAVAILABLE = "UNAVAILABLE"
"""No endpoint could be reached; nothing was sent."""

OUTCOME_UNKNOWN = "OUTCOME_UNKNOWN"
"""The answer was lost: what the call asked for may have happened, may happen later, or never."""

_PROBLEM = {1: "reason", 2: "field", 3: "limit", 4: "remedy", 5: "retryable", 6: "expected"}

# The owners of the reasons in docs/reference/errors.md. Any other reason is the caller's, unless _owner examines it.
_OF_CLUSTER = {
    *(UNAVAILABLE, OUTCOME_UNKNOWN, "AUTHORITY_CHANGED", "DEADLINE_EXCEEDED", "NOT_LEADER", "RUNNER_UNREACHABLE", "SHUTTING_DOWN", "UNKNOWN"),  # unreachable
    *("RUNNER_CORDONED", "RUNNER_DRAINING", "WAITING_FOR_PILOT", "WORKSPACE_MOVING"),  # no capacity
    *("ALLOCATION_ENDED", "ARTIFACT_LOST", "CLUSTER_FAULT", "PILOT_LOST", "WORKSPACE_FENCED", "WORKSPACE_LOST"),  # lost
    *("INTERNAL", "MEMBER_REMOVED", "STORE_FAILED", "UPGRADE_PENDING", "VERSION_SKEW", "WORKSPACE_NEEDS_REPAIR"),  # broken
}
_OF_LIMIT = {"LIMIT_EXCEEDED", "QUOTA_EXCEEDED", "RESOURCE_EXHAUSTED", "WORKSPACE_QUEUE_FULL"}
_FULL_DISK = re.compile(r"runner's (disk|store)(?! limit)|disk space of the runner")


class SkerryError(Exception):
    """A call that failed. Like OSError, it creates the subclass that fits: one for each owner in docs/guides/faults.md.

    reason never changes for one kind of failure ("WORKSPACE_BUSY"); docs/reference/errors.md lists all.
    code is Connect's ("unavailable").
    field is the field of the request at fault, limit the limit that was passed, expected the
    value that the field should have had; each is empty where there is none.
    remedy says what to do.
    retryable: the same call may succeed later without change.
    owner is "cluster", "task", "limit" or "caller". cause is that of a command or instance that has ended, or empty.
    """

    owner = ""
    cause = ""

    def __new__(cls, *args: Any, **fields: Any) -> Self:
        chosen: Any = cls
        if cls is SkerryError:
            reason = fields.get("reason") or fields.get("code", "").upper()
            owner = fields.get("owner") or _owner(reason, fields, " ".join(map(str, args)))
            chosen = _BY_OWNER.get(owner, cls)
        return cast("Self", super().__new__(chosen, *args))

    def __init__(
        self,
        message: str,
        *,
        reason: str = "",
        code: str = "",
        field: str = "",
        limit: str = "",
        remedy: str = "",
        retryable: bool = False,
        expected: str = "",
        owner: str = "",
        cause: str = "",
    ) -> None:
        super().__init__(message)
        self.message = message
        self.reason = reason or code.upper()
        self.code = code
        self.field = field
        self.limit = limit
        self.remedy = remedy
        self.retryable = retryable
        self.expected = expected
        self.owner = owner or self.owner
        self.cause = cause

    def __str__(self) -> str:
        text = f"{self.reason}: {self.message}"
        return text if self.remedy in text else f"{text}; {self.remedy}"


class ClusterError(SkerryError):
    """The cluster failed or was unreachable. The result says nothing about the task, so run it again."""

    owner = "cluster"


class TaskError(SkerryError):
    """A command or instance could not start, ended or is unhealthy, because of its own program, user, directory or image."""

    owner = "task"


class LimitError(SkerryError):
    """A request, command or instance reached a limit or quota that applies to it."""

    owner = "limit"


class CallerError(SkerryError):
    """The request is wrong or not allowed, or the caller has stopped what it needs."""

    owner = "caller"


_BY_OWNER = {cls.owner: cls for cls in (ClusterError, TaskError, LimitError, CallerError)}


def _owner(reason: str, fields: Mapping[str, Any], message: str) -> str:
    code = fields.get("code")
    if reason in _OF_LIMIT:
        return "cluster" if _FULL_DISK.search(f"{fields.get('limit')} {message}") else "limit"
    if reason in ("NO_RUNNER", "TOOL_UNAVAILABLE"):  # otherwise the name is wrong, or nothing is configured
        return "cluster" if code == "unavailable" else "caller"
    if reason == "UPSTREAM_FAILED":
        return "cluster" if fields.get("retryable") else "caller"
    if reason in _OF_CLUSTER or code == "data_loss":
        return "cluster"
    return "caller" if reason else ""


def with_owner(error: SkerryError, owner: str, cause: str) -> SkerryError:
    """A copy of an error, for a cause that was found later."""
    fields: dict[str, Any] = {**vars(error), "owner": owner, "cause": cause}
    return SkerryError(fields.pop("message"), **fields)


def from_connect(error: Mapping[str, Any]) -> SkerryError:
    """The error that Connect's JSON tells of."""
    problem: dict[str, Any] = {}
    for detail in error.get("details", ()):
        if detail.get("type") == "skerry.v1.Problem":
            problem = _problem(base64.b64decode(detail["value"] + "=="))
    return SkerryError(error.get("message", ""), code=error.get("code", "unknown"), **problem)


def read(status: int, body: bytes) -> Any:
    """The JSON that a call was answered with, or the error that it tells of."""
    try:
        answer = json.loads(body)
    except ValueError:
        answer = None
    if isinstance(answer, dict) and status == 200:
        return answer
    if isinstance(answer, dict) and "code" in answer:
        raise from_connect(answer)
    if status >= 500:  # a proxy's, which may have passed the call on
        raise lost(f"HTTP status {status}")
    if status == 413:
        remedy = "raise the proxy's limit, such as nginx's client_max_body_size (docs/operate/certificates.md#reverse-proxies)"
        raise SkerryError("a proxy refused the size of the request", reason="LIMIT_EXCEEDED", code="resource_exhausted", remedy=remedy)
    words = "the endpoint redirects" if 300 <= status < 400 else f"HTTP status {status} is no answer of the API"
    raise SkerryError(words, reason="INVALID_ARGUMENT", field="endpoint", remedy="set it to the final address of a coordinator")


def lost(why: str) -> SkerryError:
    """The error of a call that was sent and not answered."""
    return SkerryError(
        f"the answer was lost: {why}",
        reason=OUTCOME_UNKNOWN,
        code="unknown",
        remedy="if the call changes something, look at the state before you repeat it",
    )


def _problem(data: bytes) -> dict[str, Any]:
    """Reads the protobuf message Problem, whose fields are strings and one bool."""
    out: dict[str, Any] = {}
    at = 0

    def number() -> int:
        nonlocal at
        value = shift = 0
        while True:
            byte = data[at]
            at += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                return value
            shift += 7

    while at < len(data):
        tag = number()
        value: Any = number()
        if tag & 7 == 2:
            value, at = data[at : at + value].decode(), at + value
        if name := _PROBLEM.get(tag >> 3):
            out[name] = bool(value) if name == "retryable" else value
    return out
