package containers

import (
	"slices"
	"strings"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Linux's limits with pages of 4 KiB and a stack of 8 MiB: for one argument or variable with its NUL, and for all with their pointers.
const maxExecString, maxExecTotal = 128 << 10, 2 << 20

// runc reports a failed execve on standard error, and exits with codeExecFailed. To Docker, that is the command's own result.
const (
	tooLongText    = "argument list too long"
	codeExecFailed = 255
)

// failAsRunc is a script that names the program $0 by its path.
const failAsRunc = `IFS=:; path=$0
case $0 in */*) ;; *) for dir in $PATH; do if [ -x "$dir/$0" ]; then path=$dir/$0; break; fi; done; esac
printf 'exec %s: ` + tooLongText + `\n' "$path" >&2; exit 255`

// exceedsExec reports whether execve would refuse a command.
func exceedsExec(argv []string, env map[string]string) bool {
	const pointer = 8
	var longest, total int
	add := func(size int) {
		longest = max(longest, size)
		total += size + pointer
	}
	for _, arg := range argv {
		add(len(arg) + 1)
	}
	for name, value := range env {
		add(len(name) + len("=") + len(value) + 1)
	}
	return longest > maxExecString || total > maxExecTotal
}

// runnable replaces a command that exceedsExec, which the API refuses too, with one that fails as it does under runc.
func runnable(argv []string, env map[string]string) ([]string, map[string]string) {
	if !exceedsExec(argv, env) {
		return argv, env
	}
	const maxPath = 4096
	program := strings.ToValidUTF8(argv[0][:min(len(argv[0]), maxPath)], "")
	return []string{"/bin/sh", "-c", failAsRunc, program}, nil
}

// failedAsTooLong reports whether the kernel has refused an exec's size, or its image lacks the shell for runnable.
func (e *exec) failedAsTooLong(v *skerryv1.Verdict) bool {
	if v.GetKind() != skerryv1.VerdictStartFailed {
		return false
	}
	noShell := v.GetExitCode() == codeNotFound && exceedsExec(e.config.Cmd, variables(e.config.Env))
	return noShell || strings.HasSuffix(v.Detail, ": "+tooLongText)
}

// overLimit reports whether the API has refused the size of a command that Linux might take.
func overLimit(refusal error) bool {
	p := problem.Of(refusal)
	return p.GetReason() == problem.LimitExceeded && slices.Contains([]string{"program", "args", "options.env"}, p.Field)
}
