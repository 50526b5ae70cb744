package sandboxes

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestMetadataAndThenTheOperatorSetTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			operator uint16
			metadata string
			want     time.Duration
		}{{0, "", 50}, {600, "", 600}, {600, "0", 0}, {0, "70", 70}} {
			var s Service
			s.cfg.ReadyWait = c.operator
			if got := time.Until(s.readyDeadline(map[string]string{labelReadyWait: c.metadata})); got != c.want*time.Second {
				t.Errorf("%+v: %v", c, got)
			}
		}
	})
}
