"""Groups, main processes and health checks on real daemons."""

from __future__ import annotations

import unittest

import skerry


class Services(unittest.TestCase):
    def setUp(self) -> None:
        self.client = skerry.Client()
        self.addCleanup(self.client.close)
        self.addCleanup(self.client.delete_group, "python")

    def test_a_client_reaches_a_service(self) -> None:
        check = skerry.HealthCheck(test=["CMD", "bash", "-c", ": </dev/tcp/localhost/8000"], interval_ms=100, retries=10_000)
        serve = ["sh", "-c", "echo page >/tmp/f; exec python3 -m http.server -d /tmp"]
        web = self.client.start_instance(group="python", aliases=["web"], main=serve, health_check=check, wait_healthy=True)
        job = self.client.start_instance(group="python", main=["sh", "-c", "curl -sS web:8000/f; exit 3"])
        self.assertEqual((job.wait(), job.logs()), (3, "page\n"))
        with self.assertRaises(TimeoutError):
            web.wait(0.01)
        web.send_signal("SIGUSR1")
        self.assertEqual(web.wait(), 138)
        web.resume()
        web.stop(signal="SIGUSR2", timeout=30)
        self.assertEqual(web.wait(), 140)
        self.assertEqual([x.id for x in self.client.list_instances(group="python")], [job.id, web.id])
        self.client.delete_group("python")
        self.assertEqual(self.client.list_instances(group="python"), [])

    def test_failed_starts(self) -> None:
        check = skerry.HealthCheck(test=["CMD-SHELL", "echo refused; exit 2"], interval_ms=50, retries=1)
        with self.assertRaisesRegex(skerry.SkerryError, "exited with 2; its last output:\nrefused"):
            self.client.start_instance(group="python", health_check=check, wait_healthy=True)
        with self.assertRaisesRegex(skerry.SkerryError, "exit code 0.*\nbye"):
            self.client.start_instance(group="python", main=["echo", "bye"], health_check="false", wait_healthy=True)
        with self.assertRaisesRegex(skerry.SkerryError, "exit code 127"):
            self.client.start_instance(group="python", main=["absent"])
        with self.assertRaisesRegex(TypeError, "list of strings"):
            self.client.start_instance(main="sleep 1")
        with self.assertRaises(ValueError):
            self.client.delete_group("")
        self.assertEqual(self.client.list_instances(group="python"), [])
