package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestMainProcessFlags(t *testing.T) {
	for line, want := range map[string]string{
		"":                                "false [] []",
		"--entrypoint --alias db":         "true [] []",
		"--entrypoint=true":               `true ["true"] []`,
		"--entrypoint= -- ls":             `true [""] ["ls"]`,
		"-- redis-server --group 1":       `true [] ["redis-server" "--group" "1"]`,
		"--entrypoint sh -- -c true":      `unexpected argument "sh"`,
		"debian:12":                       "--image IMAGE",
		"--stop-timeout 0s":               "need a main process",
		"--entrypoint --stop-timeout -1s": "must be a duration",
		"--group=":                        "must not be empty",
	} {
		c, spec := &cobra.Command{}, &skerryv1.InstanceSpec{}
		groupFlags(c, spec)
		mainFlags(c, spec)
		err := c.ParseFlags(strings.Fields(line))
		if err == nil {
			err = c.ValidateArgs(c.Flags().Args())
		}
		got := fmt.Sprintf("%t %q %q", spec.Main != nil, spec.Main.GetEntrypoint(), spec.Main.GetCmd())
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", line, got, want)
		}
	}
}
