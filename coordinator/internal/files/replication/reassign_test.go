package replication

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// A clock that was set back makes no runner's absence shorter and no replica's
// turn later than their limits by this leader's own count.
func TestClockSetBack(t *testing.T) {
	now := time.Now()
	down := absences{}
	r := &raftlogv1.Runner{Name: "r", Changed: timestamppb.New(now.Add(24 * time.Hour))} // by a clock that was ahead
	if d := down.of(r, now); d < 0 || d > time.Second {
		t.Errorf("down for %v", d)
	}
	down["r"] = absence{down["r"].changed, time.Now().Add(-time.Minute)}
	if d := down.of(r, now); d < time.Minute || d > 2*time.Minute {
		t.Errorf("down for %v", d)
	}
	r.Changed = timestamppb.New(now.Add(-time.Hour)) // up and down again
	if d := down.of(r, now); d < time.Hour || d > time.Hour+time.Second {
		t.Errorf("down for %v", d)
	}
	for at, want := range map[time.Duration]bool{-time.Second: true, -time.Hour: false, time.Second: true, time.Hour: false} {
		if recent(now, now.Add(at), time.Minute) != want {
			t.Errorf("%v from now", at)
		}
	}
}
