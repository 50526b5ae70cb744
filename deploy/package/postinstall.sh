#!/bin/sh
# Creates the coordinator's user and restarts the daemons that are running.
set -e
if command -v systemd-sysusers >/dev/null; then
	systemd-sysusers /usr/lib/sysusers.d/skerry-coordinator.conf
elif command -v useradd >/dev/null && ! id skerry-coordinator >/dev/null 2>&1; then
	useradd --system --user-group --home-dir /var/lib/skerry/coordinator --shell /sbin/nologin skerry-coordinator
fi
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	systemctl try-restart coordinator.service runnerd.service || echo "skerry: a daemon did not restart; see journalctl -u coordinator -u runnerd" >&2
fi
