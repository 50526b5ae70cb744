#!/usr/bin/env bash
# Installs the package in a VM of deploy/vmtest, and passes its arguments to run.sh.
set -euo pipefail
[ "$(uname -m)" = aarch64 ]
[[ $(uname -r) = "$SITE_LINUX".* ]]
[ -e /usr/bin/skerry ] || dpkg -i /payload/skerry_*.deb
# The root was only extracted, so it lacks Debian's alternatives.
[ -e /usr/bin/awk ] || ln -s mawk /usr/bin/awk
"$(dirname "$0")/run.sh" "$@" 2>&1 | tee /dev/console
