#!/bin/bash
# A personal cluster starts, runs commands, and keeps their files while it is down.
# shellcheck disable=SC2016 # the sandbox expands these
export SKERRY_CONTEXT=$PWD/context.json
trap 'skerry down' EXIT
skerry up --local --dir "$PWD/cluster"
skerry status | has running
shell 'echo $((6 * 7)) >kept'
skerry down
exits 3 skerry status
skerry up
prints 42 shell 'cat kept'
