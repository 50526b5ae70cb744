#!/bin/bash
# An instance keeps its processes between commands, and its files through a stop and a fork.
# shellcheck disable=SC2016 # the sandbox expands these
id=$(skerry instance start --image box)
inside() { shell --instance "$id" "$@"; }
prints "0 $(uname -m)" inside 'echo $(id -u) $(cat /built)'
prints 1000 inside --user app 'id -u'

echo served >page
skerry instance cp page "$id:/tmp/"
inside 'mkdir /www && mv /tmp/page /www/ && rm /built && httpd -p 127.0.0.1:8000 -h /www'
prints served inside 'printf "GET /page HTTP/1.0\r\n\r\n" | nc 127.0.0.1 8000 | tail -n 1'
if [ "$SITE_ACCOUNT" != user ]; then
	inside --user app '! touch /www/other 2>&1' | has 'Permission denied'
fi

skerry instance pause "$id"
skerry instance resume "$id"
inside 'pidof httpd'

fork=$(skerry instance fork "$id")
prints served shell --instance "$fork" 'cat /www/page && [ ! -e /built ] && echo changed >/www/page'

skerry instance stop "$id"
skerry instance resume "$id"
prints served inside '! pidof httpd && cat /www/page'
skerry instance delete "$id" "$fork"
