package depfile

import (
	"cmp"
	"errors"
	"io"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/decodelimit"
)

var yamlProblem = lazyre.New(`^yaml: line (\d+): (.*)`)

// document returns the mapping that a YAML file consists of.
func (p *parser) document(text string, limits decodelimit.Limits) (*yaml.Node, error) {
	if over := limits.YAML(text); over != nil {
		return nil, p.overLimit(text, over)
	}
	var doc yaml.Node
	d := yaml.NewDecoder(budgetReader{strings.NewReader(text), &p.budget})
	if err := d.Decode(&doc); err != nil && !errors.Is(err, io.EOF) {
		at, message := p.Path, err.Error()
		if m := yamlProblem.FindStringSubmatch(message); m != nil {
			at, message = at+":"+m[1], m[2]
		}
		return nil, refuse(at, "correct the YAML; indent with spaces", "%.200s", message)
	}
	for {
		var more yaml.Node // any other type would expand aliases
		if err := d.Decode(&more); errors.Is(err, io.EOF) {
			break
		} else if err != nil || more.Content[0].ShortTag() != "!!null" {
			return nil, refuse(p.Path, "keep one", "has several YAML documents")
		}
	}
	if len(doc.Content) == 0 || doc.Content[0].Kind != yaml.MappingNode {
		return nil, refuse(p.Path, formats, "has no dependencies section")
	}
	return doc.Content[0], nil
}

// environment reads environment.yml.
func (p *parser) environment(text string) error {
	root, err := p.document(p.applySelectors(text), yamlLimits)
	if err != nil {
		return err
	}
	p.Manager, p.FromFileDir = "conda", true
	seen := map[string]bool{}
	var unknown []Entry
	for pair := range slices.Chunk(root.Content, 2) {
		key := p.entry(pair[0])
		if seen[key.Text] {
			return refuse(key.At, "merge the two", "the section %.40q is repeated", key.Text)
		}
		seen[key.Text] = true
		if read := p.section(key.Text); read == nil {
			unknown = append(unknown, key)
		} else if err := read(resolved(pair[1])); err != nil {
			return err
		}
	}
	for _, key := range unknown {
		if !seen["dependencies"] || p.empty() { // a misspelling of it, or another tool's file
			return refuse(key.At, "use name, channels, dependencies and variables", "%.40q is not a section of environment.yml", key.Text)
		}
		p.warn(key.At, "the section %.40q is ignored", key.Text)
	}
	p.beside.nameLocks("conda-lock.yml")
	p.defaultChannels()
	p.noteOtherSystem(text)
	p.inferLanguage()
	return nil
}

func (p *parser) entry(n *yaml.Node) Entry {
	return Entry{strings.TrimSpace(n.Value), position(p.Path, n.Line)}
}

// resolved follows an alias.
func resolved(n *yaml.Node) *yaml.Node {
	if n.Alias == nil || len(n.Alias.Value) > maxAliased {
		return n
	}
	return n.Alias
}

// maxAliased limits the text that an alias repeats.
const maxAliased = 1 << 10

