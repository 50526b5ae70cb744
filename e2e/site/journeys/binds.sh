#!/bin/bash
# A container and its user see each other's writes in a bind, and the user owns the results.
me=$(id -u):$(id -g)
# With --binds mount, a start fails instead of copying the directory.
mounted() { skerry docker --binds mount -- docker run --rm "$@"; }
mkdir models work

echo weights >models/m
prints $'weights\ntouch: /models/new: Read-only file system' \
	mounted -v "$PWD/models:/models:ro" box sh -c 'cat /models/m; ! touch /models/new 2>&1'

if [[ $SITE_ACCOUNT = root && $SITE_LINUX =~ ^(4\.19|5\.10)$ ]]; then
	# A root daemon copies a writable source, for lack of ID-mapped mounts.
	exits 125 mounted -v "$PWD/work:/w" box true 2>refusal
	has 'Linux 5\.12' <refusal
	skerry docker -- docker run --rm -v "$PWD/work:/w" box sh -c 'echo copied >/w/result'
	prints copied cat work/result
	exit
fi

mounted -v "$PWD/work:/w" box sh -c 'echo ping >/w/ping; until [ -e /w/pong ]; do sleep 1; done; cat /w/pong' >out &
pinged() { [ -e work/ping ] || ! kill -0 $!; }
eventually pinged
echo pong >pong
mv pong work/
wait $!
prints pong cat out
prints "$me" stat -c %u:%g work/ping
[ "$SITE_ACCOUNT" != root ] || exit 0

prints "$(id -u)" mounted -v "$PWD/work:/w" --user "$me" box sh -c 'touch /w/mine && id -u'
prints "$me" stat -c %u:%g work/mine
[ "$SITE_ACCOUNT" = subuid ] || exit 0

# An entry point gives its data to the user, and then becomes that user.
if [ "$SITE_LINUX" = 4.19 ]; then
	# Without a seccomp listener there is no tracer. Neither call may pretend to succeed.
	prints $'chown: /w/data: Operation not permitted\n'"$(id -u)" \
		mounted -v "$PWD/work:/w" box sh -c "touch /w/data; chown $me /w/data 2>&1; exec su ann -c 'id -u'"
else
	# Without the tracer, both files would belong to a subordinate id.
	prints "$me" mounted -v "$PWD/work:/w" box sh -ec \
		"touch /w/data; chown 7:7 /w/data; chown $me /w/data; exec su ann -c 'touch /w/switched && echo \$(id -u):\$(id -g)'"
	prints "$me" stat -c %u:%g work/switched
fi
prints "$me" stat -c %u:%g work/data
