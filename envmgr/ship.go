package envmgr

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"skerry.internal/internal/linux/hostprobe"
)

// Shipment is what a revision of another runner is made of.
type Shipment struct {
	// From is the revision there, Origin its environment.
	From   string `json:"from"`
	Origin string `json:"origin"`
	// Tree is its content's digest.
	Tree     string            `json:"tree"`
	Manager  string            `json:"manager"`
	Language Language          `json:"language"`
	Packages []Package         `json:"packages,omitempty"`
	Tools    map[string]string `json:"tools,omitempty"`
	Platform Platform          `json:"platform"`
	Name     string            `json:"name"`
	// Specs, Channels and Variables are the revision's.
	Specs     []Spec            `json:"specs,omitempty"`
	Channels  []string          `json:"channels,omitempty"`
	Variables map[string]string `json:"variables,omitempty"`
	// Declared is the revision's too.
	Declared map[string]string `json:"declared,omitempty"`
	// Source says how to read it, as the Fetcher understands it; forgotten at the end.
	Source []byte `json:"source,omitempty"`
	// Moved are the bytes that came for it, by Route.
	Moved int64  `json:"moved,omitempty"`
	Route string `json:"route,omitempty"`
}

// Fetcher brings trees of other runners into the store.
type Fetcher interface {
	// Fetch returns when the tree is complete and kept for the revision. Fetching
	// again does nothing that was done.
	Fetch(ctx context.Context, rev Revision) (bytes int64, route string, err error)
}

// Offer gives what another runner needs of a ready revision; "": the head.
func (s *Service) Offer(ctx context.Context, c Caller, environment, revision string) (Shipment, error) {
	env, rev, err := s.Of(ctx, c, environment, revision)
	if err != nil {
		return Shipment{}, err
	}
	if rev.State != Ready {
		return Shipment{}, Refuse(NotReady, "revisionId", "choose one that is ready, see skerry env history", "the revision is %s", rev.State)
	}
	specs, err := s.recordedSpecs(ctx, env.Language, rev)
	return Shipment{From: rev.ID, Origin: env.ID, Tree: rev.Digest, Manager: env.Manager, Language: env.Language, Packages: rev.Packages, Tools: rev.Tools,
		Platform: rev.Platform, Name: env.Name, Specs: specs, Channels: rev.Channels, Variables: rev.Variables, Declared: rev.Declared}, err
}

// hasAlready tells whether an environment's head has this very content, and nothing
// is under way that would change that.
func (s *Service) hasAlready(ctx context.Context, env Environment, ship Shipment) (Revision, bool) {
	if env.Head == "" || s.changing(env.ID) {
		return Revision{}, false
	}
	head, err := s.records.Revision(ctx, env.Head)
	return head, err == nil && head.Digest == ship.Tree && maps.Equal(head.Declared, ship.Declared) && (len(head.Specs) == 0 || len(ship.Specs) == 0 || slices.Equal(head.Specs, ship.Specs))
}

// Adopt begins a change that makes a shipped revision the head of the environment
// that follows its own, or gives the head when it has that content already; a new one of the given name when there is none yet, "" for
// the name that it has there.
func (s *Service) Adopt(ctx context.Context, c Caller, ship Shipment, name, key string) (Environment, Revision, error) {
	asked := ship
	asked.Source = nil                                                                // it differs each time
	asked.Specs, asked.Channels, asked.Variables, asked.Declared = nil, nil, nil, nil // From implies them
	hash, err := hashOf([]any{asked, name})
	if err != nil {
		return Environment{}, Revision{}, err
	}
	if first, err := s.known(ctx, c.Agent, key, hash); err != nil || first != nil {
		return s.first(ctx, first, err)
	}
	if name != "" {
		ship.Name = name
	}
	m, err := s.adopter(ctx, ship)
	if err != nil {
		return Environment{}, Revision{}, err
	}
	env, err := s.follower(ctx, c, ship)
	if err != nil {
		return env, Revision{}, err
	}
	if env.ID == "" {
		env.Manager = m.Name()
	} else if head, there := s.hasAlready(ctx, env, ship); there {
		return env, head, nil
	}
	rev := Revision{Operation: OpShip, Manager: m.Name(), Key: key, KeyHash: hash, Change: Change{SkipImport: true, Ship: &ship}, StepSettings: c.StepSettings}
	return s.begin(ctx, env, rev)
}

