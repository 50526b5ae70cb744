"""Prints how the SDK reports an image that cannot be pulled."""

import sys

import docker

try:
    docker.from_env().containers.run(sys.argv[1], "true")
except docker.errors.APIError as e:
    print(type(e).__name__, e.status_code, e.explanation)
