#!/bin/bash
# Docker's own client builds an image, and runs, enters, copies from and stops containers.
# shellcheck disable=SC2016 # the sandbox expands these
if [ -z "${SITE_LISTENER:-}" ]; then
	SITE_LISTENER=1 exec skerry docker -- bash -euxo pipefail "$0"
fi
printf '%s\n' 'FROM box' 'RUN echo $((6 * 7)) >/answer' 'CMD ["cat", "/answer"]' >Dockerfile
docker build -t app .
prints 42 docker run --rm app
exits 7 docker run --rm app sh -c 'exit 7'
prints HELLO docker run --rm -i app tr a-z A-Z <<<hello

docker run -d --name server app sh -c 'trap "exit 3" TERM; echo up; while sleep 1; do :; done'
started() { [ "$(docker logs server)" = up ]; }
eventually started
docker exec server sh -c 'echo result >/tmp/out'
docker cp server:/tmp/out .
prints result cat out
docker stop -t 600 server
prints 3 docker wait server
docker rm server
prints '' docker ps -aq
