package filecopy

import (
	"slices"
	"strings"

	"skerry.internal/internal/format/makefile"
)

// warnOfKeptFiles names the cases in which a kept change can leave make with a stale result, and rsync would not.
// Skerry gives a kept file no older time, because make would then overwrite it even if it is a hand edit.
func (t *timing) warnOfKeptFiles() {
	if !t.hasBuildFiles || t.Revert {
		return
	}
	t.warn("both sides have written these files, so the destination may mix two builds; run make -B there to be sure", t.builtOnBothSides())
	t.warn("the destination may have built these files from one that the sync deletes; run make -B there to be sure", t.builtFromDeleted())
	t.warn("make may miss the copied headers, because the destination has deleted these lists of headers; run make -B there", t.deletedHeaderLists())
}

// keptOutputs returns the kept files that do not look like sources.
func (t *timing) keptOutputs() (outputs []*step) {
	for _, s := range t.keptFiles() {
		if !t.project.isSource(s.path) {
			outputs = append(outputs, &s)
		}
	}
	return outputs
}

// builtOnBothSides returns the outputs and possible side files that both sides have written since the last sync.
// The destination then has parts of two builds, and times cannot always say which parts fit together.
func (t *timing) builtOnBothSides() []*step {
	files := slices.DeleteFunc(t.keptOutputs(), func(s *step) bool { return !s.isNewerAtSource() })
	for _, s := range t.changed {
		if t.overwrites[s.path] { // even a prerequisite without a rule may be the side file of a stamp
			files = append(files, s)
		}
	}
	return files
}

// builtFromDeleted returns the kept outputs if the sync deletes a possible prerequisite, which make does not notice.
func (t *timing) builtFromDeleted() []*step {
	if !slices.ContainsFunc(t.deletions, func(s step) bool { return t.project.mayNeed(s.path) }) {
		return nil
	}
	return t.keptOutputs()
}

// deletedHeaderLists returns the .d files that the destination has deleted without their compiled files, if a header arrives.
func (t *timing) deletedHeaderLists() (lists []*step) {
	if !t.project.targets.NeedsUnknown() || !slices.ContainsFunc(t.changed, func(s *step) bool { return makefile.IsHeader(s.path) }) {
		return nil
	}
	for _, at := range t.report.Edited {
		stem, isList := strings.CutSuffix(at, ".d")
		isCompiled := t.dest.top.at(stem+".o") != nil || t.dest.top.at(stem) != nil
		if from := t.source.top.at(at); isList && isCompiled && from != nil && t.dest.top.at(at) == nil {
			lists = append(lists, &step{path: at, from: from})
		}
	}
	return lists
}
