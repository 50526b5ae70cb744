package images

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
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

func TestAnOwnImageOnAnUnreachableRunnerIsNotMissing(t *testing.T) {
	for _, c := range []struct {
		agent, down string
		waits       bool
	}{{"ann", "a", true}, {"ann", "b", false}, {"", "a", false}} {
		var o outages
		o.checkLookup("sha256:own", &skerryv1.ListImagesResponse{Images: []*skerryv1.Image{{Agent: c.agent, Runners: []string{"a"}}}})
		if err := o.checkLookup("sha256:own", &skerryv1.ListImagesResponse{UnreachableRunners: []string{c.down}}); instanceio.IsOutage(err) != c.waits {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
