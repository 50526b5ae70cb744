package images

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestARunnerThatStaysDownIsWaitedForOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o outages
		var got []bool
		for _, down := range []string{"a", "a", "a b", "", "a"} {
			got = append(got, o.anyNew(strings.Fields(down)))
			time.Sleep(reconnectTime) // the fake clock of synctest
		}
		if want := []bool{true, false, true, false, true}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
