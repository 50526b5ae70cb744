#!/usr/bin/env bash
# Installs the package in a VM of deploy/vmtest, and then runs a command.
set -euo pipefail
[ "$(uname -m)" = aarch64 ]
[[ $(uname -r) = "$SITE_LINUX".* ]]
[ -e /usr/bin/skerry ] || dpkg -i /payload/skerry_*.deb
# Debian 11's pip is too old for environments.
[ "$SITE_LINUX" != 5.10 ] || [ -e /usr/local/bin/pip ] || python3 -m pip install --quiet --no-index /payload/pip-*.whl
# The root was only extracted, so it lacks Debian's alternatives, and the certificates that Debian 13's pip loads at its start.
[ -e /usr/bin/awk ] || ln -s mawk /usr/bin/awk
[ -e /etc/ssl/certs/ca-certificates.crt ] || cat /usr/share/ca-certificates/mozilla/*.crt >/etc/ssl/certs/ca-certificates.crt
"$@" 2>&1 | tee /dev/console
