package depfile

import (
	"path"
	"regexp"
	"strings"
)

// include is a requirements file and the role of its lines.
type include struct {
	name        string
	constraints bool
}

var (
	comment    = regexp.MustCompile(`(^|\s)#.*`)
	optionHead = regexp.MustCompile(`^(--[a-z-]*|-[a-zA-Z]?)[= ]*`)
	argument   = regexp.MustCompile(`^(?:"([^"]*)"|'([^']*)'|(\S*)) *`)
	hashOption = regexp.MustCompile(` +--hash[= ] *`)
	localPath  = regexp.MustCompile(`^(\.|/|file:|[\w.-]+[/\\]|[\w.+!-]+\.(whl|tar\.gz|zip)($|[ \[;]))`)
	namedPath  = regexp.MustCompile(`^[\w.-]+ *(\[[^\]]*\])? *@ *((?:\.|/|file:).*)`)
)

// lines returns the logical lines of a file, without comments and continuations.
func (p *parser) lines(name, text string) ([]Entry, error) {
	var out []Entry
	var joined strings.Builder
	number, first := 0, 1
	for line := range strings.SplitSeq(text+"\n", "\n") {
		number++
		if strings.Contains(line, "#") {
			line = comment.ReplaceAllString(line, "")
		}
		line, continued := strings.CutSuffix(strings.TrimRight(line, " \t"), `\`)
		if joined.Len()+len(line) > maxLine {
			return nil, refuse(position(name, first), "put each package on its own line", "is over the limit of %d MiB per line", maxLine>>20)
		}
		joined.WriteString(line)
		if continued {
			continue
		}
		if whole := strings.Join(strings.Fields(joined.String()), " "); whole != "" {
			if p.lineCount++; p.lineCount > maxLines {
				return nil, refuse(position(name, first), "install it in several parts", "is over the limit of %d packages and options", maxLines)
			}
			out = append(out, Entry{whole, position(name, first)})
		}
		joined.Reset()
		first = number + 1
	}
	return out, nil
}

// WorkspaceNote marks an exported requirement that must not be fetched from an index,
// where its name may belong to someone else.
const WorkspaceNote = "# The next package was installed from the workspace, not from an index."

var markedPin = regexp.MustCompile(regexp.QuoteMeta(WorkspaceNote) + `\s+[\w.-]+\s*==`)

func (p *parser) requirements(in include, text string) error {
	if at := markedPin.FindStringIndex(text); at != nil && !in.constraints {
		return refuse(position(in.name, 2+strings.Count(text[:at[0]], "\n")), "replace it with the package's path", "the package came from a workspace")
	}
	lines, err := p.lines(in.name, text)
	if err != nil {
		return err
	}
	for _, line := range lines {
		if err := p.requirement(in, line); err != nil {
			return err
		}
	}
	return nil
}

// requirement reads one logical line.
func (p *parser) requirement(in include, e Entry) error {
	if strings.Contains(e.Text, "${") {
		return refuse(e.At, "write the value out", "environment variables are not expanded")
	}
	if strings.HasPrefix(e.Text, "-") {
		return p.options(in, e)
	}
	e.Text = hashOption.ReplaceAllString(e.Text, " --hash=")
	switch named := namedPath.FindStringSubmatch(e.Text); {
	case in.constraints:
		p.Constraints = append(p.Constraints, e)
	case named != nil:
		return p.local(Entry{named[2] + named[1], e.At}, false)
	case localPath.MatchString(e.Text):
		return p.local(e, false)
	default:
		p.Pip = append(p.Pip, e)
	}
	return nil
}

// local adds a project directory or an archive.
func (p *parser) local(e Entry, editable bool) error {
	text := strings.ReplaceAll(strings.TrimPrefix(strings.TrimPrefix(e.Text, "file://"), "file:"), `\`, "/")
	switch {
	case strings.Contains(text, ";") || strings.Contains(text, " --"):
		return refuse(e.At, "give only the path and its extras", "a local package cannot have a marker or a hash")
	case path.IsAbs(text) && !inWorkspace.MatchString(text):
		return refuse(e.At, "give a version instead; in a conda environment, write the file with: pip list --format=freeze", "%.120q is outside the workspace", text)
	}
	if editable {
		text = "-e " + text
	}
	p.Local = append(p.Local, Entry{text, e.At})
	return nil
}

var inWorkspace = regexp.MustCompile(`^/workspace($|[/\[])`)

// options reads a line of one or more options.
func (p *parser) options(in include, e Entry) error {
	for rest := e.Text; rest != ""; {
		head := optionHead.FindStringSubmatch(rest)
		if head == nil {
			return refuse(e.At, "put each package on its own line, and quote paths that have spaces", "has text after its options")
		}
		if rest = rest[len(head[0]):]; head[1] == "--require-hashes" {
			p.requireHashes = true
			continue
		}
		arg := argument.FindStringSubmatch(rest)
		rest = rest[len(arg[0]):]
		value := arg[1] + arg[2] + arg[3]
		if err := p.option(in, head[1], Entry{value, e.At}); err != nil {
			return err
		}
		if value == "" {
			return refuse(e.At, "add the value", "%s has no value", head[1])
		}
	}
	return nil
}

func (p *parser) option(in include, name string, value Entry) error {
	switch name {
	case "-r", "--requirement":
		return p.include(in, value, false)
	case "-c", "--constraint":
		return p.include(in, value, true)
	case "-e", "--editable":
		return p.editable(in, value)
	case "-i", "--index-url":
		p.Index = value
	case "--extra-index-url":
		p.ExtraIndexes = append(p.ExtraIndexes, value)
	case "--trusted-host":
		p.warn(value.At, "--trusted-host is ignored: certificates are always verified")
	case "--only-binary":
		if value.Text != ":all:" {
			return refuse(value.At, "use --only-binary :all:", "--only-binary is not supported for single packages")
		}
		p.OnlyBinary = true
	case "--pre":
		return refuse(value.At, "name the pre-release in the requirement, such as numpy>=2.0rc1", "the option --pre is not supported")
	default:
		return refuse(value.At, "remove it", "the option %.40s is not supported", name)
	}
	return nil
}

func (p *parser) editable(in include, e Entry) error {
	switch {
	case in.constraints:
		return refuse(e.At, "move it to the requirements", "a constraint cannot be editable")
	case strings.Contains(e.Text, "://") && !strings.HasPrefix(e.Text, "file:"):
		p.warn(e.At, "-e is ignored: only workspace directories can be editable")
		p.Pip = append(p.Pip, e)
		return nil
	}
	return p.local(e, true)
}

// include reads another requirements file, once for each role.
func (p *parser) include(from include, e Entry, constraints bool) error {
	if strings.Contains(e.Text, "://") {
		return refuse(e.At, "download the file and give its path", "a URL cannot be included")
	}
	in := include{path.Clean(strings.ReplaceAll(e.Text, `\`, "/")), constraints}
	if !path.IsAbs(in.name) {
		in.name = path.Join(path.Dir(from.name), in.name)
	}
	if e.Text == "" || p.included[in] {
		return nil
	}
	p.included[in] = true
	text, err := p.loadIncluded(e.At, in.name)
	if err != nil {
		return err
	}
	return p.requirements(in, text)
}

func (p *parser) checkHashes() error {
	for _, e := range p.Pip {
		if p.requireHashes && !strings.Contains(e.Text, " --hash=") {
			return refuse(e.At, "add --hash, or remove --require-hashes", "the requirement has no hash")
		}
	}
	return nil
}
