package mcp

import (
	"fmt"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// summarizedPackages bounds the packages that a result names unless the agent asked for the list.
const summarizedPackages = 10

// changeText tells how a revision's change stands.
func changeText(e *skerryv1.Environment, r *skerryv1.EnvironmentRevision, warnings []string) string {
	out := environmentText(e) + "\n" + revisionText(r, r.GetId() == e.GetHead()) + "\n"
	out += outdatedText(e)
	for _, w := range warnings {
		out += "warning: " + w + "\n"
	}
	for _, s := range r.GetSteps() {
		out += fmt.Sprintf("step %s: %s\n", s.GetName(), s.GetExecutionId())
	}
	switch f := r.GetFailure(); {
	case f != nil:
		f.Remedy = inToolTerms(f.Remedy)
		out += fmt.Sprintf("%s at %q: %s\n%s\nthe environment is unchanged\n", f.GetReason(), f.GetStep(), f.GetDetail(), f.GetRemedy())
	case r.GetState() == "building":
		out += "still building: to wait, call environment_history with this revision_id and the longest wait_ms that your client allows\n"
	}
	return out
}

// changeSummary is the result of a change, or of a wait for one. It names only packages that were requested.
func changeSummary(c change, warnings ...string) (*result, error) {
	e, r := c.GetEnvironment(), c.GetRevision()
	out := changeText(e, r, warnings)
	if r != nil {
		total := len(r.Packages)
		r.Packages = requestedPackages(r)
		out += rows(r.Packages, packageText)
		if total > len(r.Packages) {
			out += fmt.Sprintf("to list all %d packages, call environment_history with this revision_id and without wait_ms\n", total)
		}
		summarize(r)
	}
	return message(&skerryv1.GetRevisionResponse{Environment: e, Revision: r}, out)
}

// revisionDetails lists every package in the text, and the first ones in the structured result.
func revisionDetails(c change) (*result, error) {
	e, r := c.GetEnvironment(), c.GetRevision()
	out := changeText(e, r, nil) + rows(r.GetPackages(), packageText)
	if r != nil {
		r.Packages = r.Packages[:min(len(r.Packages), listedPackages)]
		r.PackagesAsked = r.PackagesAsked[:min(len(r.PackagesAsked), listedPackages)]
	}
	return message(&skerryv1.GetRevisionResponse{Environment: e, Revision: r}, out)
}

// summarize shortens the other parts of a revision that grow with its packages.
func summarize(r *skerryv1.EnvironmentRevision) {
	r.PackagesAsked = r.PackagesAsked[:min(len(r.PackagesAsked), summarizedPackages)]
	for _, s := range r.Steps {
		s.Argv = nil
	}
}

// requestedPackages returns the first installed packages that the change named.
func requestedPackages(r *skerryv1.EnvironmentRevision) []*skerryv1.EnvironmentPackage {
	requested := map[string]bool{}
	for _, spec := range r.GetPackagesAsked() {
		requested[packageKey(spec)] = true
	}
	found := slices.DeleteFunc(slices.Clone(r.GetPackages()), func(p *skerryv1.EnvironmentPackage) bool { return !requested[packageKey(p.GetName())] })
	return found[:min(len(found), summarizedPackages)]
}

// packageKey is the name in a specification such as conda-forge::Scikit_Learn>=1, in one spelling.
func packageKey(spec string) string {
	if _, name, found := strings.Cut(spec, "::"); found {
		spec = name
	}
	if end := strings.IndexAny(spec, " <>=!~[;@("); end >= 0 {
		spec = spec[:end]
	}
	return strings.NewReplacer("_", "-", ".", "-").Replace(strings.ToLower(spec))
}

func packageText(p *skerryv1.EnvironmentPackage) string {
	return fmt.Sprintf("%s %s (%s)\n", p.GetName(), p.GetVersion(), p.GetManager())
}
