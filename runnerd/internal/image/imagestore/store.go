package imagestore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/singleflight"

	"skerry.internal/cas"
	"skerry.internal/internal/api/rootmode"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/image/builds"
	"skerry.internal/runnerd/internal/image/emulation"
	"skerry.internal/runnerd/internal/image/loan"
)

// buildDir has the records of builds.
const buildDir = "builds"

// Settings are what a reload can change.
type Settings struct {
	Allow Allowlist
	// CredentialsFile has the format of Docker's config.json. It may be empty.
	CredentialsFile string
	Registries      map[string]Registry
	// MaxBytes limits an image, compressed or not, and MaxEntries the files of one layer.
	MaxBytes, MaxEntries int64
	// CacheBytes limits what could be evicted, and EvictAfter its idle time. 0: no limit.
	CacheBytes int64
	EvictAfter time.Duration
	// RetryFor is how long a pull waits for a registry that sends no data.
	RetryFor time.Duration
	// BorrowFrom is the missing size from which an image is loaded on demand. 0: none is.
	BorrowFrom int64
	// BackgroundCopy completes such an image without a need.
	BackgroundCopy bool
	// firstPause replaces defaultFirstPause in tests.
	firstPause time.Duration
}

// Config describes a Store.
type Config struct {
	// Probe.Dir is the store's own directory.
	Probe    layer.Options
	Settings func() Settings
	// StoreOnly keeps images without unpacking them, for a runner that executes nothing.
	StoreOnly bool
	// Admit refuses more data when the disk is nearly full, after Space.Free. LowOnSpace is true somewhat earlier.
	Admit      func(ctx context.Context, agent string) error
	LowOnSpace func(context.Context) bool
	// Reclaim collects the garbage in the CAS, and returns the bytes that this has freed.
	Reclaim func(context.Context) (int64, error)
	// Spare returns how many bytes can be added before a limit refuses work.
	Spare func(context.Context) int64
	// KeepInodes is the number of free inodes below which Admit refuses.
	KeepInodes int64
	// FileServer is the path of runnerd-tools, which serves incomplete images and converts SIF files. Dial connects to a lender.
	FileServer string
	Dial       loan.Dialer
	// Memory is that of the runner, in bytes.
	Memory int64
	// Emulators run the images of other architectures.
	Emulators emulation.Set
}

// Store is safe for concurrent use.
type Store struct {
	// Builds are swept and erased with the images.
	Builds    *builds.Store
	Guard     *Guard
	Lender    *Lender
	Borrower  *Borrower
	Emulators emulation.Set
	Mounted   Mounted
	Space     *Space

	cfg     Config
	cas     *cas.Store
	catalog *catalog
	trees   *trees
	spools  *spools
	holds   *holds
	log     *slog.Logger
	metrics *metrics
	pulls   singleflight.Group
	evictor *evictor
	flats   flattener
	outages outages

	// life ends with Close. Pulls run under it, so that they outlast an impatient caller.
	life  context.Context //nolint:containedctx // as long as the store
	stop  context.CancelFunc
	mu    sync.Mutex // orders additions to tasks before Close
	tasks sync.WaitGroup
}

// Unpacked is an image that is ready for a layer.Root.
type Unpacked struct {
	Image *skerryv1.Image
	// Lower has the layers' directories, the top one first.
	Lower []string
	// OnDemand is as in layer.Root, without an agent.
	OnDemand *ondemand.Spec
	trees    []tree
}

// Open loads the images of a store. The caller calls Hold for those in use, Start, and finally Close.
func Open(ctx context.Context, store *cas.Store, cfg Config, log *slog.Logger, reg prometheus.Registerer) (*Store, error) {
	s := &Store{Emulators: cfg.Emulators, cfg: cfg, cas: store, holds: newHolds(), log: log}
	s.Builds = builds.New(filepath.Join(cfg.Probe.Dir, buildDir))
	var err error
	s.catalog, err = loadCatalog(ctx, store, s.holds, newUsageLog(cfg.Probe.Dir, log), log)
	if err != nil {
		return nil, fmt.Errorf("load images: %w", err)
	}
	s.catalog.runs = cfg.Emulators.Runs()
	if s.trees, err = loadTrees(cfg.Probe, s.holds, log); err != nil {
		return nil, fmt.Errorf("load unpacked images: %w", err)
	}
	if s.spools, err = loadSpools(filepath.Join(cfg.Probe.Dir, spoolDir)); err != nil {
		return nil, fmt.Errorf("load unfinished pulls: %w", err)
	}
	s.Guard = &Guard{catalog: s.catalog, trees: s.trees}
	s.life, s.stop = context.WithCancel(context.WithoutCancel(ctx))
	s.evictor = &evictor{cfg: &s.cfg, cas: store, catalog: s.catalog, trees: s.trees, spools: s.spools, holds: s.holds, log: log, life: s.life, wake: make(chan struct{}, 1)}
	s.evictor.footprints.Store(&footprints{})
	s.metrics = newMetrics(reg, s)
	s.evictor.metrics = s.metrics
	s.flats = flattener{s.trees, s.evictor, s.Guard}
	s.Space = newSpace(s.evictor)
	s.Mounted = Mounted{s, s.flats}
	s.Lender, s.Borrower = &Lender{store: s, loans: map[lent]terms{}}, newBorrower(s)
	return s, nil
}

// Close ends pulls and eviction.
func (s *Store) Close() {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	s.tasks.Wait()
	s.Borrower.mounts.socket.Wait()
	s.trees.watcher.Close()
}

// begin registers a task that Close waits for. The task calls s.tasks.Done.
func (s *Store) begin() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.Err() != nil {
		return problem.New(connect.CodeUnavailable, problem.ShuttingDown, "retry", "the runner is shutting down").Retry()
	}
	s.tasks.Add(1)
	return nil
}

