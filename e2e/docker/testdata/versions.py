"""Each version of the API gets the fields that Docker has in it."""

import os
import time

import docker

image = os.environ["IMAGE"]
client = docker.from_env(timeout=300)
client.networks.create("net")
box = client.containers.run(image, "sleep 1000", detach=True)
member = client.containers.run(image, "sleep 1000", detach=True, network="net", hostname="host")
until = time.time()
times = set()

for minor in range(44, 53):
    print("API 1.", minor, sep="")
    api = docker.from_env(version=f"1.{minor}", timeout=300).api
    old = minor < 52

    (event,) = api.events(since=1, until=until, filters={"container": box.id, "event": "start"}, decode=True)
    assert [event.get(key) for key in ("id", "status", "from")] == ([box.id, "start", image] if old else [None] * 3), event
    times.add(event["timeNano"])

    settings = api.inspect_container(box.id)["NetworkSettings"]
    for key, value in {"IPAddress": "172.27.83.2", "Gateway": "172.27.83.1", "IPPrefixLen": 24}.items():
        assert settings["Networks"]["bridge"][key] == value, settings
        assert settings.get(key) == (value if old else None), settings
    settings = api.inspect_container(member.id)["NetworkSettings"]
    assert settings.get("IPAddress") == ("" if old else None), settings
    assert (settings["Networks"]["net"]["Aliases"] or []) == ([member.id[:12], "host"] if minor < 45 else []), settings

    found = api.inspect_image(image)
    assert all((key in found) == old for key in ("Author", "Comment", "DockerVersion", "GraphDriver")), found
    assert ("ContainerConfig" in found) == (minor < 45), found
    assert api.images()[0]["Containers"] == (-1 if minor < 51 else 2)
    assert ("Health" in api.containers()[0]) != old
    assert ("BridgeNfIptables" in api.info()) == (minor < 50)

assert len(times) == 1, times
