#!/bin/bash
# Commands compute, keep their files and results, and see neither the host's files nor its ports.
head -c 3000001 /dev/urandom >data
skerry file put data data
shell 'sha256sum <data >sum; tac data | gzip -1 >packed'
prints "$(sha256sum <data)" skerry file cat sum
skerry file get packed packed
gunzip <packed | cmp - <(tac data)

exits 7 shell 'exit 7'
prints HELLO shell --stdin 'tr a-z A-Z' <<<hello
shell -t 'test -t 0 && tty' | has '^/dev/pts/'

port=$(sed -n 's/.*"endpoint": *"[^"]*:\([0-9]*\)".*/\1/p' ~/ready.json)
probe="[ ! -e $PWD/data ] || echo file; ! (: <>/dev/tcp/127.0.0.1/$port) 2>/dev/null || echo port"
prints $'file\nport' bash -c "$probe"
prints '' shell "$probe"

# A cancellation also ends a process that has left the command's session.
id=$(skerry sh --background 'setsid bash -c "echo started; exec -a site-stray sleep 3600" & wait')
stray() { grep -qs '^site-stra[y]' /proc/[0-9]*/cmdline; }
eventually stray
skerry exec cancel "$id"
cancelled() { skerry exec status "$id" | grep 'state *cancelled' >/dev/null; }
eventually cancelled
if stray; then exit 1; fi
prints started skerry exec logs "$id"
