// Package member runs a coordinator in a pod of the chart's StatefulSet.
//
// # Design
//
// Only pod 0 creates a cluster, and only if the release's Secrets and all coordinators' volumes are known to be empty.
// A lost volume therefore never leads to a second cluster. A pod that has its data starts without the Kubernetes API.
//
// The wanted number of members is the StatefulSet's replicas, because a rollback or a GitOps tool changes
// that without running a template's checks. Kubernetes may end all pods together, so each terminating pod
// keeps its coordinator running until the members beyond that number are removed. Zero removes nobody.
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
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry-kube/internal/kubeapi"
	"skerry.internal/cmd/skerry-kube/internal/secrets"
)

// The chart's templates have the same ports.
const (
	apiEndpoint    = "https://127.0.0.1:7420"
	coordinatorURL = "http://127.0.0.1:7421/readyz"
	readyAddress   = ":7423"
)

// exitRemoved is the status of a coordinator whose data is no longer a member's.
const exitRemoved = 3

// API has the objects of the release's namespace.
type API interface {
	secrets.Store
	// Replicas returns 0 for a StatefulSet that is being deleted, is missing, or that this pod may not read.
	Replicas(ctx context.Context, statefulSet string) (int, error)
	HasClaim(ctx context.Context, name string) (bool, error)
}

// Pod is one coordinator's pod.
type Pod struct {
	Release, Name, DataDir string
	// Peers has the host:port of each coordinator's API, by ordinal, for the largest number of pods.
	Peers []string
	API   API
	Log   *slog.Logger

	// voting is set once the coordinator has been a healthy voter.
	voting atomic.Bool
}

// Run returns when the coordinator has failed, or has stopped after the end of ctx. A removed coordinator joins again.
func (p *Pod) Run(ctx context.Context) error {
	stopProbe, err := kubeapi.ServeProbe(p.Log, readyAddress, p.ready)
	if err != nil {
		return err
	}
	defer stopProbe()
	for ctx.Err() == nil {
		settings, err := p.awaitEntry(ctx)
		if err != nil {
			return err
		}
		err = p.runCoordinator(ctx, settings)
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != exitRemoved {
			return err
		}
		if err := p.setAside(ctx); err != nil {
			return err
		}
	}
	return nil
}

// runCoordinator sends SIGTERM once ctx has ended and leave has returned.
func (p *Pod) runCoordinator(ctx context.Context, settings []string) error {
	defer p.voting.Store(false)
	var beside sync.WaitGroup
	defer beside.Wait()
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	maintaining, stopMaintaining := context.WithCancel(ctx)
	defer stopMaintaining()
	beside.Go(func() {
		p.maintain(maintaining)
		if ctx.Err() != nil {
			p.leave(running)
			stop()
		}
	})

	daemon := exec.CommandContext(running, "coordinator", "--name", p.Name, "--data-dir", p.DataDir)
	daemon.Env, daemon.Stdout, daemon.Stderr = append(os.Environ(), settings...), os.Stdout, os.Stderr
	daemon.Cancel = func() error { return daemon.Process.Signal(syscall.SIGTERM) }
	if err := daemon.Run(); err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("coordinator: %w", err)
	}
	return nil
}

func (p *Pod) ready() error {
	if p.volumeIsEmpty() {
		return errEmptyVolume
	}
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

// keeper returns one without clients if api is nil.
func (p *Pod) keeper(api *client.Client) secrets.Keeper {
	k := secrets.Keeper{Release: p.Release, Store: p.API, Log: p.Log}
	if api != nil {
		k.Joins, k.Tokens = api.Joins, api.Tokens
	}
	return k
}

func (p *Pod) statefulSet() string { return p.Release + "-coordinator" }

func (p *Pod) wanted(ctx context.Context) (int, error) { return p.API.Replicas(ctx, p.statefulSet()) }

func (p *Pod) podName(ordinal int) string { return fmt.Sprint(p.statefulSet(), "-", ordinal) }

// ordinal returns -1 for a member that is not a pod of this release.
func (p *Pod) ordinal(name string) int {
	n, err := strconv.Atoi(strings.TrimPrefix(name, p.statefulSet()+"-"))
	if err != nil || name != p.podName(n) {
		return -1
	}
	return n
}
