package makefile

import (
	"slices"
	"strings"
	"unicode"
)

// variables has every value that a Makefile's variables may have, whichever branches make takes.
type variables struct {
	values map[string][]string
	// settled has the parts of each variable's value when make runs without arguments, or noFile if only make knows it.
	// It lacks the words that a conditional appends.
	settled map[string][]string
	// appended has the variables whose values may follow each other.
	appended map[string]bool
	// tested has the words of the conditions. ifndef is a way to let the environment set a variable.
	tested map[string]bool
	// computed has the last, literal part of each assigned name that contains a reference.
	computed []string
	// blocks has the file's top level, and then the open conditionals and definitions.
	blocks []block
}

// block tracks the variables that a conditional sets in all of its branches.
type block struct {
	// set has those that the current branch and all earlier ones have set.
	set map[string]bool
	// earlier is the previous branch's set, or nil in the first branch.
	earlier map[string]bool
	hasElse bool
}

func newVariables() variables {
	return variables{values: map[string][]string{}, settled: map[string][]string{}, appended: map[string]bool{}, tested: map[string]bool{},
		blocks: []block{{set: map[string]bool{}}}}
}

// assign takes the character before the equals sign as operator, or "" if that has no effect on the value.
func (v *variables) assign(name, operator, value string) {
	if strings.Contains(name, "$") {
		v.computed = append(v.computed, name[strings.LastIndexAny(name, "$)} ")+1:])
		return
	}
	v.settle(name, operator, strings.TrimSpace(value))
	switch operator {
	case "+":
		v.appended[name] = true
		v.add(name, value)
		return
	case "?":
		v.add(name, anyText)
	case "!":
		value = anyText
	}
	v.add(name, value)
	v.noteSet(name)
}

func (v *variables) settle(name, operator, value string) {
	earlier, isSet := v.settled[name]
	switch {
	case operator == "+" && v.inBlock(), operator == "?" && isSet:
	case operator == "+":
		v.settled[name] = append(earlier, value)
	case operator == "!", v.inBlock(), isSet, value == anyText:
		v.settled[name] = []string{noFile}
	default:
		v.settled[name] = []string{value}
	}
}

func (v *variables) add(name, value string) {
	v.values[name] = append(v.values[name], strings.TrimSpace(value))
}

func (v *variables) noteSet(name string) {
	if b := v.innermost(); b.earlier == nil || b.earlier[name] {
		b.set[name] = true
	}
}

func (v *variables) innermost() *block { return &v.blocks[len(v.blocks)-1] }

func (v *variables) inBlock() bool { return len(v.blocks) > 1 }

// beginBlock takes the words of the block's condition.
func (v *variables) beginBlock(condition []string) {
	v.noteTested(condition)
	v.blocks = append(v.blocks, block{set: map[string]bool{}})
}

// beginBranch takes the words after else.
func (v *variables) beginBranch(condition []string) {
	v.noteTested(condition)
	if v.inBlock() {
		b := v.innermost()
		*b = block{set: map[string]bool{}, earlier: b.set, hasElse: len(condition) == 0}
	}
}

func (v *variables) endBlock() {
	if !v.inBlock() {
		return
	}
	ended := *v.innermost()
	v.blocks = v.blocks[:len(v.blocks)-1]
	if ended.hasElse {
		for name := range ended.set {
			v.noteSet(name)
		}
	}
}

func (v *variables) noteTested(condition []string) {
	isSeparator := func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsDigit(c) && c != '_' }
	for name := range strings.FieldsFuncSeq(strings.Join(condition, " "), isSeparator) {
		v.tested[name] = true
	}
}

// forgetValues lets each variable that has been assigned so far have any other value too.
func (v *variables) forgetValues() {
	for name, values := range v.values {
		if values[len(values)-1] != anyText {
			v.add(name, anyText)
		}
	}
}

// possible returns the unexpanded values that a variable may have.
func (v *variables) possible(name string) []string {
	values := slices.Clip(v.values[name])
	isAlwaysSet := v.blocks[0].set[name]
	mayBeComputed := slices.ContainsFunc(v.computed, func(end string) bool { return strings.HasSuffix(name, end) })
	switch {
	case len(values) == 0 && name == "CURDIR":
		return []string{"."}
	case len(values) == 0, mayBeComputed, !isAlwaysSet && v.tested[name]:
		return append(values, anyText)
	case !isAlwaysSet:
		return append(values, "")
	}
	return values
}

// certain returns the unexpanded value that a variable has, or noFile.
func (v *variables) certain(name string) []string {
	switch {
	case len(v.settled[name]) > 0:
		return v.settled[name]
	case name == "CURDIR":
		return []string{"."}
	}
	return []string{noFile}
}

// isFromEnvironment reports whether a reference names a variable that neither the Makefile nor make sets.
// Names in lower case are usually those of foreach.
func (v *variables) isFromEnvironment(name string) bool {
	isName := name == strings.ToUpper(name) && !strings.ContainsAny(name, " $:@")
	return isName && len(v.values[name]) == 0 && name != "CURDIR" && name != "PWD"
}
