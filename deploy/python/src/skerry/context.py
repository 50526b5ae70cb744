"""Whom to call and as whom, from where the skerry command takes it."""

from __future__ import annotations

import json
import os
import re
import ssl
import warnings
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from . import _proof, _trust

_LOOPBACK = r"localhost|127(\.\d+){3}|\[::1\]"


@dataclass(frozen=True)
class Context:
    """Endpoints of one cluster, the token and the file of a private CA."""

    endpoints: tuple[str, ...]
    token: str = field(repr=False)
    ca_file: str = ""
    server_cert: str = field(default="", repr=False)
    """The PEM certificate of a skerry dev. Only the server that has its key gets a request."""
    saved_by: int | None = None
    """The owner of the context file, if the token is from there."""

    def urls(self) -> tuple[str, ...]:
        """The endpoints as they are called. skerry dev accepts TLS on its plain port."""
        return tuple(re.sub(r"^http:", "https:", e) for e in self.endpoints) if self._pinned() else self.endpoints

    def _pinned(self) -> bool:
        return bool(self.server_cert) and any(e.startswith("http:") for e in self.endpoints)

    def tls(self) -> ssl.SSLContext | bool:
        """What to trust: skerry dev's certificate or the CA alone where there is one, else as httpx does."""
        if self._pinned():
            return _proof.pinned(self.server_cert)
        try:
            return ssl.create_default_context(cafile=self.ca_file) if self.ca_file else True
        except OSError as e:
            raise ValueError(f"ca_file: {self.ca_file} has no PEM certificate that can be read: {e}") from e


class _Omitted(str):
    """The default of an argument, which differs from an empty string that a caller passes."""


OMITTED: str = _Omitted()


def resolve(endpoint: str = OMITTED, token: str = OMITTED, ca_file: str = "", context_file: str = OMITTED) -> Context:
    """Arguments come first, then SKERRY_ENDPOINT, SKERRY_TOKEN and SKERRY_CA_FILE, then
    the context file (SKERRY_CONTEXT, or context.json in the user's configuration),
    which `skerry dev` writes. Several endpoints are separated by commas. A RuntimeWarning
    names the identity that is used in place of an empty argument or variable."""
    given = {"token": token, "endpoint": endpoint, "context_file": context_file}
    empty = [name for name, value in given.items() if value is not OMITTED and _blank(value)]
    ca_file = ca_file or os.environ.get("SKERRY_CA_FILE", "")
    endpoint = endpoint or os.environ.get("SKERRY_ENDPOINT", "")
    endpoint = ",".join(_complete(one.strip(), bool(ca_file)) for one in endpoint.split(","))
    token = (token or os.environ.get("SKERRY_TOKEN", "")).removeprefix("\ufeff").strip()
    server_cert = ""
    saved_by: int | None = None
    if not (endpoint and token):
        variables = {"token": "SKERRY_TOKEN", "endpoint": "SKERRY_ENDPOINT", "context_file": "SKERRY_CONTEXT"}
        empty += [variable for name, variable in variables.items() if not given[name] and _blank(os.environ.get(variable, "unset"))]
        saved = _saved(context_file)
        known = _ordered(_split(saved.get("endpoint", "")), _members(saved))
        # A token goes only to the endpoint that it was saved with.
        if set(_split(endpoint)) <= set(known):
            server_cert = saved.get("server_cert", "")
            if saved and not token:
                saved_by = int(saved["owner"])
            token = token or saved.get("token", "")
            ca_file = ca_file or saved.get("ca_file", "")
        endpoint = endpoint or ",".join(known)
    endpoints = _split(endpoint)
    if not endpoints:
        raise ValueError("no endpoint; set SKERRY_ENDPOINT and SKERRY_TOKEN, or start one here with: skerry dev, or skerry up")
    if not token:
        raise ValueError(
            f"no token for {endpoint}; set SKERRY_TOKEN, or if this is the context file's cluster, add the address to that file's \"endpoint\", after a comma"
        )
    for one in endpoints:
        _check(one, alone=len(endpoints) == 1)
    if empty:
        known_id = re.match(r"sk_([^_]*)_", token)
        identity = f"token tk_{known_id[1]}" if known_id else "a token without an id"
        warnings.warn(f"set but empty: {', '.join(empty)}; acting as {identity} at {endpoint}", RuntimeWarning, stacklevel=3)
    return Context(endpoints, token, ca_file, server_cert, saved_by)


def _blank(text: str) -> bool:
    return not str(text).removeprefix("\ufeff").strip()


def _complete(text: str, tls: bool) -> str:
    """Turns HOST[:PORT] into a URL: https, or http for loopback without a CA file."""
    match = re.fullmatch(r"([\w.-]+|\[[\da-fA-F:.]+\])(:\d+)?/*", text)
    if not match:
        return text
    plain = not tls and re.fullmatch(_LOOPBACK, match[1])
    return f"{'http' if plain else 'https'}://{match[1]}{match[2] or ':7420'}"


def _split(text: str) -> tuple[str, ...]:
    return tuple(e for part in text.split(",") if (e := part.strip().rstrip("/")))


def _check(endpoint: str, alone: bool) -> None:
    parts = urlsplit(endpoint)
    if parts.username is not None:
        raise ValueError("endpoint: has a user name; the token alone says who calls")
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError(f"endpoint: {endpoint!r} is no URL such as https://skerry.example:7420")
    if parts.path and not alone:
        raise ValueError(f"endpoint: {endpoint!r} has a path; several endpoints must have none")


def _saved(context_file: str) -> dict[str, str]:
    named = context_file or os.environ.get("SKERRY_CONTEXT")
    path = Path(named or _default())
    try:
        owner = path.stat().st_uid
        _trust.check(path, owner if named else None)
        text = path.read_bytes()
    except FileNotFoundError:
        return {}
    try:
        saved = json.loads(text)
        return {key: str(saved.get(key, "")) for key in ("endpoint", "token", "ca_file", "members_file", "server_cert")} | {"owner": str(owner)}
    except (ValueError, AttributeError) as e:
        raise ValueError(f"read context {path}: {e}; correct it, or delete it and set SKERRY_ENDPOINT and SKERRY_TOKEN") from None


def _members(saved: dict[str, str]) -> tuple[str, ...]:
    """The endpoints that a coordinator on this host lists. A single coordinator lists none."""
    path, ca_file = saved.get("members_file", ""), saved.get("ca_file", "")
    if not path and ca_file.endswith("/tls/identity.pem"):
        path = ca_file.removesuffix("tls/identity.pem") + "coordinators.json"
    try:
        return tuple(e for e in json.loads(Path(path).read_bytes()) if isinstance(e, str) and e.startswith("https://"))
    except (OSError, ValueError, TypeError):
        return ()


def _ordered(saved: tuple[str, ...], members: tuple[str, ...]) -> tuple[str, ...]:
    """The members come first if the cluster has left the saved addresses."""
    current = any(e in members or _on_loopback(e) for e in saved)
    return tuple(dict.fromkeys(saved + members if current else members + saved))


def _on_loopback(endpoint: str) -> bool:
    return bool(re.fullmatch(rf"https?://({_LOOPBACK})(:\d+)?", endpoint))


def _default() -> Path:
    config = os.environ.get("XDG_CONFIG_HOME")
    return (Path(config) if config else Path.home() / ".config") / "skerry" / "context.json"
