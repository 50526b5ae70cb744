// Package makefile finds the files that a project's build files may build. It runs nothing.
//
// In doubt, a file counts as a target. A part of a name that only make could compute matches any
// text. A build file that this package cannot read, such as a Snakefile, may build every file below
// its directory. Variables that the Makefile sets, other than as a default, are taken to have those values.
package makefile

import (
	"cmp"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
)

// maxText limits the bytes of all Makefiles of one Targets. Further ones count as unread.
const maxText = 1 << 20

// openCost is the number of bytes that each file counts for in addition, even a missing one.
const openCost = 256

var errTooLarge = errors.New("the Makefiles are too large")

// defaultNames are the files that make reads without -f.
var defaultNames = []string{"Makefile", "makefile", "GNUmakefile"}

// makefileSuffixes are those of the files for make -f and include.
var makefileSuffixes = []string{".mk", ".mak", ".make", ".Makefile", ".makefile"}

// builtIn maps the suffix of a target of make's built-in rules to the suffixes of its possible sources.
var builtIn = map[string][]string{
	"":   slices.Concat(compiled, []string{".o", ".sh"}),
	".c": {".y", ".l"},
}

// Tree has a project's files. Its paths are clean and slash-separated.
type Tree interface {
	// Open returns fs.ErrNotExist only if the file is known to be missing.
	Open(file string) (io.ReadCloser, error)
	Has(file string) bool
}

// Targets is what the build files of a Tree say about its files.
type Targets struct {
	tree Tree
	// named has the rules' targets, and needed has their prerequisites.
	named, needed pathSet
	// inputs is needed without the prerequisites of goals. inputsUnknown is set if it may lack a path.
	inputs        pathSet
	inputsUnknown bool
	// uncertain has the targets with a prerequisite that NewerPrerequisites does not see. allUncertain is set if it may lack one.
	uncertain    pathSet
	allUncertain bool
	// dependent has the targets whose rules list a prerequisite. allDependent is set if it may lack one.
	dependent    pathSet
	allDependent bool
	// vague has the directories below which any file may be a target.
	vague map[string]bool
	// needsUnknown is set if only make can compute a prerequisite, and needsAbsolute if one has an absolute path.
	needsUnknown, needsAbsolute bool
	// namesAbsolute is set if a target has an absolute path.
	namesAbsolute bool
	// needsVariable is set if a variable names a prerequisite.
	needsVariable bool
	parsed        []parsedMakefile
	// makeDirs has the directories of the Makefiles.
	makeDirs map[string]bool
	// opened has the files that were read, including those that a Makefile includes.
	opened map[string]bool
	// text counts the bytes that were read.
	text int
}

// IsBuildFile reports whether a base name belongs to a program that builds by comparing times.
func IsBuildFile(name string) bool { return isMakefile(name) || isOtherBuildFile(name) }

// IsCompiled reports whether a file has the suffix of a compiler's input.
func IsCompiled(file string) bool {
	return slices.Contains(slices.Concat(compiled, []string{".cxx", ".cu"}), path.Ext(file))
}

// IsHeader reports whether a file has the suffix of a header, which a compiler lists among an object file's prerequisites.
func IsHeader(file string) bool { return slices.Contains(strings.Fields(headers), "%"+path.Ext(file)) }

// UsualNames returns the names of the build files that programs read by default.
func UsualNames() []string { return slices.Concat(defaultNames, []string{"Snakefile"}) }

func isMakefile(name string) bool {
	return slices.Contains(defaultNames, name) || slices.Contains(makefileSuffixes, path.Ext(name)) || strings.HasPrefix(name, "Makefile")
}

func isOtherBuildFile(name string) bool {
	return strings.EqualFold(name, "Snakefile") || path.Ext(name) == ".smk" || path.Ext(name) == ".ninja"
}

