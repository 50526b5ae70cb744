"""Keeps Ray from addressing hosts that the test does not own."""

import socket
from pathlib import Path

from ray._private import services

# Without this file, Ray queries the clouds' metadata services, even with usage statistics off.
(Path.home() / "ray_bootstrap_config.yaml").write_text("{}")
# This is Ray's fallback. It would first look up the route to a public DNS server.
services.node_ip_address_from_perspective = lambda _: socket.gethostbyname(socket.gethostname())
