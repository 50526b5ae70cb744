#!/bin/sh
# Creates the services' users and restarts the daemons that are running.
set -e
if command -v systemd-sysusers >/dev/null; then
	systemd-sysusers /usr/lib/sysusers.d/skerry-coordinator.conf
elif command -v useradd >/dev/null; then
	for name in coordinator e2b; do
		id skerry-$name >/dev/null 2>&1 || useradd --system --user-group --home-dir /var/lib/skerry/$name --shell /sbin/nologin skerry-$name
	done
fi
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	systemctl try-restart coordinator.service runnerd.service skerry-e2b.service || echo "skerry: a daemon did not restart; see journalctl -u coordinator -u runnerd" >&2
fi
