"""Keeps a saved token from whoever takes over a plain loopback port, as the skerry command does."""

from __future__ import annotations

import contextlib
import ipaddress
import os
import ssl
import sys
import time
from pathlib import Path
from typing import Any

UNPROVED = (
    "the server is not the skerry dev that wrote the context file, so it got no token; "
    "start yours, on a free port if necessary: skerry dev --listen 127.0.0.1:0"
)
_REMEDY = "so it got no token; start your own with: skerry dev --listen 127.0.0.1:0; or if you trust it, set SKERRY_TOKEN"
_ACCEPT_S = 30


def pinned(certificate: str) -> ssl.SSLContext:
    """Trusts one self-signed certificate, under any name."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False
    try:
        tls.load_verify_locations(cadata=certificate)
    except ssl.SSLError as e:
        raise ValueError("server_cert: not a PEM certificate; start skerry dev again, which writes the context file") from e
    return tls


def owner_problem(server: tuple[Any, ...], client: tuple[Any, ...], saved_by: int) -> str:
    """Why a loopback connection must get no token, or "". Only Linux reports a socket's owner."""
    if sys.platform != "linux" or not ipaddress.ip_address(server[0]).is_loopback:
        return ""
    end, pause = time.monotonic() + _ACCEPT_S, 0.001
    while (uid := _owner(server, client)) is None:
        if time.monotonic() > end:
            return f"the owner of the server is unknown, {_REMEDY}"
        time.sleep(pause)
        pause = min(2 * pause, 1)
    return "" if uid in (os.geteuid(), 0, saved_by) else f"the server belongs to user {uid}, {_REMEDY}"


def _owner(server: tuple[Any, ...], client: tuple[Any, ...]) -> int | None:
    """None until a process has accepted the connection. Before that, Linux may list it as root's."""
    local, remote = _spellings(server), _spellings(client)
    for table in ("tcp", "tcp6"):
        with contextlib.suppress(OSError):
            for line in Path("/proc/net", table).read_text().splitlines():
                fields = line.split()
                if fields[1] in local and fields[2] in remote and fields[9] != "0":
                    return int(fields[7])
    return None


def _spellings(address: tuple[Any, ...]) -> list[str]:
    """An address as the tables print it. An IPv4 address can be in both."""
    ip = ipaddress.ip_address(address[0])
    forms = [ip.packed, ipaddress.ip_address(f"::ffff:{ip}").packed] if ip.version == 4 else [ip.packed]
    words = ("".join(f"{int.from_bytes(raw[i : i + 4], sys.byteorder):08X}" for i in range(0, len(raw), 4)) for raw in forms)
    return [f"{text}:{address[1]:04X}" for text in words]
