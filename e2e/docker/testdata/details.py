"""Details that the tests of Docker's SDK rely on. It runs after journey.py has pulled the image."""

import os
import unittest

import docker

client = docker.from_env(timeout=300)
image = os.environ["IMAGE"]


class Details(unittest.TestCase):
    def tearDown(self) -> None:
        for box in client.containers.list(all=True):
            box.remove(force=True)

    def test_images(self) -> None:
        self.assertEqual(client.info()["Images"], 1)
        with self.assertRaises(docker.errors.ImageLoadError):
            client.images.load(b"abc")

    def test_options_without_effect(self) -> None:
        host = client.api.create_host_config(binds=[f"{os.getcwd()}:/d:rshared"])
        networks = client.api.create_networking_config({"bridge": {"DriverOpts": {"a": "b"}}})
        created = client.api.create_container(image, "true", mac_address="02:00:00:00:00:01", host_config=host, networking_config=networks)
        self.assertRegex(str(created["Warnings"]), "MacAddress.*driver options.*rshared")
        found = client.api.inspect_container(created)
        self.assertEqual(found["Mounts"][0]["Propagation"], "rprivate")
        self.assertEqual(found["NetworkSettings"]["Networks"]["bridge"]["DriverOpts"], {"a": "b"})

    def test_wait_returns_before_a_restart(self) -> None:
        box = client.containers.run(image, "false", restart_policy={"Name": "always"}, detach=True)
        self.assertEqual(box.wait(timeout=300)["StatusCode"], 1)

    def test_before_the_start(self) -> None:
        created = client.api.create_container(image, "true", volumes=["/anonymous"])
        self.assertTrue(client.api.put_archive(created, "/anonymous", bytes(1024)))
        self.assertEqual(client.api.stats(created, stream=False)["networks"], {})

    def test_detach(self) -> None:
        box = client.containers.run(image, "cat", tty=True, stdin_open=True, detach=True)
        command = client.api.exec_create(box.id, "cat", stdin=True, tty=True)
        for stream, keys in [
            (box.attach_socket(params={"stdin": 1, "stream": 1, "detachKeys": "ctrl-x"}), b"\x18"),
            (client.api.exec_start(command, tty=True, socket=True), b"\x10\x11"),
        ]:
            os.write(stream.fileno(), keys)
            self.assertEqual(stream.read(), b"")
        self.assertTrue(client.api.exec_inspect(command)["Running"])


unittest.main(warnings="ignore")
