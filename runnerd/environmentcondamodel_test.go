package runnerd

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/envmgrtest"
	"skerry.internal/internal/testkit/suitetest"
)

// modelNames are the model's packages. Each has the versions 1 and 2.
const modelNames = "abcd"

// modelDepends has the dependencies by name and version.
var modelDepends = map[string][]string{"a1": {"c ==1"}, "a2": {"c ==2"}, "b1": {"c ==1", "d"}, "b2": {"d ==2"}}

// modelRequests maps each requested package to its version, or to "" for any.
type modelRequests map[string]string

// satisfiedBy reports whether installed versions meet all requests and dependencies.
func (m modelRequests) satisfiedBy(have map[string]string) bool {
	needs := []string{}
	for name, version := range m {
		needs = append(needs, name+" =="+version)
	}
	for name, version := range have {
		needs = append(needs, modelDepends[name+version]...)
	}
	return !slices.ContainsFunc(needs, func(need string) bool {
		name, version, _ := strings.Cut(need, " ==")
		return have[name] == "" || version != "" && have[name] != version
	})
}

func (m modelRequests) solvable() bool {
	for choice := range 81 { // each package is absent or has one of two versions
		have := map[string]string{}
		for _, name := range modelNames {
			have[string(name)], choice = []string{"", "1", "2"}[choice%3], choice/3
		}
		if m.satisfiedBy(have) {
			return true
		}
	}
	return false
}

type modelState struct {
	rev      envmgr.Revision
	requests modelRequests
}

// versionsOnDisk reads the model's packages from a revision's files.
func (h *condaHost) versionsOnDisk(rev envmgr.Revision) map[string]string {
	have := map[string]string{}
	for _, name := range modelNames {
		version, _ := os.ReadFile(filepath.Join(h.environment.Prefixes.Path(rev.ID), "share", string(name)))
		have[string(name)] = string(version)
	}
	return have
}

// modelChange makes a random change. It must be refused exactly if it is impossible.
func (h *condaHost) modelChange(random *rand.Rand, now modelState) modelState {
	name, next := string(modelNames[random.IntN(len(modelNames))]), maps.Clone(now.requests)
	have := h.versionsOnDisk(now.rev)
	op, spec, possible := envmgr.OpUninstall, name, false
	if have[name] != "" && random.IntN(2) == 0 {
		delete(next, name)
		delete(have, name)
		possible = next.satisfiedBy(have)
	} else {
		next[name] = []string{"", "1", "2"}[random.IntN(3)]
		op, spec, possible = envmgr.OpInstall, strings.TrimSuffix(name+"="+next[name], "="), next.solvable()
	}
	rev := h.by("conda", now.rev.Environment, op, spec)
	h.t.Logf("%s %s by %v: %s %s", op, spec, rev.Tools, rev.State, names(rev))
	if possible != (rev.State == envmgr.Ready) {
		h.t.Fatalf("requests %v, possible: %v, failure: %+v", next, possible, rev.Failure)
	}
	if !possible {
		return now
	}
	return modelState{rev, next}
}

func (h *condaHost) checkModel(s modelState) {
	if have := h.versionsOnDisk(s.rev); !s.requests.satisfiedBy(have) {
		h.t.Fatalf("requested %v, installed %v", s.requests, have)
	}
	for _, p := range s.rev.Packages {
		if _, requested := s.requests[p.Name]; p.Requested != (requested || p.Name == tinyR.Name) {
			h.t.Fatalf("requested %v, recorded %+v", s.requests, p)
		}
	}
}

// After any sequence of changes, rollbacks and tool switches, every request is satisfied.
//
//skerry:test needs=micromamba,rattler
func TestCondaModel(t *testing.T) {
	t.Parallel()
	c := envmgrtest.NewChannel(t)
	c.Add(tinyR)
	for _, name := range strings.Split(modelNames, "") {
		for _, v := range []string{"1", "2"} {
			c.Add(envmgrtest.Package{Name: name, Version: v, Depends: modelDepends[name+v], Files: map[string]string{"share/" + name: v}})
		}
	}
	for seed := range suitetest.Size[uint64](1, 3) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			random, tools := rand.New(rand.NewPCG(seed, 1)), condaTools()
			h := openCondaTool(t, t.TempDir(), tools[0], c, newIndex(t))
			env, made := h.make(envmgr.CreateRequest{Name: "model", Language: envmgr.R, Manager: "conda"})
			now := modelState{made, modelRequests{}}
			for i := range suitetest.Size(18, 36) {
				if i%4 == 3 {
					h = h.switchTool(tools[(i/4+1)%len(tools)])
				}
				next := h.modelChange(random, now)
				h.checkModel(next)
				if random.IntN(6) > 0 {
					now = next
				} else if _, err := h.environment.Service.Rollback(t.Context(), ada, env.ID, now.rev.ID); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}
