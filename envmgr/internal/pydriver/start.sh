#!/bin/sh
# Runs driver.py with the best Python in the sandbox. $1 is the host's, which may
# be old or missing. If there is none, the command in the file "bootstrap" (one
# argument per line) installs one.
set -eu
host=$1 own=/opt/env/bin/python spare=/opt/env/.skerry-python

usable='import sys; assert sys.version_info >= (3, 6)'
with_pip="$usable; import pip; assert [int(n) for n in pip.__version__.split('.')[:2]] >= [21, 3]"

# One process runs the test and then the driver, which gets the step's stderr back.
driver='
import os; sys.modules.pop("pip", None)
open("/workspace/started", "w").close(); os.dup2(3, 2); os.close(3)
__file__ = "/workspace/driver.py"
exec(compile(open(__file__, "rb").read(), __file__, "exec"))'

try() {
	status=0
	"$1" -IB -c "$2$driver" 3>&2 2>/dev/null || status=$?
	if [ -e /workspace/started ]; then exit $status; fi
}
try "$host" "$with_pip"
try $own "$with_pip"
for python in "$host" $spare/bin/python $own; do try "$python" "$usable"; done

if [ -e /workspace/bootstrap ]; then
	set --
	while IFS= read -r argument; do set -- "$@" "$argument"; done </workspace/bootstrap
	HOME=/workspace/home CONDA_PKGS_DIRS=/workspace/root/pkgs "$@" --prefix $spare >&2
	try $spare/bin/python "$usable"
fi
echo '{"problems": [{"detail": "the sandbox has no Python 3.6 or newer",
"remedy": "ask an admin to check that environments.python is below /usr or sandbox.read_only; in a conda environment, any conda install adds one"}]}' >/workspace/result.json
