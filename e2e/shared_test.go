package e2e

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/sandboxtest"
)

// shared is the daemon behind sharedDev. TestMain ends it.
var shared struct {
	sync.Mutex
	dev
	users int
}

// sharedDev is like newDev, for a test that neither restarts nor reconfigures the daemon
// and looks only at its own work, through the API. The test's admin is an agent of its own.
func sharedDev(t *testing.T) *dev {
	t.Helper()
	sandboxtest.RequireBwrap(t)
	shared.Lock()
	defer shared.Unlock()
	if shared.cmd == nil {
		dir, err := os.MkdirTemp("", "skerry-shared-")
		if err != nil {
			t.Fatal(err)
		}
		shared.t, shared.dir, shared.extra = t, dir, []string{"SKERRY_RUNNERD_SLOTS=256"}
		shared.start()
	}
	shared.users++
	d := &dev{t: t, ready: shared.ready, suffix: fmt.Sprint("-", shared.users)}
	res, err := d.admin().tok.CreateToken(context.Background(), connect.NewRequest(&skerryv1.CreateTokenRequest{Role: skerryv1.RoleAdmin, Subject: "admin" + d.suffix}))
	if err != nil {
		t.Fatal(err)
	}
	d.ready.Token = res.Msg.Secret
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the shared skerry dev said:\n%s", shared.log.String())
		}
	})
	return d
}

func endSharedDev() {
	shared.kill()
	if shared.dir != "" {
		_ = os.RemoveAll(shared.dir)
	}
}
