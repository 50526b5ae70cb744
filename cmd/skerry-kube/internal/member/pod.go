// Package member runs a coordinator in a pod of the chart's StatefulSet.
//
// # Design
//
// Only pod 0 creates a cluster, and only if neither the release's Secrets nor another pod show that there is one.
// A lost volume therefore never leads to a second cluster. A pod that has its data starts without the Kubernetes API.
//
// Members advertise their DNS names, so a new pod address changes nothing in the log.
//
// A pod is ready only after the leader has counted it as a healthy voter. A rolling update or an eviction
// then takes the next pod only while the other two have a quorum.
package member

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"skerry.internal/cmd/skerry-kube/internal/kubeapi"
	"skerry.internal/cmd/skerry-kube/internal/secrets"
)

// The chart's templates have the same ports.
const (
	apiEndpoint    = "https://127.0.0.1:7420"
	coordinatorURL = "http://127.0.0.1:7421/readyz"
	readyAddress   = ":7423"
)

// Pod is one coordinator's pod.
type Pod struct {
	Release, Name, DataDir string
	// Peers has the host:port of each coordinator's API.
	Peers   []string
	Secrets secrets.Store
	Log     *slog.Logger

	// voting is set once the coordinator has been a healthy voter.
	voting atomic.Bool
}

// Run returns when the coordinator has exited. It forwards the end of ctx as SIGTERM.
func (p *Pod) Run(ctx context.Context) error {
	settings, err := p.awaitEntry(ctx)
	if err != nil {
		return err
	}
	stopProbe, err := kubeapi.ServeProbe(p.Log, readyAddress, p.ready)
	if err != nil {
		return err
	}
	defer stopProbe()
	var beside sync.WaitGroup
	defer beside.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	beside.Go(func() { p.maintain(ctx) })

	daemon := exec.CommandContext(ctx, "coordinator", "--name", p.Name, "--data-dir", p.DataDir)
	daemon.Env, daemon.Stdout, daemon.Stderr = append(os.Environ(), settings...), os.Stdout, os.Stderr
	daemon.Cancel = func() error { return daemon.Process.Signal(syscall.SIGTERM) }
	if err := daemon.Run(); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("coordinator: %w", err)
	}
	return nil
}

func (p *Pod) ready() error {
	if !p.voting.Load() {
		return errors.New("the coordinator is not a healthy voter yet")
	}
	res, err := (&http.Client{Timeout: 5 * time.Second}).Get(coordinatorURL)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return errors.New("the coordinator is stopping, or knows no leader")
	}
	return nil
}

func (p *Pod) certificateFile() string { return filepath.Join(p.DataDir, "tls", "identity.pem") }
