#!/usr/bin/env bash
# Runs go build with the given arguments, and reports its progress every ten seconds.
set -euo pipefail
# The compiler and the linker take less CPU time if they collect garbage less often.
export GOGC=${GOGC:-400} GOMEMLIMIT=${GOMEMLIMIT:-2GiB}

# Counts the package names that go build -v prints, and passes other lines on.
report() {
	local count=0 next=10 line='' part last='' status
	while true; do
		status=0
		IFS= read -r -t 10 part || status=$?
		line+=$part # a timeout can interrupt a line
		if ((status == 0)); then
			if [[ $line =~ ^[[:alnum:]_./~-]+$ ]]; then
				count=$((count + 1))
				last=$line
			else
				printf '%s\n' "$line"
			fi
			line=''
		elif ((status <= 128)); then
			printf '%s' "$line"
			return
		fi
		if ((SECONDS >= next)); then
			echo "compiling: $count packages after $SECONDS s${last:+ ($last)}"
			next=$((SECONDS + 10))
		fi
	done
}

go build -v "$@" 2>&1 | report >&2
