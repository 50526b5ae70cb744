package cluster

import (
	"cmp"
	"os"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/sciencetest"
)

func TestScienceDiscoveryAcrossLeaderChange(t *testing.T) {
	b := up(t, "--runners", "2")
	env := []string{"SKERRY_ENDPOINT=" + strings.Join(*b.live.Load(), ","), "SKERRY_TOKEN=" + b.newAgent("science"), "SKERRY_CA_FILE=" + b.CAFile}
	bin := cmp.Or(os.Getenv("SKERRY_BIN"), "../../bin")
	sciencetest.Journey(sciencetest.Start(t, bin, env), sciencetest.Start(t, bin, env), func() {
		if err := b.killQuietly(b.awaitLeader()); err != nil {
			t.Fatal(err)
		}
	})
}
