package depfile

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

// Link is the value of --find-links.
type Link struct {
	Entry
	// Dir has the file that names it. pip looks for a relative path there first.
	Dir string
}

// PackageList is the Path of a File that has only the options of a package list.
const PackageList = "packages"

// listOptions may be entries of a package list.
var listOptions = []string{"--pre", "--no-deps", "--no-build-isolation", "--config-settings", "--find-links", "--no-index", "--extra-index-url",
	"--no-binary", "--only-binary", "--prefer-binary"}

// TakeOptions moves the options among packages to the file, which may be nil. A value may
// be the next entry, as on pip's command line. An error is an *Error.
func TakeOptions(f *File, packages []string) (_ *File, rest []string, err error) {
	p := &parser{File: *cmp.Or(f, &File{Path: PackageList, Manager: "pip"}), budget: budget{path: PackageList}}
	for i := 0; i < len(packages); i++ {
		text, at := packages[i], fmt.Sprintf("packages[%d]", i)
		if takesValue[longName(text)] && strings.HasPrefix(text, "-") && i+1 < len(packages) && slices.Contains(listOptions, longName(text)) {
			i++
			text = Option{text, packages[i]}.String()
			text = strings.Replace(text, "=", " ", 1)
		}
		requirement, options, err := CutOptions(text)
		if err != nil || requirement != "" || len(options) == 0 || slices.ContainsFunc(options, func(o Option) bool { return !slices.Contains(listOptions, o.Name) }) {
			rest = append(rest, text)
			continue
		}
		for _, o := range options {
			if err := p.option(include{}, o, at); err != nil {
				return nil, nil, err
			}
		}
		f = &p.File
	}
	return f, rest, nil
}

// option applies an option that is not about one requirement.
func (p *parser) option(in include, o Option, at string) error {
	value := Entry{o.Value, at}
	switch o.Name {
	case "--requirement", "--constraint":
		return p.include(in, value, o.Name == "--constraint")
	case "--index-url":
		p.Index = value
	case "--extra-index-url":
		p.ExtraIndexes = append(p.ExtraIndexes, value)
	case "--find-links":
		if isLocal(o.Value) {
			value.Text = localName(o.Value)
		}
		p.FindLinks = append(p.FindLinks, Link{value, path.Dir(in.name)})
	case "--require-hashes":
		p.requireHashes = true
	case "--no-binary", "--only-binary", "--all-releases", "--only-final":
		return p.selection(o, at)
	case "--trusted-host":
		p.warn(at, "--trusted-host is ignored: certificates are always verified")
	case "--use-feature":
		p.warn(at, "--use-feature is ignored")
	case "--hash":
		p.warn(at, "%s is ignored: it is not on the line of a package", o.Name)
	default:
		p.addOption(o)
	}
	return nil
}

func (f *File) addOption(o Option) {
	if !slices.Contains(f.Options, o.String()) {
		f.Options = append(f.Options, o.String())
	}
}

func (p *parser) dropOptions(prefixes ...string) {
	p.Options = slices.DeleteFunc(p.Options, func(o string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(o, prefix) })
	})
}

var selected = lazyre.New(`^(?::all:|:none:|[A-Za-z0-9][\w.-]{0,200})$`)

// maxSelected limits the options of a change.
const maxSelected = 1000

// selection applies an option whose value is a list of names, :all: or :none:.
func (p *parser) selection(o Option, at string) error {
	for name := range strings.SplitSeq(o.Value, ",") {
		if err := p.budget.spend(len(name) + len(p.Options)); err != nil { // each name is compared with all options
			return err
		}
		if !selected.MatchString(name) {
			return refuse(at, "give package names with commas between them, :all: or :none:", "%.80q is not a value of %s", name, o.Name)
		}
		if len(p.Options) > maxSelected {
			return refuse(at, "use :all:", "is over the limit of %d names in options", maxSelected)
		}
		if strings.HasSuffix(o.Name, "-binary") {
			p.format(Option{o.Name, name})
		} else {
			p.releases(Option{o.Name, name}, at)
		}
	}
	return nil
}

// format keeps Options free of contradictions: as in pip, the later option wins.
func (p *parser) format(o Option) {
	switch o.Value {
	case ":none:":
		p.dropOptions(o.Name)
	case ":all:":
		p.dropOptions("--no-binary", "--only-binary")
		p.addOption(o)
	default:
		o.Value = normalName(o.Value)
		suffix := "-binary=" + o.Value
		p.Options = slices.DeleteFunc(p.Options, func(old string) bool { return strings.HasSuffix(old, suffix) })
		p.addOption(o)
	}
}

// releases reduces the options of pip 26 to --pre and --all-releases=NAME.
func (p *parser) releases(o Option, at string) {
	switch all := o.Name == "--all-releases"; {
	case all && o.Value == ":all:":
		p.addOption(Option{Name: "--pre"})
	case all && o.Value == ":none:", !all && o.Value == ":all:":
		p.Options = slices.DeleteFunc(p.Options, func(old string) bool { return old == "--pre" })
		p.dropOptions("--all-releases")
	case all:
		p.addOption(o)
	case o.Value != ":none:" && slices.Contains(p.Options, "--pre"):
		p.warn(at, "--only-final is ignored for %s: all pre-releases are enabled", o.Value)
	}
}

func normalName(requirement string) string {
	return strings.ToLower(separators.ReplaceAllString(projectName().FindString(requirement), "-"))
}