// Read returns the targets of some build files.
func Read(tree Tree, buildFiles []string) *Targets {
	t := &Targets{tree: tree, named: newPathSet(), needed: newPathSet(), inputs: newPathSet(), uncertain: newPathSet(),
		dependent: newPathSet(), vague: map[string]bool{}, makeDirs: map[string]bool{}, opened: map[string]bool{}}
	var others []string
	for _, file := range slices.SortedFunc(slices.Values(buildFiles), topFirst) {
		dir, name := path.Dir(file), path.Base(file)
		switch {
		case slices.Contains(defaultNames, name):
			t.addMakefile(file, dir, []string{dir})
		case isMakefile(name):
			others = append(others, file)
		case path.Base(dir) == "workflow": // Snakemake's standard layout, in which it runs one level above
			t.addUnread(path.Dir(dir))
		default:
			t.addUnread(dir)
		}
	}
	for _, file := range others {
		if dir := path.Dir(file); !t.opened[file] { // it is for make -f, which can run in any directory
			t.addMakefile(file, path.Dir(dir), append(dirAndAbove(dir), path.Join(dir, anyText)))
		}
	}
	return t
}

func dirAndAbove(dir string) []string {
	dirs := []string{dir}
	for dir != "." && dir != "/" {
		dir = path.Dir(dir)
		dirs = append(dirs, dir)
	}
	return dirs
}

func topFirst(a, b string) int {
	return cmp.Or(cmp.Compare(strings.Count(a, "/"), strings.Count(b, "/")), cmp.Compare(a, b))
}

// addUnread stands for a build file whose rules are unknown.
func (t *Targets) addUnread(dir string) {
	t.vague[dir] = true
	t.needsUnknown = true
	t.inputsUnknown = true
	t.allUncertain = true
}

// addMakefile adds the rules of a Makefile, which make may run in any of workDirs. Those that only make can read may build any file below top.
func (t *Targets) addMakefile(file, top string, workDirs []string) {
	dir := path.Dir(file)
	t.makeDirs[dir] = true
	text, err := t.readText(file)
	if err != nil {
		t.addUnread(top)
		return
	}
	r := parse(text, func(included string) (string, error) { return t.readText(path.Join(dir, included)) })
	if !t.named.addAll(workDirs, r.targets) {
		t.vague[top] = true
	}
	if !t.needed.addAll(workDirs, r.prerequisites) {
		t.needsUnknown = true
	}
	if !t.inputs.addAll(workDirs, r.inputs) {
		t.inputsUnknown = true
	}
	// NewerPrerequisites takes make to run in the Makefile's own directory.
	if len(workDirs) > 1 || !t.uncertain.addAll(workDirs, r.parser.uncertainTargets()) {
		t.allUncertain = true
	}
	if !t.dependent.addAll(workDirs, r.parser.dependentTargets()) {
		t.allDependent = true
	}
	t.needsVariable = t.needsVariable || slices.ContainsFunc(r.parser.prerequisites, usesVariable)
	t.parsed = append(t.parsed, parsedMakefile{dir, r.parser})
	t.needsAbsolute = t.needsAbsolute || slices.Contains(r.prerequisites, absolute)
	t.namesAbsolute = t.namesAbsolute || slices.Contains(r.targets, absolute)
}

func (t *Targets) readText(file string) (string, error) {
	t.text += len(file) + openCost
	if t.text > maxText {
		return "", errTooLarge
	}
	t.opened[file] = true
	f, err := t.tree.Open(file)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	text, err := io.ReadAll(io.LimitReader(f, int64(maxText-t.text)+1))
	t.text += len(text)
	if t.text > maxText {
		return "", errTooLarge
	}
	return string(text), err
}

// Match reports whether a build may write a file.
func (t *Targets) Match(file string) bool {
	return t.Names(file) || topmost(file, t.vague) != "" || topmost(file, t.named.names) != "" // a target can be a directory
}

// Names reports whether a rule has a file as its target. Other matches are as likely to be sources.
func (t *Targets) Names(file string) bool {
	if t.named.has(file) {
		return true
	}
	if topmost(file, t.makeDirs) == "" {
		return false
	}
	suffix := path.Ext(file)
	stem := strings.TrimSuffix(file, suffix)
	return suffix == ".o" || slices.ContainsFunc(builtIn[suffix], func(source string) bool { return t.tree.Has(stem + source) })
}

