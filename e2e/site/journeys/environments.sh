#!/bin/bash
# An environment gets a package, is read-only for commands, and returns to an earlier revision.
mkdir -p wheel/alpha-1.0.dist-info
echo 'VALUE = 6 * 7' >wheel/alpha.py
printf '%s\n' 'Metadata-Version: 2.1' 'Name: alpha' 'Version: 1.0' >wheel/alpha-1.0.dist-info/METADATA
printf '%s\n' 'Wheel-Version: 1.0' 'Root-Is-Purelib: true' 'Tag: py3-none-any' >wheel/alpha-1.0.dist-info/WHEEL
printf '%s,,\n' alpha.py alpha-1.0.dist-info/{METADATA,WHEEL,RECORD} >wheel/alpha-1.0.dist-info/RECORD
env -C wheel python3 -m zipfile -c ../alpha.whl alpha.py alpha-1.0.dist-info
skerry file put alpha.whl alpha-1.0-py3-none-any.whl

skerry env create --name lab --language python --manager pip
skerry env install lab --no-index ./alpha-1.0-py3-none-any.whl
prints '/opt/env 42' shell --env lab 'python -c "import alpha, sys; print(sys.prefix, alpha.VALUE)"'
shell --env lab '! touch /opt/env/new 2>&1' | has 'Read-only file system'

first=$(skerry env history lab | grep -o 'rev_[0-9a-z]*' | tail -n 1)
skerry env rollback lab "$first"
shell --env lab '! python -c "import alpha" 2>&1' | has "No module named 'alpha'"
