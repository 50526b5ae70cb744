"""Runs code in the server as a command: it prints the output, and saves images to files.

When the command is cancelled, its connection closes, which interrupts the code.
"""

from __future__ import annotations

import binascii
import json
import os
import socket
import sys
from collections.abc import Iterator
from typing import Any

# The exit code that says that the server is not running and nothing was done.
NO_SERVER = 75


def ask(port: int, request: dict[str, Any]) -> Iterator[dict[str, Any]]:
    try:
        connection = socket.create_connection(("127.0.0.1", port))
    except ConnectionRefusedError:
        print("the kernel had not started, so nothing ran; repeat the call", file=sys.stderr)
        sys.exit(NO_SERVER)
    with connection:
        connection.sendall(json.dumps(request).encode() + b"\n")
        for message in map(json.loads, connection.makefile("rb")):
            if "message" in message:
                sys.exit(message["message"])
            yield message


def show(result: dict[str, Any]) -> None:
    for kind in ("png", "jpeg"):
        if result.get(kind):
            name = f"/tmp/skerry-image-{os.urandom(8).hex()}.{kind}"
            with open(name, "xb") as file:
                file.write(binascii.a2b_base64(result[kind]))
            print(f"[image {name}]")
            return
    print(result.get("text") or result.get("markdown") or result.get("html") or result.get("latex") or "[a result without text]")


def main(port: str, _: str, language: str, restart: str, *code: str) -> None:
    if restart == "true":
        list(ask(int(port), {"action": "restart", "language": language}))
    failed = False
    for event in ask(int(port), {"action": "execute", "language": language, "code": "".join(code)}):
        kind = event.get("type")
        if kind in ("stdout", "stderr"):
            print(event["text"], end="", file=getattr(sys, kind))
        elif kind == "result":
            show(event)
        elif kind == "error":
            failed, text = True, event["traceback"]
            if not event["value"] or event["value"] not in text:
                text += f"\n{event['name']}: {event['value']}"
            print(text.strip(), file=sys.stderr)
        elif kind == "end_of_execution":
            sys.exit(int(failed))
    sys.exit("the kernel server ended, so all variables are lost")