// MayName is Names with the targets that only make could compute. It is false in a tree without a Makefile.
func (t *Targets) MayName(file string) bool {
	mayBeComputed := len(t.makeDirs) > 0 && topmost(file, t.vague) != ""
	return mayBeComputed || t.Names(file)
}

// NamesBelow reports whether a rule has a target whose path starts with a directory.
func (t *Targets) NamesBelow(dir string) bool { return t.named.dirs[dir] }

// NamesOutside reports whether a rule has a target that may be outside the tree.
func (t *Targets) NamesOutside() bool { return t.namesAbsolute || t.named.dirs[".."] }

// Needs reports whether a rule has a file as a prerequisite. It misses those that only make could compute.
func (t *Targets) Needs(file string) bool { return t.needed.has(file) }

// NeedsBelow reports whether a rule has a prerequisite whose path starts with a directory.
func (t *Targets) NeedsBelow(dir string) bool { return t.needed.dirs[dir] }

// IsFinal reports whether a file is a target that no rule but a goal may need.
func (t *Targets) IsFinal(file string) bool { return t.Names(file) && !t.MayBeInput(file) }

// NeedsOutside reports whether a rule has a prerequisite that may be outside the tree.
func (t *Targets) NeedsOutside() bool { return t.needsAbsolute || t.needed.dirs[".."] }

// IsEmpty reports whether there is no build file.
func (t *Targets) IsEmpty() bool { return len(t.makeDirs)+len(t.vague) == 0 }

// NeedsUnknown reports whether only make can compute one of the prerequisites.
func (t *Targets) NeedsUnknown() bool { return t.needsUnknown }

// NeedsVariable reports whether a variable names a prerequisite, so that make's command line can put any file in its place.
func (t *Targets) NeedsVariable() bool { return t.needsVariable }

// MayNeed is Needs with the prerequisites that only make could compute, and those of its built-in rules.
func (t *Targets) MayNeed(file string) bool {
	return t.needsUnknown || t.Needs(file) || t.needsBuiltIn(file)
}

// MayBeInput is MayNeed without the files that only a goal such as "all" needs.
func (t *Targets) MayBeInput(file string) bool {
	return t.inputsUnknown || t.inputs.has(file) || t.needsBuiltIn(file)
}

// IsSource reports whether a known rule needs a file, and none may build it. A file that only a computed prerequisite
// could stand for is no source, unless it is a Makefile: it may be the output of rules that were not read.
func (t *Targets) IsSource(file string) bool {
	mayBeNeededMakefile := t.needsUnknown && t.opened[file]
	isNeeded := mayBeNeededMakefile || t.Needs(file) || t.needsBuiltIn(file)
	return isNeeded && !t.Match(file)
}

// needsBuiltIn reports whether make's built-in rules can build something from a file.
func (t *Targets) needsBuiltIn(file string) bool {
	suffix := path.Ext(file)
	isBuiltIn := slices.Contains(builtIn[""], suffix) || slices.Contains(builtIn[".c"], suffix)
	return isBuiltIn && topmost(file, t.makeDirs) != ""
}

// MayNeedBelow reports whether a rule may have a prerequisite below a directory.
func (t *Targets) MayNeedBelow(dir string) bool { return t.needsUnknown || t.needed.mayHaveBelow(dir) }

// MayBuildBelow reports whether a rule other than the built-in ones may have a target below a directory.
func (t *Targets) MayBuildBelow(dir string) bool {
	return t.vague[dir] || t.Match(dir) || t.named.mayHaveBelow(dir)
}

// topmost returns the highest of dirs that contains a file, or "".
func topmost(file string, dirs map[string]bool) (top string) {
	for file != "." && file != "/" {
		file = path.Dir(file)
		if dirs[file] {
			top = file
		}
	}
	return top
}
