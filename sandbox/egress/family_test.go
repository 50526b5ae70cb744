package egress

import (
	"context"
	"io"
	"net/http"
	"os"
	"testing"

	"skerry.internal/internal/linux/outage"
	"skerry.internal/internal/testkit/waittest"
)

// member is the supervisor of a family's sandbox. It does not stand in for the gateway.
type member struct {
	Supervisor

	family string
}

func (m member) Family() string { return m.family }

func (member) Attend(context.Context, outage.Kind) (*outage.Presence, []outage.Request, error) {
	return nil, nil, nil
}

func TestI10AFamilyCannotTakeAllOfTheGateway(t *testing.T) {
	f := newFixture(t, func(c *Config, _ *Policy) { c.MaxConnections = 16 }, nil, nil)
	open := func(execution, family string) string {
		dir, err := f.Open(execution, "test", os.Getgid())
		if err != nil {
			t.Fatal(err)
		}
		f.Serve(execution, member{family: family}, nil)
		return dir
	}
	first := open("ex_2", "ann")
	for range 14 {
		dialUnix(t, first)
	}
	waittest.Until(t, "all are open", func() bool { return f.conns.Held() == 14 })
	response, _ := io.ReadAll(dialUnix(t, open("ex_3", "ann")))
	wantRefused(t, string(response), http.StatusServiceUnavailable, reasonGateway)
	f.dir = open("ex_4", "bob")
	wantRefused(t, f.get(t, "http://a.example/"), http.StatusForbidden, reasonRemoved) // the policy decides
}
