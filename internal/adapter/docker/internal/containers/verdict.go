package containers

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/moby/moby/api/pkg/stdcopy"

	"skerry.internal/internal/adapter/docker/internal/streams"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/internal/linux/linuxsignal"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Exit codes, as a shell has them.
const (
	codeCannotRun = 126
	codeNotFound  = 127
	codeSignaled  = 128
	codeKilled    = codeSignaled + 9
)

const notStartedText = "OCI runtime exec failed: exec failed: unable to start container process: "

// report returns an exec's exit code, and writes why it has none of its own.
func report(v *skerryv1.Verdict, program string, out *streams.Output) (int, error) {
	switch v.GetKind() {
	case skerryv1.VerdictExited:
		return int(v.GetExitCode()), nil
	case skerryv1.VerdictSignaled:
		return codeSignaled + linuxsignal.Number(v.Signal), nil
	case skerryv1.VerdictStartFailed: // Docker writes this to standard output, where Inspect looks for it
		return int(cmp.Or(v.GetExitCode(), codeCannotRun)), out.Send(stdcopy.Stdout, []byte(execFailure(v, program)+"\r\n"))
	case skerryv1.VerdictLost, "":
		return codeLost, errors.New("the command's result was lost: " + v.GetDetail())
	}
	return int(cmp.Or(v.GetExitCode(), codeKilled)), out.Send(stdcopy.Stderr, []byte("skerry: "+strings.ReplaceAll(v.Kind, "_", " ")+": "+v.Detail+"\n"))
}

// execFailure has Docker's exact words, by which Inspect chooses its exception.
func execFailure(v *skerryv1.Verdict, program string) string {
	switch unknown := unknownAccount(v); {
	case unknown.User != "":
		return fmt.Sprintf("unable to find user %s: no matching entries in passwd file", unknown.User)
	case unknown.Group != "":
		return fmt.Sprintf("unable to find group %s: no matching entries in group file", unknown.Group)
	}
	cause := v.Detail
	if v.GetExitCode() == codeNotFound {
		cause = fmt.Sprintf("exec: %q: executable file not found in $PATH", program)
	}
	return notStartedText + cause
}

func unknownAccount(v *skerryv1.Verdict) exitcause.UnknownAccount {
	if v.UnknownUser == "" && v.UnknownGroup == "" {
		return exitcause.UnknownAccountOfReleased(v.Detail)
	}
	return exitcause.UnknownAccount{User: v.UnknownUser, Group: v.UnknownGroup}
}

// startFailure has the words from which Docker's CLI derives its exit code.
func startFailure(v *skerryv1.Verdict) string {
	text := "unable to start container process: " + v.Detail
	switch v.GetExitCode() {
	case codeNotFound:
		text += " (executable file not found)"
	case codeCannotRun:
		text += " (permission denied)"
	}
	return text
}