// section returns the reader of a section, or nil for an unknown one.
func (p *parser) section(key string) func(*yaml.Node) error {
	// An environment that was created by prefix is exported with a path or null as its name.
	name := func(n *yaml.Node) string {
		if n.Tag == "!!null" {
			return ""
		}
		return n.Value[strings.LastIndexAny(n.Value, `/\`)+1:]
	}
	switch key {
	case "name":
		return func(n *yaml.Node) error { p.Name = cmp.Or(name(n), p.Name); return nil }
	case "prefix":
		return func(n *yaml.Node) error { p.Name = cmp.Or(p.Name, name(n)); return nil }
	case "platforms", "category": // conda-lock's
		return func(*yaml.Node) error { return nil }
	case "channels":
		return func(n *yaml.Node) error {
			return p.items(n, nil, func(e Entry) error { p.Channels = append(p.Channels, e); return nil })
		}
	case "dependencies":
		return func(n *yaml.Node) error { return p.items(n, p.subsection, p.condaSpec) }
	case "variables":
		return p.variables
	}
	return nil
}

func (p *parser) variables(n *yaml.Node) error {
	if n.Kind != yaml.MappingNode && len(n.Content)+len(n.Value) > 0 && n.Tag != "!!null" {
		return refuse(p.entry(n).At, "write each as NAME: VALUE", "expected variables")
	}
	p.Variables = map[string]string{}
	for pair := range slices.Chunk(n.Content, 2) {
		value := resolved(pair[1])
		if value.Kind != yaml.ScalarNode {
			return refuse(p.entry(value).At, "quote the value", "expected text")
		}
		p.Variables[pair[0].Value] = value.Value
	}
	return nil
}

var condaURL = lazyre.New(`^([a-z]+://.+)/([^/]+)-([^/-]+)-([^/-]+)\.(?:conda|tar\.bz2)$`)

func (p *parser) condaSpec(e Entry) error {
	if err := p.budget.spend(len(e.Text)); err != nil {
		return err
	}
	if m := condaURL.FindStringSubmatch(e.Text); m != nil {
		e.Text = m[1] + "::" + m[2] + "==" + m[3] + "[build=" + m[4] + "]"
	}
	if spec, ok := strings.CutPrefix(e.Text, "defaults::"); ok {
		p.warn(e.At, "the file's channels are used in place of Anaconda's defaults")
		e.Text = spec
	}
	p.Conda = append(p.Conda, e)
	return nil
}

// items visits a list. mapping receives items of the form "key: value" and may be nil.
func (p *parser) items(list *yaml.Node, mapping func(Entry, *yaml.Node) error, scalar func(Entry) error) error {
	if list.Kind != yaml.SequenceNode && list.Tag != "!!null" {
		return refuse(p.entry(list).At, `start each item with "- "`, "expected a list")
	}
	for _, n := range list.Content {
		var err error
		p.lineCount++
		switch n = resolved(n); {
		case p.lineCount > maxLines:
			err = tooManyLines(p.entry(n).At)
		case n.Tag == "!!null":
		case n.Kind == yaml.ScalarNode:
			err = scalar(p.entry(n))
		case n.Kind == yaml.MappingNode && len(n.Content) == 2 && mapping != nil:
			err = mapping(p.entry(n.Content[0]), resolved(n.Content[1]))
		default:
			err = refuse(p.entry(n).At, "check the indentation, or quote the item", "expected text")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// subsection reads "pip:" or one of mamba's platform selectors.
func (p *parser) subsection(key Entry, value *yaml.Node) error {
	switch key.Text {
	case "pip":
		if value.Tag == "!!null" {
			p.warn(key.At, "the pip section is empty: indent its packages below it")
		}
		for _, n := range value.Content {
			if n.Kind == yaml.ScalarNode { // an alias may lead here again, so the comment is used once
				n.Value, n.LineComment = n.Value+notedOptions(n.LineComment), ""
			}
		}
		return p.items(value, nil, func(e Entry) error { return p.requirement(include{name: p.Path}, e) })
	case "sel(linux)", "sel(unix)":
		return p.condaSpec(p.entry(value))
	case "sel(win)", "sel(osx)":
		return nil
	}
	return refuse(key.At, "write a package as name=version", "%.40q is not a subsection of dependencies", key.Text)
}

// defaultChannels resolves "defaults" and "nodefaults". As in conda, the default
// channel follows the named ones. A list with a URL is taken as complete, because such
// a site may not reach the default.
func (p *parser) defaultChannels() {
	const standard = "conda-forge"
	var out []Entry
	complete := false
	for _, c := range p.Channels {
		if c.Text == "defaults" {
			p.warn(c.At, "the runner's default channel is used in place of Anaconda's defaults")
			continue
		}
		complete = complete || c.Text == "nodefaults" || c.Text == standard || strings.Contains(c.Text, ":")
		if path.IsAbs(c.Text) {
			c.Text, complete = "file://"+c.Text, true
		}
		if c.Text != "nodefaults" {
			out = append(out, c)
		}
	}
	has := func(name string) bool {
		return slices.ContainsFunc(p.Channels, func(c Entry) bool { return c.Text == name })
	}
	if len(out) > 0 && (!complete || has("defaults") && !has(standard)) {
		out = append(out, Entry{standard, out[0].At})
	}
	p.Channels = out
}

var condaName = lazyre.New(`^(?:.*::)?([\w.-]*)`)

// inferLanguage chooses R for a conda file with R packages and no Python.
func (p *parser) inferLanguage() {
	var names []string
	for _, e := range p.Conda {
		names = append(names, condaName.FindStringSubmatch(e.Text)[1])
	}
	for _, pin := range p.Pinned {
		names = append(names, pin.Name)
	}
	isR := func(n string) bool {
		return n == "r" || strings.HasPrefix(n, "r-") || strings.HasPrefix(n, "bioconductor-")
	}
	if len(p.Pip)+len(p.Local) == 0 && !slices.Contains(names, "python") && slices.ContainsFunc(names, isR) {
		p.Language = "r"
	}
}

var (
	condaListLine = lazyre.New(`^([\w.-]+)=([\w.+!]+)=([\w.+]+) *$`)
	explicitLine  = lazyre.New(`^([a-z]+://[^# ]+)(?:#(?:(?:sha256:)?([0-9a-f]{64})|(?:md5:)?([0-9a-f]{32})))?$`)
)

// condaLines leaves out the heading that "micromamba list" prints.
func (p *parser) condaLines(text string) ([]Entry, error) {
	all, err := p.lines(p.Path, text)
	return slices.DeleteFunc(all, func(e Entry) bool {
		return e.Text == "@EXPLICIT" || strings.HasPrefix(e.Text, "List of packages in environment:")
	}), err
}

// condaList reads the output of "conda list --export".
func (p *parser) condaList(text string) error {
	p.Manager = "conda"
	lines, err := p.condaLines(text)
	if err != nil {
		return err
	}
	for _, e := range lines {
		if m := condaListLine.FindStringSubmatch(e.Text); m != nil && m[3] == "pypi_0" {
			p.Pip = append(p.Pip, Entry{m[1] + "==" + m[2], e.At})
		} else {
			p.Conda = append(p.Conda, e)
		}
	}
	p.noteOtherSystem(text)
	p.inferLanguage()
	return nil
}

// explicit reads the output of "conda list --explicit".
func (p *parser) explicit(text string) error {
	p.Manager = "conda"
	lines, err := p.condaLines(text)
	if err != nil {
		return err
	}
	for _, e := range lines {
		if err := p.budget.check(); err != nil {
			return err
		}
		line := explicitLine.FindStringSubmatch(e.Text)
		if line == nil || p.locked.pin(line[1], line[2], line[3], e.At) != nil {
			return refuse(e.At, "write the file with: conda list --explicit", "is not the URL of a conda package with an optional MD5 or SHA-256")
		}
	}
	err = p.locked.pipComments(text, p.lineCount)
	p.inferLanguage()
	return err
}
