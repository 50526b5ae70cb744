package replication

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// RecipeFork asks for a child of the caller that starts from the recipe of a version.
type RecipeFork struct {
	Name, Runner  string
	Version       *raftlogv1.ArtifactVersion
	OmitSensitive bool
	// DeclaredOn is the home that the version's workspace had at the declaration.
	DeclaredOn string
	// Networks are the policies that the child's commands will name.
	Networks []string
	// Devices is the highest number that a command will ask for.
	Devices int
	Rerun   *raftlogv1.Rerun

	to *links.Link
}

// FromSources reports whether the child will run the recipe's whole chain.
func (f *RecipeFork) FromSources() bool { return len(f.Rerun.GetProgress()) > 0 }

// Knows reports whether a runner's version can take the fork.
func (f *RecipeFork) Knows(l *links.Link) bool {
	if f.FromSources() || f.Version.GetPreview() == skerryv1.PreviewDirectory {
		return l.KnowsChains()
	}
	return l.KeepsRecipes()
}

// ChooseRunner checks the runner of f. Without one, it prefers a healthy runner with enough devices.
func (s *ForkService) ChooseRunner(ctx context.Context, f *RecipeFork) (err error) {
	id, view := auth.Caller(ctx), s.Store.Read()
	fits := func(name string) bool {
		l := s.Links.Get(name)
		return l != nil && f.Knows(l) && id.Allows(name) && links.Schedule(view.Runner(name), l) == ""
	}
	original := view.Workspace(f.Version.GetWorkspace())
	preferred := []string{original.GetHome(), f.DeclaredOn, state.HomeOf(original), view.Agent(id.Subject).GetDefaultRunner()}
	suits := func(name string) bool { // the pilots of a storage runner bring the devices
		return fits(name) && (name == original.GetHome() || canRun(s.Links.Get(name), f.Devices))
	}
	confirms := func(name string) bool { return suits(name) && s.Links.Get(name).TracesAuthors() }
	for _, ok := range []func(string) bool{confirms, suits, fits} { // a runner that only fits says itself what it lacks
		if f.Runner == "" {
			f.Runner = s.choose(id.Subject, preferred, ok)
		}
	}
	if f.Runner == "" {
		return problem.New(connect.CodeUnavailable, problem.NoRunner, "repeat the call when a runner is up", "no runner can take a rerun").Retry()
	}
	if f.to, err = s.destination(ctx, original, f.Runner); err == nil && !f.Knows(f.to) {
		return routing.TooOld(f.to, "runner", "reruns of this kind")
	}
	return err
}

func (s *ForkService) choose(agent string, preferred []string, ok func(string) bool) string {
	if i := slices.IndexFunc(preferred, ok); i >= 0 {
		return preferred[i]
	}
	return s.Router.Placer.Choose(&raftlogv1.Workspace{Agent: agent}, ok)
}

func canRun(l *links.Link, devices int) bool {
	if l == nil || l.Inventory().LaunchProblem != "" {
		return false
	}
	for _, d := range l.Inventory().Devices {
		devices -= int(d.GetCount())
	}
	return devices <= 0
}

// PrepareRecipe follows ChooseRunner. It returns "not found" if from cannot offer the recipe.
func (s *ForkService) PrepareRecipe(ctx context.Context, from routing.Target, f RecipeFork) (*PreparedFork, error) {
	// A rerun can be repeated, so its workspace needs no replica.
	from.Workspace = &raftlogv1.Workspace{Id: f.Version.GetWorkspace(), Runner: from.Link.Name, ReplicationPolicy: skerryv1.ReplicateNone}
	return s.prepare(ctx, from, f.to, &skerryv1.ForkOffer{Agent: f.Name, Recipe: f.Version.GetRecipe(), OmitSensitive: f.OmitSensitive, FromSources: f.FromSources()})
}

// CreateRerun creates the child.
func (s *ForkService) CreateRerun(ctx context.Context, p *PreparedFork, f RecipeFork) error {
	p.op.Rerun = f.Rerun
	p.op.Workspace.Stays = scheduler.KnowsVisits(s.Store.Read()) // its runner was chosen to be like the original's
	_, err := s.create(ctx, p, auth.Fork{Name: f.Name, Networks: f.Networks})
	return err
}
