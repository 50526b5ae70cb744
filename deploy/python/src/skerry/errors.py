"""What a call can fail with."""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping
from typing import Any

UNAVAILABLE = "UNAVAILABLE"
"""No endpoint could be reached; nothing was sent."""

OUTCOME_UNKNOWN = "OUTCOME_UNKNOWN"
"""The answer was lost: what the call asked for may have happened, may happen later, or never."""

_PROBLEM = {1: "reason", 2: "field", 3: "limit", 4: "remedy", 5: "retryable", 6: "expected"}


class SkerryError(Exception):
    """A call that failed.

    reason never changes for one kind of failure ("WORKSPACE_BUSY"); docs/reference/errors.md lists all.
    code is Connect's ("unavailable").
    field is the field of the request at fault, limit the limit that was passed, expected the
    value that the field should have had; each is empty where there is none.
    remedy says what to do.
    retryable: the same call may succeed later without change.
    """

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

    def __str__(self) -> str:
        text = f"{self.reason}: {self.message}"
        return text if self.remedy in text else f"{text}; {self.remedy}"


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
