package rpc

import (
	"slices"
	"strings"
	"testing"
)

func TestRecordKeepsTheFirstArguments(t *testing.T) {
	argv := many(17, strings.Repeat("x", 64<<10))
	if got := recordedArgv(argv); !slices.Equal(got[5:], []string{"[12 more arguments]"}) || argv[5] != argv[0] {
		t.Errorf("got %.20q", got)
	}
	if got := recordedArgv(argv[:5]); !slices.Equal(got, argv[:5]) {
		t.Errorf("got %.20q", got)
	}
}
