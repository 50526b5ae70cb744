#!/usr/bin/env bash
# Installs the package in a VM of deploy/vmtest, and then runs a command.
set -euo pipefail
[ "$(uname -m)" = aarch64 ]
[[ $(uname -r) = "$SITE_LINUX".* ]]
[ -e /usr/bin/skerry ] || dpkg -i /payload/skerry_*.deb
# Debian 11's pip is too old for environments.
[ "$SITE_LINUX" != 5.10 ] || [ -e /usr/local/bin/pip ] || python3 -m pip install --quiet --no-index /payload/pip-*.whl
# The root was only extracted, so it lacks Debian's alternatives.
[ -e /usr/bin/awk ] || ln -s mawk /usr/bin/awk
"$@" 2>&1 | tee /dev/console