// Host returns how this host makes writable roots. The first call probes it.
func (s *Store) Host(ctx context.Context) (layer.Host, error) {
	a, err := s.trees.area(ctx)
	return a.host, err
}

// RootMode returns that of new instances, or "" if the store unpacks nothing. It does not probe,
// so a range that does not work shows only after the first use of an image.
func (s *Store) RootMode() string {
	switch {
	case s.cfg.StoreOnly:
		return ""
	case s.trees.ranged.Load():
		return rootmode.Range
	}
	return rootmode.Single
}

// Check is Variant.Check without an architecture.
func (s *Store) Check(agent, ref, field string) error {
	return Variant{Store: s}.Check(agent, ref, field)
}

// Allows reports whether the store may pull ref.
func (s *Store) Allows(ref string) bool {
	r, err := parseRef(ref, "")
	return err == nil && s.cfg.Settings().Allow.check(r, "") == nil
}

// HoldStored keeps a stored image until Release(holder), and reports whether the store has it. It pulls nothing.
func (s *Store) HoldStored(agent, ref, holder string) bool {
	r, err := Variant{Store: s}.parse(ref, fieldImage)
	return err == nil && s.catalog.find(agent, r, holder) != nil
}

// Use is Variant.Use without an architecture.
func (s *Store) Use(ctx context.Context, agent, ref, holder string) (Unpacked, error) {
	return Variant{Store: s}.Use(ctx, agent, ref, holder)
}

// Use makes an image ready, and keeps it until Release(holder). It asks a registry only for
// an image that is not stored.
func (v Variant) Use(ctx context.Context, agent, ref, holder string) (Unpacked, error) {
	s := v.Store
	r, err := v.parse(ref, fieldImage)
	if err != nil {
		return Unpacked{}, err
	}
	if err := (Inventory{s}).await(ctx, agent, r); err != nil {
		return Unpacked{}, err
	}
	if img := s.catalog.find(agent, r, holder); img != nil {
		if err := v.checkRuns(img); err != nil {
			return Unpacked{}, err
		}
		if err := s.Borrower.MakeMountable(ctx, img.id); err != nil {
			return Unpacked{}, err
		}
		u, err := s.unpacked(ctx, agent, img, holder)
		if !errors.Is(err, cas.ErrCorrupt) && !errors.Is(err, cas.ErrNotFound) || img.Agent != "" {
			return u, err
		}
		if r = img.origin(r); !s.Allows(r.text) {
			return u, err
		}
	}
	img, err := s.pull(ctx, agent, r, fieldImage, nil)
	if err != nil {
		return Unpacked{}, err
	}
	if err := s.Borrower.MakeMountable(ctx, img.id); err != nil { // it may be incomplete under another name
		return Unpacked{}, err
	}
	return s.hold(ctx, agent, img.id, holder)
}

// Hold is Use for the image of a running or stopped instance, even if its owner has deleted it.
// It waits for no other runner, so Borrower.MakeMountable must precede a new mount.
func (s *Store) Hold(id, holder string) (Unpacked, error) {
	return s.unpackHeld(s.life, "", id, holder, s.catalog.holdAgain(id, holder))
}

func (s *Store) hold(ctx context.Context, agent, id, holder string) (Unpacked, error) {
	return s.unpackHeld(ctx, agent, id, holder, s.catalog.byID(id, holder))
}

// unpackHeld unpacks img, which is nil if the catalog has no image with that ID.
func (s *Store) unpackHeld(ctx context.Context, agent, id, holder string, img *image) (Unpacked, error) {
	if img == nil && s.catalog.wasUnreadable(id) {
		s.holds.add(holder, id)
		return Unpacked{}, explain(fieldImage, cas.ErrCorrupt)
	}
	if img == nil {
		return Unpacked{}, notStored(fieldImage, id)
	}
	return s.unpacked(ctx, agent, img, holder)
}

// Hide keeps an agent's image only until Release(holder), and takes it out of the agent's list.
func (s *Store) Hide(ctx context.Context, agent, id, holder string) (*skerryv1.StoredImage, error) {
	s.catalog.byID(id, holder)
	if err := s.catalog.deleteIf(ctx, agent, ref{id: id}, func(img *image) bool { return !img.Deleted }); err != nil {
		return nil, explain(fieldImage, err)
	}
	img := s.catalog.owned(agent, ref{id: id})
	if img == nil {
		return nil, notStored(fieldImage, id)
	}
	return img.stored(), nil
}

// Release ends all holds of a holder.
func (s *Store) Release(holder string) {
	deleted := s.catalog.touch(s.holds.names(holder))
	s.holds.release(holder)
	s.Guard.flats.Delete(holder)
	if deleted {
		s.Maintain()
	}
}

// EraseAgent deletes all of an agent's images and builds.
func (s *Store) EraseAgent(ctx context.Context, agent string) error {
	if agent == "" {
		return os.ErrInvalid
	}
	s.Lender.end(func(l lent, _ terms) bool { return l.agent == agent })
	if err := s.Builds.Erase(agent); err != nil {
		return err
	}
	if _, err := s.catalog.dropUnreadable(ctx, func(_, owner string) bool { return owner == agent }); err != nil {
		return err
	}
	for _, img := range s.catalog.all() {
		if img.Agent == agent {
			if err := s.catalog.delete(ctx, agent, ref{id: img.id}); err != nil {
				return err
			}
		}
	}
	return s.evictor.removeOrphans(ctx)
}

// StoredBytes returns the size of each agent's images, without the layers of registry images.
func (s *Store) StoredBytes() map[string]uint64 { return s.catalog.sizes() }
