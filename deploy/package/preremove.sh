#!/bin/sh
# Stops the daemons on removal, for which dpkg passes "remove" and rpm passes 0.
set -e
case $1 in
remove | 0) [ ! -d /run/systemd/system ] || systemctl disable --quiet --now skerry-e2b.service runnerd.service coordinator.service ;;
esac
