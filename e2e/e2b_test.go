package e2e

import (
	"strings"
	"testing"

	"skerry.internal/internal/imagetest"
)

func TestE2BCommands(t *testing.T) {
	t.Parallel()
	a := newE2B(t, "", "")
	s := a.create(`{"templateID":"` + a.load("box:1", imagetest.Bash(t)) + `","envVars":{"A":"1"}}`)
	s.prints(`echo $USER $PWD $A; echo oops >&2; exit 3`, "user /home/user 1\noops\n[exit status 3]")
	s.prints(`printf 'a\r\nb\rc\033[1m\377'`, "a\r\nb\rc\033[1m\377")
	s.prints(": "+strings.Repeat("x", 120_000)+"; head -c 300000 /dev/zero", strings.Repeat("\x00", 300_000))
	a.create(`{}`).prints("echo $USER", "agent\n")
}
