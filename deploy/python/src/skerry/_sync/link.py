# Written by `make gen` from skerry/_async; do not change it by hand.
"""Connect's protocol with JSON, over httpx."""

from __future__ import annotations

import time
import json
import secrets
from collections.abc import Iterator, Mapping
from typing import Any, TypeVar

import httpx

from ..context import Context
from ..errors import OUTCOME_UNKNOWN, SkerryError, from_connect, lost, read
from ..message import Message, decode, encode
from ..patience import PAUSE_S, Patience
from ._failover import Failover, words

M = TypeVar("M", bound=Message)

_LAST = 2  # flag of the message that ends a stream


class Link:
    """Carries calls to one of the endpoints of a cluster."""

    def __init__(self, context: Context, timeout: float) -> None:
        self._failover = Failover(context, timeout)

    def close(self) -> None:
        self._failover.close()

    def call(self, path: str, request: Mapping[str, Any], answer: type[M], *, keyed: bool = False) -> M:
        """Makes a call that takes effect at most once. keyed: the caller repeats it if it is lost."""
        response = self.send(path, "application/json", _json(request), keyed=keyed)
        return decode(answer, read(response.status_code, _body(response)))

    def start(self, path: str, request: Mapping[str, Any], answer: type[M], within: str = "") -> M:
        """Makes a call that starts something. It has an idempotency key, so that it is
        repeated when its answer is lost, and yet starts one thing at most."""
        plain = encode(request)
        options = plain.setdefault(within, {}) if within else plain
        if not options.get("idempotencyKey"):
            options["idempotencyKey"] = "py-" + secrets.token_hex(16)
            options.update({"firstUse": True} if within or "firstUse" in request else {})
        patience, unknown = Patience(), False
        while True:
            try:
                return self.call(path, plain, answer, keyed=True)
            except SkerryError as e:
                unknown = unknown or e.reason == OUTCOME_UNKNOWN
                if not unknown:
                    raise  # it was refused, or not sent
                if not patience.bears(e):
                    raise SkerryError(
                        f"the answer was lost, and a repetition failed: {e.message}",
                        reason=OUTCOME_UNKNOWN,
                        code=e.code,
                        remedy=f"repeat the call with idempotency_key {options['idempotencyKey']!r}; it starts one thing at most",
                        retryable=True,
                    ) from e
            options.pop("firstUse", None)
            time.sleep(PAUSE_S)

    def stream(self, path: str, request: Mapping[str, Any], answer: type[M]) -> Iterator[M]:
        """Makes a call that is answered by many messages."""
        response = self.send(path, "application/connect+json", envelope(_json(request)))
        for message in _messages(response, answer):
            yield message

    def upload(self, path: str, messages: Iterator[Mapping[str, Any]], answer: type[M]) -> M:
        """Makes a call of many messages that is answered by one."""

        def body() -> Iterator[bytes]:
            for message in messages:
                yield envelope(_json(message))

        response = self.send(path, "application/connect+json", body())
        results = [message for message in _messages(response, answer)]
        if not results:
            raise lost("the stream has no answer")
        return results[0]

    def send(self, path: str, kind: str, content: bytes | Iterator[bytes], *, keyed: bool = False) -> httpx.Response:
        """Sends a request and gives the answer, whose body is still to be read."""
        response = self._failover.send(path, kind, content, keyed)
        if response.status_code != 200:
            read(response.status_code, _body(response))  # raises what it tells of
        return response


def envelope(data: bytes) -> bytes:
    """One message of a stream."""
    return b"\0" + len(data).to_bytes(4, "big") + data


def _json(value: Any) -> bytes:
    return json.dumps(encode(value)).encode()


def _body(response: httpx.Response) -> bytes:
    try:
        return response.read()
    except httpx.TransportError as e:
        raise lost(words(e)) from e
    finally:
        response.close()


def _messages(response: httpx.Response, answer: type[M]) -> Iterator[M]:
    """The messages of a stream. It is read to its end, so that the connection can be used again."""
    held, ended = bytearray(), False
    try:
        for chunk in response.iter_bytes():
            held += chunk
            while len(held) >= 5 and len(held) >= (end := 5 + int.from_bytes(held[1:5], "big")):
                flags, data = held[0], json.loads(held[5:end])
                del held[:end]
                if not flags & _LAST:
                    yield decode(answer, data)
                elif "error" in data:
                    raise from_connect(data["error"])
                else:
                    ended = True
    except httpx.TransportError as e:
        raise lost(words(e)) from e
    finally:
        response.close()
    if not ended:
        raise lost("the stream ended early")
