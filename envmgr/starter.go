package envmgr

import (
	"context"
	"errors"
	"reflect"
	"slices"

	"skerry.internal/internal/base/starter"
)

// starterOwner owns the starter bases. No agent can have this name.
const starterOwner = "(runner)"

var pythonStarter = []string{"numpy", "pandas", "scipy", "matplotlib"}

// starters has the ways to build each starter base, in order of preference.
var starters = map[string][]CreateRequest{
	starter.Python: {
		{Language: Python, Manager: "conda", Packages: []string{"numpy", "pandas", "scipy", "matplotlib-base"}}, // without Qt
		{Language: Python, Manager: "uv", Packages: pythonStarter},
		{Language: Python, Manager: "pip", Packages: pythonStarter},
	},
	starter.R: {
		{Language: R, Manager: "conda", Packages: []string{"r-data.table", "r-tidyverse"}},
		{Language: R, Manager: "cran", Packages: []string{"data.table", "tidyverse"}},
	},
}

// asksForStarter reports whether the request has only the name of a starter base.
func (r CreateRequest) asksForStarter() bool {
	name := FoldName(r.Name)
	r.Name, r.Key, r.Shared = "", "", false
	return starters[name] != nil && reflect.ValueOf(r).IsZero()
}

// starter returns the base of that name, and starts to build it if necessary.
func (s *Service) starter(ctx context.Context, c Caller, name string) (Environment, Revision, error) {
	s.starting.Lock()
	defer s.starting.Unlock()
	all, err := s.active(ctx)
	if err != nil {
		return Environment{}, Revision{}, err
	}
	owner, ways := Caller{Agent: starterOwner, Admin: true, StepSettings: c.StepSettings}, starters[name]
	for _, e := range all {
		if !e.Shared || FoldName(e.Name) != name {
			continue
		}
		if env, rev, err := s.baseRevision(ctx, owner, e.ID); err == nil {
			return env, rev, nil
		}
		// Its build failed, so start with the next manager.
		next := 1 + slices.IndexFunc(ways, func(r CreateRequest) bool { return r.Manager == e.Manager })
		ways = slices.Concat(ways[next:], ways[:next])
	}
	var first error
	for _, req := range ways {
		req.Name, req.Shared = name, true
		env, rev, err := s.Create(ctx, owner, req)
		if refused := (*Error)(nil); !errors.As(err, &refused) {
			return env, rev, err
		}
		if first == nil {
			first = err
		}
	}
	return Environment{}, Revision{}, first
}

// baseRevision is Head, but also returns a first revision that is still building.
func (s *Service) baseRevision(ctx context.Context, c Caller, id string) (Environment, Revision, error) {
	if env, all, err := s.History(ctx, c, id); err == nil && env.Head == "" && len(all) > 0 && all[len(all)-1].State == Building {
		return env, all[len(all)-1], nil
	}
	return s.Head(ctx, c, id)
}
