"""Finds the endpoints for which the environment's proxy cannot be meant. The Go package envproxy has the same rule."""

from __future__ import annotations

import ipaddress
import os
import socket
from collections.abc import Iterable
from urllib.parse import urlsplit


def direct_mounts(urls: Iterable[str]) -> dict[str, None]:
    """Returns the mounts with which httpx connects directly to this host, and in a pod to the cluster's Services."""
    hosts = [urlsplit(url).hostname or "" for url in urls]
    return {f"all://[{host}]" if ":" in host else f"all://{host}": None for host in hosts if _is_local(host)}


def _is_local(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        name = host.removesuffix(".")
        in_pod = bool(os.environ.get("KUBERNETES_SERVICE_HOST"))
        is_service = name.removesuffix(".cluster.local").endswith(".svc")
        return name in ("localhost", socket.gethostname().lower()) or (in_pod and is_service)
    return address.is_loopback or address.is_unspecified or _is_own_address(address)


def _is_own_address(address: ipaddress.IPv4Address | ipaddress.IPv6Address) -> bool:
    """Only the route to one of this host's addresses has that address as its source. No packet is sent."""
    try:
        with socket.socket(socket.AF_INET if address.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM) as probe:
            probe.connect((str(address), 1))
            return ipaddress.ip_address(probe.getsockname()[0]) == address
    except OSError:
        return False
