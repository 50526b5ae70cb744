// Package images holds the container images that the operator allows, and pulls
// them for executions.
package images

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/distribution/reference"

	"skerry.internal/proto/problem"
)

// pullTimeout ends a stalled pull. Vendor images have tens of gigabytes.
const pullTimeout = 2 * time.Hour

// Allowlist is safe for concurrent use.
type Allowlist struct {
	pull    func(ctx context.Context, name string) error
	locks   map[string]chan struct{} // by full name; held during a pull
	waiting sync.Map                 // execution id to image name
}

// FullName completes an image name with Docker's default registry and tag.
func FullName(name string) (string, error) {
	ref, err := reference.ParseDockerRef(name)
	if err != nil {
		return "", err
	}
	return ref.String(), nil
}

// New allows the named images. It skips names that FullName rejects.
func New(names []string, pull func(ctx context.Context, name string) error) *Allowlist {
	a := &Allowlist{pull: pull, locks: map[string]chan struct{}{}}
	for _, name := range names {
		if full, err := FullName(name); err == nil {
			a.locks[full] = make(chan struct{}, 1)
		}
	}
	return a
}

// Resolve returns the full name of an allowed image, or an error for the caller.
func (a *Allowlist) Resolve(name string) (string, error) {
	if full, err := FullName(name); err == nil && a.locks[full] != nil {
		return full, nil
	}
	remedy := "use a runner that has the containerd backend and lists the image in sandbox.images"
	if len(a.locks) > 0 {
		remedy = "use one of: " + strings.Join(slices.Sorted(maps.Keys(a.locks)), ", ")
	}
	e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, remedy, "this runner does not allow the image %.200q", name)
	e.Field = "options.image"
	return "", e
}

// Pull makes a resolved image ready for an execution. Executions that need the
// same image take turns, so it is downloaded once.
func (a *Allowlist) Pull(ctx context.Context, execution, name string) error {
	lock := a.locks[name]
	if lock == nil {
		return fmt.Errorf("%s is no longer in sandbox.images", name)
	}
	a.waiting.Store(execution, name)
	defer a.waiting.Delete(execution)
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	select {
	case lock <- struct{}{}:
		defer func() { <-lock }()
		return a.pull(ctx, name)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// WaitingFor describes the pull that an execution waits for, or returns "".
func (a *Allowlist) WaitingFor(execution string) string {
	if name, ok := a.waiting.Load(execution); ok {
		return fmt.Sprint("image: pulling ", name)
	}
	return ""
}
