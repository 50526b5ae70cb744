"""What becomes of calls when connections break, and whom the client trusts."""

from __future__ import annotations

import os
import socket
import threading
import unittest
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest import mock

import skerry
from between import Between
from skerry._proxy import direct_mounts
from skerry.messages import Interactive

ENDPOINT = os.environ["SKERRY_ENDPOINT"]
CERTIFICATE = (os.environ["SKERRY_TEST_CERTIFICATE"], os.environ["SKERRY_TEST_KEY"])
DEAD = "http://127.0.0.1:1"


class Broken(unittest.TestCase):
    def test_a_start_whose_answer_is_lost_runs_once(self) -> None:
        with Between(ENDPOINT) as between, skerry.Client(between.endpoint) as client:
            between.lose = 2
            done = client.run("echo x >>once; cat once")
            self.assertEqual((done.stdout.text, between.lose), ("x\n", 0))

    def test_other_calls_are_made_once(self) -> None:
        with Between(ENDPOINT) as between, skerry.Client(between.endpoint) as client:
            between.lose = 1
            with self.assertRaises(skerry.SkerryError) as caught:
                client.files.write_file(path="lost", text="x", if_exists="append")
            self.assertEqual((caught.exception.reason, caught.exception.retryable), (skerry.OUTCOME_UNKNOWN, False))

    def test_following_goes_on_at_the_same_byte(self) -> None:
        with Between(ENDPOINT) as between, skerry.Client(between.endpoint) as client, skerry.Client() as direct:
            options = skerry.RunOptions(background=True, interactive=Interactive(stdin=True))
            started = client.executions.run_shell(command="echo begun; read go; seq 1000", options=options).execution
            output, cuts = b"", 0
            for page in client.follow(started.id):
                output += b"".join(r.data for r in page.records)
                if output == b"begun\n" and not cuts:
                    cuts += 1
                    between.cut()
                    direct.executions.write_input(execution_id=started.id, data=b"\n", close=True)
            self.assertEqual(output, b"begun\n" + b"".join(b"%d\n" % i for i in range(1, 1001)))
            self.assertEqual((page.end, page.execution.state, cuts), (True, "completed", 1))


class Endpoints(unittest.TestCase):
    def refused(self, reason: str, client: skerry.Client) -> skerry.SkerryError:
        with client, self.assertRaises(skerry.SkerryError) as caught:
            client.run("true")
        self.assertEqual(caught.exception.reason, reason)
        return caught.exception

    def test_one_that_is_away_is_passed_over(self) -> None:
        with skerry.Client(f"{DEAD}, {ENDPOINT}/") as client:
            self.assertEqual(client.run("echo there").stdout.text, "there\n")
        self.assertTrue(self.refused(skerry.UNAVAILABLE, skerry.Client(DEAD)).retryable)

    def test_the_ca_alone_is_trusted(self) -> None:
        with Between(ENDPOINT, CERTIFICATE) as between:
            with skerry.Client(between.endpoint, ca_file=CERTIFICATE[0]) as client:
                self.assertEqual(client.run("echo safe").stdout.text, "safe\n")
            with Between(ENDPOINT, CERTIFICATE) as second:
                for endpoints in (between.endpoint, f"{between.endpoint},{second.endpoint}"):
                    self.assertFalse(self.refused(skerry.UNAVAILABLE, skerry.Client(endpoints)).retryable)
            # The endpoint of another cluster is skipped, and does not make an outage of the others final.
            with skerry.Client(f"{between.endpoint},{ENDPOINT}") as client:
                self.assertEqual(client.run("echo next").stdout.text, "next\n")
            outage = self.refused(skerry.UNAVAILABLE, skerry.Client(f"{between.endpoint},{DEAD}"))
            self.assertTrue(outage.retryable)
            self.assertIn("CERTIFICATE_VERIFY_FAILED", str(outage))

    def test_what_is_no_coordinator(self) -> None:
        seen = []

        class Other(BaseHTTPRequestHandler):
            status = 200

            def do_POST(self) -> None:
                seen.append(self.path)
                self.send_response(self.status)
                self.send_header("Location", "/elsewhere")
                self.send_header("Content-Length", "6")
                self.end_headers()
                self.wfile.write(b"<html>")

            def log_message(self, *_: object) -> None:
                pass

        with HTTPServer(("127.0.0.1", 0), Other) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            for Other.status in (200, 307, 404):  # the token follows no redirect
                error = self.refused("INVALID_ARGUMENT", skerry.Client(f"http://127.0.0.1:{server.server_port}"))
                self.assertEqual(error.field, "endpoint")
            Other.status = 502  # it may have reached a coordinator
            with skerry.Client(f"http://127.0.0.1:{server.server_port}") as client, self.assertRaises(skerry.SkerryError) as caught:
                client.files.read_file(path="a")
            self.assertEqual(caught.exception.reason, skerry.OUTCOME_UNKNOWN)
            server.shutdown()
        self.assertEqual(seen, ["/skerry.v1.ExecutionService/RunShell"] * 3 + ["/skerry.v1.FileService/ReadFile"])

    def test_no_proxy_gets_what_stays_here(self) -> None:
        os.environ["HTTP_PROXY"] = DEAD
        self.addCleanup(os.environ.pop, "HTTP_PROXY")
        with skerry.Client() as client:
            self.assertEqual(client.run("echo direct").stdout.text, "direct\n")

    def test_a_pod_reaches_services_without_the_proxy(self) -> None:
        here = socket.gethostname().lower()
        urls = [f"https://{host}:7420" for host in (here, "[::1]", "skerry.lab.svc", "c.lab.svc.cluster.local", "api.svc.example")]
        local = ["all://" + here, "all://[::1]"]
        with mock.patch.dict(os.environ, KUBERNETES_SERVICE_HOST=""):
            self.assertEqual(list(direct_mounts(urls)), local)
        with mock.patch.dict(os.environ, KUBERNETES_SERVICE_HOST="set"):
            self.assertEqual(list(direct_mounts(urls)), [*local, "all://skerry.lab.svc", "all://c.lab.svc.cluster.local"])


if __name__ == "__main__":
    unittest.main()