// adopter checks whether this host can run what was shipped, and gives the manager
// that looks at it: the same, or another for the language, as nothing is installed.
// What has its own interpreter needs none of the manager's tools.
func (s *Service) adopter(ctx context.Context, ship Shipment) (Manager, error) {
	if !(StepResult{Packages: ship.Packages, Tools: ship.Tools, Platform: &ship.Platform}).sane() || !saneSpecs(ship.Specs) || ship.Tree == "" || ship.Origin == "" {
		return nil, Refuse(Invalid, "record", "ship it again", "the record of the revision is not as it should be")
	}
	if err := ship.Platform.check(); err != nil {
		return nil, err
	}
	own := ship.Platform.Interpreter == ""
	for _, m := range s.cfg.Managers {
		if m.Name() != ship.Manager {
			continue
		}
		if own {
			return m, nil
		}
		err := m.Available(ctx)
		if err == nil {
			return m, nil
		}
		if hostprobe.Inconclusive(err) {
			return nil, fmt.Errorf("check %s: %w", m.Name(), err)
		}
	}
	return s.manager(ctx, "runner", "", ship.Language)
}

// check returns an error if this host cannot run files built for the platform.
func (f Platform) check() error {
	machines := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}
	if here := machines[runtime.GOARCH]; f.Arch != here || f.OS != runtime.GOOS {
		return Refuse(Incompatible, "runner", "choose a runner of the same kind (skerry runner list)", "the environment is for %s/%s, this runner is %s/%s", f.OS, f.Arch, runtime.GOOS, here)
	}
	if p := f.Interpreter; p != "" {
		if !program(p) {
			return Refuse(Incompatible, "runner", "have it installed there, or make the environment by conda, which brings its own", "the environment runs on %s, version %s, which this runner lacks", p, f.Version)
		}
	}
	return nil
}

// program tells whether the host has a program where sandboxes see the host's. A
// record may name any path, and what else lies on the host is not to be told.
func program(p string) bool {
	if filepath.Clean(p) != p || !strings.HasPrefix(p, "/usr/") && !strings.HasPrefix(p, "/opt/") {
		return false
	}
	info, err := os.Stat(p)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

// follower is the environment that follows the shipped one's, or a new one.
func (s *Service) follower(ctx context.Context, c Caller, ship Shipment) (Environment, error) {
	all, err := s.active(ctx)
	if err != nil {
		return Environment{}, err
	}
	for _, e := range all {
		if e.Origin == ship.Origin && e.Agent == c.Agent {
			return e, nil
		}
	}
	env := Environment{Agent: c.Agent, Name: ship.Name, Language: ship.Language, Origin: ship.Origin}
	if err := CheckName(ship.Name); err != nil {
		return env, err
	}
	return env, s.replaceFailed(ctx, env)
}

// fetch brings what a change is made of, if it comes from another runner, and
// gives its tree.
func (s *Service) fetch(ctx context.Context, rev *Revision, parent *Revision) (tree string, err error) {
	ship := rev.Change.Ship
	switch {
	case ship != nil:
		if ship.Moved, ship.Route, err = s.cfg.Fetcher.Fetch(ctx, *rev); err != nil {
			return "", err
		}
		rev.Tools = maps.Clone(ship.Tools)
		return ship.Tree, nil
	case parent != nil:
		return parent.Digest, nil
	}
	return "", nil
}

// asShipped compares what came with what was shipped: an interpreter of another
// version would find nothing of it, and say nothing.
func asShipped(rev Revision) error {
	ship := rev.Change.Ship
	if ship == nil {
		return nil
	}
	key := func(p Package) string { return p.Manager + " " + p.Name + " " + p.Version }
	have := map[string]bool{}
	for _, p := range rev.Packages {
		have[key(p)] = true
	}
	var missing []string
	for _, p := range ship.Packages {
		if !have[key(p)] {
			missing = append(missing, p.Name+" "+p.Version)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	slices.Sort(missing)
	return fail("check", CheckFailed, "the runners' interpreters must be of one version: compare skerry env show", "%d packages that were shipped are not found here, such as %s (the environment is for version %s)",
		len(missing), fmt.Sprintf("%.100s", missing[0]), ship.Platform.Version)
}
