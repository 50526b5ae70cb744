package imagebuild

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/platform"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Site describes the runners that a builder's instances can be on.
type Site struct {
	// Runner or Pool is set if the builder names one.
	Runner, Pool string
	// Native has the architectures of those that are up.
	Native []string
	// MaxImageBytes is the highest images.max_bytes of the runners that may store an image. It is the highest int64 if one does not say.
	MaxImageBytes int64
	// other is the architecture of any runner.
	other    string
	hasPools bool
	// usable has the names of those that are up.
	usable []string
}

// Site asks the cluster.
func (b *Builder) Site(ctx context.Context) (Site, error) {
	res, err := call(ctx, b, skerryv1connect.NewRunnerServiceClient(b.API.Connection()).ListRunners, &skerryv1.ListRunnersRequest{})
	if err != nil {
		return Site{}, err
	}
	s := Site{Pool: b.Runner, hasPools: len(res.Msg.Pools) > 0}
	anyPilot := false
	for _, r := range res.Msg.Runners {
		if r.Name == b.Runner {
			s.Runner, s.Pool, anyPilot = r.Name, "", r.StorageOnly
		}
	}
	for _, r := range res.Msg.Runners {
		if r.State == skerryv1.RunnerUp && (s.Runner == "" || s.Runner == r.Name) {
			s.MaxImageBytes = max(s.MaxImageBytes, cmp.Or(int64(r.GetInstances().GetMaxImageBytes()), math.MaxInt64))
		}
		architecture := r.GetInstances().GetArchitecture()
		if r.State != skerryv1.RunnerUp || architecture == "" {
			continue
		}
		s.other = cmp.Or(s.other, architecture)
		named := b.Runner == "" || b.Runner == r.Name || b.Runner == r.Pool || anyPilot && r.Pool != ""
		if !named || r.StorageOnly {
			continue
		}
		s.usable = append(s.usable, r.Name)
		if !slices.Contains(s.Native, architecture) {
			s.Native = append(s.Native, architecture)
		}
	}
	s.MaxImageBytes = cmp.Or(s.MaxImageBytes, math.MaxInt64)
	return s, nil
}

// Choose returns the variant that a registry's name means without a platform. stored has its stored
// variants, and is not empty. If none is native, the cluster decides, and may pull a better one.
func (s Site) Choose(ctx context.Context, images skerryv1connect.ImageServiceClient, name string, stored []*skerryv1.Image) (*skerryv1.Image, error) {
	for _, architecture := range s.Native {
		if image := VariantFor(stored, architecture); image != nil {
			return image, nil
		}
	}
	res, err := images.PullImage(ctx, connect.NewRequest(&skerryv1.PullImageRequest{Reference: name, Runner: s.Runner, Pool: s.Pool, IfMissing: true}))
	switch {
	case err == nil:
		return res.Msg.Image, nil
	case len(s.Native) == 0 && len(stored) == 1: // the start says why no runner is up
		return stored[0], nil
	}
	return nil, err
}

// VariantFor returns the image of an architecture, or nil.
func VariantFor(images []*skerryv1.Image, architecture string) *skerryv1.Image {
	for _, image := range images {
		if image.Architecture == architecture {
			return image
		}
	}
	return nil
}

// Target returns Runner's architecture, and its name unless it is a pool, which stores no images
// itself. A pool without pilots is taken to have the architecture of the runners that pull for it.
func (b *Builder) Target(ctx context.Context) (architecture, runner string, _ error) {
	s, err := b.Site(ctx)
	return cmp.Or(append(s.Native, s.other)...), s.Runner, err
}

// Architecture returns that of the build's first image, unless that was asked for as a foreign one.
// Otherwise it returns that of a runner, and may wait for a pilot.
func (b *Builder) Architecture(ctx context.Context) (string, error) {
	if b.architecture != "" {
		return b.architecture, nil
	}
	s, err := b.Site(ctx)
	if err == nil && len(s.Native) == 0 && s.hasPools {
		s, err = b.awaitPilot(ctx)
	}
	b.architecture = cmp.Or(append(s.Native, s.other)...)
	if err == nil && b.architecture == "" {
		err = errors.New("the architecture is unknown, because no runner is up")
	}
	return b.architecture, err
}

// NativeArchitecture is Architecture, unless that is emulated.
func (b *Builder) NativeArchitecture(ctx context.Context) (string, error) {
	architecture, err := b.Architecture(ctx)
	if err != nil {
		return "", err
	}
	s, err := b.Site(ctx)
	if s.emulates(architecture) {
		return s.Native[0], err
	}
	return architecture, err
}

func (s Site) emulates(architecture string) bool {
	return len(s.Native) > 0 && !slices.Contains(s.Native, architecture)
}

func (b *Builder) awaitPilot(ctx context.Context) (Site, error) {
	placement := skerryv1connect.NewInstancePlacementServiceClient(b.API.Connection())
	queue := instanceio.Queue{API: skerryv1connect.NewStartQueueServiceClient(b.API.Connection()), Refresh: time.Second}
	report := sync.OnceFunc(func() { b.Report("waiting for a pilot, whose architecture the build needs") })
	err := queue.Do(ctx, func(error) { report() }, func() error {
		_, err := placement.AwaitPilot(ctx, connect.NewRequest(&skerryv1.AwaitPilotRequest{Runner: b.Runner, WaitMs: new(uint32(1000))}))
		return err
	})
	if err != nil && connect.CodeOf(err) != connect.CodeUnimplemented { // an older cluster has one architecture for each pool and its storage
		return Site{}, err
	}
	return b.Site(ctx)
}

// Emulated returns the architectures that were emulated for the steps so far.
func (b *Builder) Emulated() []string { return b.emulated }

func (b *Builder) noteEmulation(in *skerryv1.Instance) {
	if architecture := in.GetEmulated(); architecture != "" && !slices.Contains(b.emulated, architecture) {
		b.emulated = append(b.emulated, architecture)
		b.Report("the steps for " + platform.Name(architecture) + " are emulated, and run many times slower")
	}
}
