package resources

import (
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// CheckShellMode validates the shell_mode option. prefix precedes its name in the error.
func CheckShellMode(prefix, mode string) error {
	if mode != "" && mode != skerryv1.ShellStrict && mode != skerryv1.ShellPlain {
		return problem.Invalid(prefix+"shellMode", "use strict or plain", "%.64q is not a shell mode", mode)
	}
	return nil
}
