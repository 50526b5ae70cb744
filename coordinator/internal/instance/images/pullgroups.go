package images

import (
	"fmt"
	"regexp"
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// pullGroup has the runners with the same allowlist and architecture, so that a reference is matched once for all.
type pullGroup struct {
	key, architecture string
	anyArchitecture   bool
	allowed           []*regexp.Regexp
	runners           map[string]struct{}
}

func (g *pullGroup) allows(name string) bool {
	return g != nil && slices.ContainsFunc(g.allowed, func(p *regexp.Regexp) bool { return p.MatchString(name) })
}

type pullGroups map[string]*pullGroup

// join keeps pilots apart, so that a sample of many does not hide their storage runner.
func (all pullGroups) join(inv *inventory, access *skerryv1.ImageAccess) {
	all.leave(inv)
	key := fmt.Sprintf("%t %t %q %q", inv.link.IsPilot, access.GetAnyArchitecture(), access.GetArchitecture(), access.GetAllowed())
	g := all[key]
	if g == nil {
		g = &pullGroup{key: key, architecture: access.GetArchitecture(), anyArchitecture: access.GetAnyArchitecture(), runners: map[string]struct{}{}}
		for _, text := range access.GetAllowed() {
			if p, err := regexp.Compile(text); err == nil { // the runner has compiled it
				g.allowed = append(g.allowed, p)
			}
		}
		all[key] = g
	}
	g.runners[inv.link.Name] = struct{}{}
	inv.group = g
}

func (all pullGroups) leave(inv *inventory) {
	if g := inv.group; g != nil {
		delete(g.runners, inv.link.Name)
		if len(g.runners) == 0 {
			delete(all, g.key)
		}
	}
}
