package membership

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/state"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// A certificate made after a denial is not denied by it, though the clock was set
// back meanwhile.
func TestCertificatesAfterADenial(t *testing.T) {
	now := time.Now()
	for _, denied := range []time.Duration{-time.Hour, -time.Microsecond, 0, time.Microsecond, 90 * time.Second} {
		holder := &raftlogv1.CertificateHolder{Denied: timestamppb.New(now.Add(denied))}
		at := issueTime(now, holder).Truncate(time.Millisecond) // as a serial number has it
		if state.Denied(holder, timestamppb.New(at)) || at.Before(now.Truncate(time.Millisecond)) {
			t.Errorf("denied %v from now, issued %v from now", denied, at.Sub(now))
		}
	}
	if at := issueTime(now, nil); !at.Equal(now) {
		t.Errorf("issued %v from now", at.Sub(now))
	}
}

func TestRunnersGetNoHostNames(t *testing.T) {
	for role, c := range map[string]struct {
		hosts []string
		want  string
	}{
		"runner":                  {[]string{"localhost"}, problem.InvalidArgument},
		pki.RoleCoordinator:       {[]string{"head-1.cluster", "10.0.0.1", "fd00::1"}, ""},
		pki.RoleCoordinator + "!": {[]string{"*.example"}, problem.InvalidArgument},
	} {
		_, err := checkHosts(strings.TrimSuffix(role, "!"), c.hosts)
		reason := ""
		if err != nil {
			reason = rpcerr.From(err).Reason
		}
		if reason != c.want {
			t.Errorf("%s %q: %v", role, c.hosts, err)
		}
	}
}
