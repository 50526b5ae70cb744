package cliflag

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
)

func TestAdapt(t *testing.T) {
	root, sub := &cobra.Command{}, &cobra.Command{}
	root.AddCommand(sub)
	flags := sub.Flags()
	wait, count, size := flags.Duration("wait", 0, ""), flags.Int("count", 0, ""), flags.Uint32("size", 0, "limit in bytes")
	help := flags.FlagUsages()
	Adapt(root)
	if got := flags.FlagUsages(); got != help {
		t.Errorf("the help changed from\n%s\nto\n%s", help, got)
	}
	if err := flags.Parse(strings.Fields("--wait 1-12 --count 010 --size 1.5K")); err != nil || *wait != 36*time.Hour || *count != 10 || *size != 1536 {
		t.Errorf("got %v, %d, %d, %v", *wait, *count, *size, err)
	}
	for _, arg := range []string{"--wait=30", "--count=1K", "--size=4G"} {
		if err := flags.Parse([]string{arg}); err == nil {
			t.Errorf("%s was accepted", arg)
		}
	}
}
