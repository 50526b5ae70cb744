package manifest

import (
	"cmp"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"skerry.internal/internal/base/lazyre"
)

const (
	maxManifest  = 1 << 20 // bytes of a manifest, and of each of its files
	maxChips     = 1024
	maxNodes     = 256 // as in the API
	maxArgs      = 256
	maxTime      = 90 * 24 * time.Hour
	maxGrace     = 10 * time.Minute
	defaultGrace = 10 * time.Second
)

var (
	idPattern      = lazyre.New(`^[a-z0-9][a-z0-9._-]{0,127}$`)
	namePattern    = lazyre.New(`^[A-Za-z0-9_][A-Za-z0-9._-]{0,127}$`)
	chipPattern    = lazyre.New(`^[a-z0-9][A-Za-z0-9._/-]{0,127}$`)
	languages      = regexp.MustCompile(`^(python|r)$`)
	packagePattern = lazyre.New(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,126}[A-Za-z0-9])?$`)
	hostPattern    = regexp.MustCompile(`^(\*\.)?([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?$`)
	variable       = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
	kindPattern    = regexp.MustCompile(`^(file|dir)$`)
	policyPattern  = lazyre.New(`^[a-z0-9][a-z0-9._-]{0,62}$`)
	sumPattern     = lazyre.New(`^[0-9a-f]{64}$`)
	pointerPattern = regexp.MustCompile(`^(/([^~/]|~0|~1)*)+$`)
)

// parser reads one manifest.
type parser struct {
	reader
	w Workload
	// beside are the files next to the manifest.
	beside fs.FS
	// templates, and an input from the config, wait until all is known.
	argv []*yaml.Node
	env  map[string]*yaml.Node
	from *yaml.Node
}

// parse reads a manifest. The workload is whole only if there are no problems; its
// id is set where it could be read.
func parse(file string, data []byte, beside fs.FS, opt Options) (*Workload, []Problem) {
	p := &parser{reader: reader{file: file}, beside: beside, env: map[string]*yaml.Node{}}
	p.w = Workload{Grace: defaultGrace, Env: map[string]string{}, Files: map[string][]byte{}, env: map[string]template{}}
	if n := p.document(data); n != nil {
		p.manifest(n)
		p.templates()
	}
	p.w.place(opt.Assets)
	return &p.w, p.problems
}

func (p *parser) manifest(n *yaml.Node) {
	w := &p.w
	p.object(n, fields{
		"id": p.text(&w.ID, idPattern()), "label": p.text(&w.Label, nil), "description": p.text(&w.Description, nil),
		"argv":        p.arguments,
		"chips":       p.chips,
		"nodes":       p.nodes,
		"environment": p.environment,
		"time_limit":  p.duration(&w.TimeLimit, time.Second, maxTime),
		"grace":       p.duration(&w.Grace, 0, maxGrace),
		"network":     p.network,
		"isolation":   p.isolation,
		"env":         p.variables,
		"inputs":      func(n *yaml.Node) { p.list(n, p.input) },
		"assets":      func(n *yaml.Node) { p.list(n, p.asset) },
		"files":       func(n *yaml.Node) { p.list(n, p.program) },
		"config":      p.config,
		"outputs":     func(n *yaml.Node) { p.list(n, p.output) },
		"output_list": p.workspacePath(&w.OutputList),
	}, "id", "label", "description", "argv", "chips", "time_limit")
	if w.Nodes.Network != "" && len(w.Network.Allow) > 0 {
		p.fail(n, "the rules in network cannot be enforced with nodes.network, which gives the host's network; remove one of the two")
	}
}

// arguments are read as templates when all that they may name is known.
func (p *parser) arguments(n *yaml.Node) {
	p.list(n, func(item *yaml.Node) { p.argv = append(p.argv, item) })
	if n.Kind == yaml.SequenceNode && (len(p.argv) == 0 || len(p.argv) > maxArgs) {
		p.fail(n, "want 1 to %d arguments", maxArgs)
		p.argv = nil
	}
}

func (p *parser) chips(n *yaml.Node) {
	c, count := &p.w.Chips, 0
	p.object(n, fields{
		"count": p.number(&count, 1, maxChips), "min": p.number(&c.Min, 1, maxChips), "max": p.number(&c.Max, 1, maxChips),
		"default": p.number(&c.Default, 1, maxChips), "kind": p.text(&c.Kind, chipPattern()), "min_memory": p.size(&c.MinMemory),
	})
	switch {
	case count > 0 && (c.Min > 0 || c.Max > 0 || c.Default > 0):
		p.fail(n, "give count, or min, max and default")
	case count > 0:
		c.Min, c.Max, c.Default = count, count, count
	default:
		c.Min = max(c.Min, 1)
		c.Default = cmp.Or(c.Default, c.Min)
		c.Max = cmp.Or(c.Max, c.Default)
		if c.Default < c.Min || c.Default > c.Max {
			p.fail(n, "default %d is not from min %d to max %d", c.Default, c.Min, c.Max)
		}
	}
}

func (p *parser) nodes(n *yaml.Node) {
	g, count, before := &p.w.Nodes, 0, len(p.problems)
	p.object(n, fields{
		"count": p.number(&count, 1, maxNodes), "min": p.number(&g.Min, 1, maxNodes), "max": p.number(&g.Max, 1, maxNodes),
		"network": p.text(&g.Network, policyPattern()), "rank_table": p.text(&g.RankTable, nil),
	})
	both := count > 0 && (g.Min > 0 || g.Max > 0)
	g.Min = cmp.Or(count, g.Min, 1)
	g.Max = cmp.Or(g.Max, g.Min)
	switch {
	case len(p.problems) > before:
	case both:
		p.fail(n, "give count, or min and max")
	case g.Min > g.Max:
		p.fail(n, "min %d is above max %d", g.Min, g.Max)
	case g.Network == "none" || g.Network == "" && g.Max > 1:
		p.fail(n, "network must name a policy of the runner that has host: true; only one node works without it")
	case !slices.Contains([]string{"", "1.0", "1.2"}, g.RankTable):
		p.fail(n, "rank_table is %q; want 1.0 or 1.2", clip(g.RankTable))
	}
}

func (p *parser) environment(n *yaml.Node) {
	e := &p.w.Environment
	p.object(n, fields{"required": p.flag(&e.Required), "language": p.text(&e.Language, languages), "packages": p.texts(&e.Packages, packagePattern())})
	if len(e.Packages) > 0 && (e.Language == "" || !e.Required) {
		p.fail(n, "packages need language, and required: true")
	}
}

func (p *parser) network(n *yaml.Node) {
	if n.Kind == yaml.ScalarNode && n.Value == "none" {
		return
	}
	if n.Kind != yaml.SequenceNode || len(n.Content) == 0 {
		p.fail(n, "want none, or a list of rules such as weights.example.org:443")
		return
	}
	p.texts(&p.w.Network.Allow, hostPattern)(n)
}

// isolation is there to say what is not done: nothing that an agent steers, by a
// config or by its files, runs outside of a sandbox.
func (p *parser) isolation(n *yaml.Node) {
	if n.Kind != yaml.ScalarNode || n.Value != "sandbox" {
		p.fail(n, "jobs run only in sandboxes; leave it out, and name what they need of the host as assets")
	}
}

func (p *parser) variables(n *yaml.Node) {
	if n.Kind != yaml.MappingNode {
		p.fail(n, "want names and values")
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		var name string
		p.text(&name, variable)(n.Content[i])
		if _, twice := p.env[name]; twice {
			p.fail(n.Content[i], "%s stands twice", clip(name))
		}
		p.env[name] = n.Content[i+1]
	}
}

func (p *parser) input(n *yaml.Node) {
	in, kind, before := Input{}, string(KindFile), len(p.problems)
	p.object(n, fields{"name": p.text(&in.Name, namePattern()), "from": p.text(&in.From, pointerPattern), "path": p.workspacePath(&in.Path),
		"kind": p.text(&kind, kindPattern), "optional": p.flag(&in.Optional)}, "name")
	in.Kind = Kind(kind)
	if (in.From == "") == (in.Path == "") && len(p.problems) == before {
		p.fail(n, "an input is either from a field of the config, or at a path")
	}
	if in.From != "" {
		p.from = n
	}
	if slices.ContainsFunc(p.w.Inputs, func(other Input) bool { return other.Name == in.Name }) {
		p.fail(n, "input %s stands twice", in.Name)
	}
	p.w.Inputs = append(p.w.Inputs, in)
}

func (p *parser) asset(n *yaml.Node) {
	var a Asset
	p.object(n, fields{"name": p.text(&a.Name, namePattern()), "description": p.text(&a.Description, nil), "sha256": p.text(&a.SHA256, sumPattern()),
		"optional": p.flag(&a.Optional)}, "name")
	if p.w.asset(a.Name) != nil {
		p.fail(n, "asset %s stands twice", a.Name)
	}
	a.Sandbox = path.Join(AssetDir, a.Name)
	p.w.Assets = append(p.w.Assets, a)
}

// program reads a file that stands beside the manifest.
func (p *parser) program(n *yaml.Node) {
	var name string
	if p.text(&name, namePattern())(n); name == "" {
		return
	}
	data, err := readFile(p.beside, name)
	if err != nil {
		p.fail(n, "%v", err)
		return
	}
	p.w.Files[name] = data
}

func (p *parser) config(n *yaml.Node) {
	p.object(n, fields{"required": p.flag(&p.w.ConfigRequired), "schema": func(n *yaml.Node) {
		if p.w.schema = p.schema(n); p.w.schema != nil {
			p.w.Schema = p.w.schema.text
		}
	}}, "schema")
}

func (p *parser) output(n *yaml.Node) {
	var pattern string
	if p.workspacePath(&pattern)(n); pattern == "" {
		return
	}
	for part := range strings.SplitSeq(pattern, "/") {
		if _, err := path.Match(part, ""); err != nil {
			p.fail(n, "%q is not a pattern of *, ?, [a-z] and **", clip(pattern))
			return
		}
	}
	p.w.Outputs = append(p.w.Outputs, pattern)
}

// workspacePath reads a path that is beneath a workspace.
func (p *parser) workspacePath(to *string) func(*yaml.Node) {
	return func(n *yaml.Node) {
		var s string
		if p.text(&s, nil)(n); s == "" {
			return
		}
		if !filepath.IsLocal(s) || path.Clean(s) != s || s == "." || s[0] == '-' {
			p.fail(n, "%q is not a clean path relative to the workspace", clip(s))
			return
		}
		*to = s
	}
}

// templates reads those of argv and env.
func (p *parser) templates() {
	if p.from != nil && p.w.Schema == nil {
		p.fail(p.from, "the input is from a field of the config, but the manifest has no config with a schema")
	}
	for _, n := range p.argv {
		t := p.template(n, true)
		p.w.argv, p.w.Argv = append(p.w.argv, t), append(p.w.Argv, n.Value)
	}
	for name, n := range p.env {
		p.w.env[name], p.w.Env[name] = p.template(n, false), n.Value
	}
}

// template reads one. An argument names only what every job has.
func (p *parser) template(n *yaml.Node, always bool) template {
	text, ok := p.scalar(n)
	if !ok {
		return nil
	}
	t, err := parseTemplate(text)
	if err != nil {
		p.fail(n, "%v", err)
		return nil
	}
	for _, part := range t {
		if why := p.unusable(part, always); why != "" {
			p.fail(n, "%s", why)
		}
	}
	return t
}

func (p *parser) unusable(t part, always bool) string {
	const remedy = " is optional: name it in env, where the variable is then not set"
	switch t.kind {
	case "config":
		switch {
		case p.w.Schema == nil:
			return "${config}, but the manifest has no config with a schema"
		case always && !p.w.ConfigRequired:
			return "${config}" + remedy
		}
	case "file":
		if p.w.Files[t.name] == nil {
			return "${file:" + t.name + "}, which files does not list or which could not be read"
		}
	case "asset":
		if a := p.w.asset(t.name); a == nil {
			return "${asset:" + t.name + "}, which assets does not list"
		} else if always && a.Optional {
			return "${asset:" + t.name + "}" + remedy
		}
	case "input":
		i := slices.IndexFunc(p.w.Inputs, func(in Input) bool { return in.Name == t.name })
		if i < 0 {
			return "${input:" + t.name + "}, which inputs does not list"
		}
		if always && p.w.Inputs[i].Optional {
			return "${input:" + t.name + "}" + remedy
		}
	}
	return ""
}
