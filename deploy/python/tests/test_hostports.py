"""Instances that connect to servers of the test's process."""

from __future__ import annotations

import asyncio
import socket
import socketserver
import struct
import threading
import unittest

import skerry

ASK = """
import socket, sys
s = socket.create_connection(("host.docker.internal", 8000))
s.sendall(sys.argv[1].encode() * 1000000)
s.shutdown(socket.SHUT_WR)
print(s.makefile().read().count(sys.argv[1].upper()))
"""


class Shout(socketserver.StreamRequestHandler):
    """Responds after the end of the request, and breaks off if that has a "!"."""

    def handle(self) -> None:
        request = self.rfile.read()
        self.wfile.write(request.upper())
        if b"!" in request:
            self.request.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            self.request.close()


class HostPorts(unittest.TestCase):
    def setUp(self) -> None:
        server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Shout)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        self.ports = {8000: server.server_address[1]}

    def ask(self, box: skerry.Instance, letter: str = "a") -> str:
        done = box.exec(["python3", "-c", ASK, letter])
        return done.stdout + done.stderr

    def test_ports_follow_forks_and_resumes(self) -> None:
        with skerry.Client() as client, client.start_instance(host_ports=self.ports) as box:
            self.assertEqual(self.ask(box), "1000000\n")
            self.assertIn("ConnectionResetError", self.ask(box, "!"))
            with box.fork()[0] as fork:
                self.assertEqual(self.ask(fork), "1000000\n")
            box.stop()
            box.resume()
            self.assertEqual(self.ask(box), "1000000\n")
            box.forward_host_ports([])
            self.assertIn("ConnectionRefusedError", self.ask(box))
            with skerry.Client() as other:
                other.instance(box.id).forward_host_ports(self.ports)
                self.assertEqual(self.ask(box), "1000000\n")
            self.assertIn("ConnectionRefusedError", self.ask(box))

    def test_a_main_process_connects_immediately(self) -> None:
        async def run() -> tuple[int, str]:
            async with skerry.AsyncClient() as client, await client.start_instance(host_ports=self.ports, main=["python3", "-c", ASK, "a"]) as box:
                return await box.wait(), await box.logs()

        self.assertEqual(asyncio.run(run()), (0, "1000000\n"))

    def test_bad_ports_start_nothing(self) -> None:
        with skerry.Client() as client:
            for ports in (8000, "8000", [0], {8000: "9000"}, {8000: ("", 1)}):
                with self.assertRaisesRegex(ValueError, "host_ports"):
                    client.start_instance(host_ports=ports, labels={"test": self.id()})  # type: ignore[arg-type]
            self.assertEqual(client.list_instances({"test": self.id()}), [])
