package depfile

import (
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

// include is a requirements file and the role of its lines.
type include struct {
	name        string
	constraints bool
}

var (
	comment   = lazyre.New(`(^|\s)#.*`)
	localPath = lazyre.New(`^(\.|/|file:|[\w.-]+[/\\]|[\w.+!-]+\.(whl|tar(\.(gz|bz2|xz))?|tgz|zip)($|[ \[;]))`)
	namedPath = lazyre.New(`^[\w.-]+ *(\[[^\]]*\])? *@ *((?:\.|/|file:)[^;]*?) *(;.*)?$`)
	// hereVariable is how PDM, uv and shells name the current directory.
	hereVariable = lazyre.New(`(?:file:/*)?\$\{(?:PROJECT_ROOT|PWD)\}`)
	variable     = lazyre.New(`\$\{[A-Z0-9_]+\}`)
)

// Expand replaces ${NAME} outside comments, as pip does, if lookup has a value for it.
func Expand(text string, lookup func(string) string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		end := len(line)
		if at := comment().FindStringIndex(line); at != nil {
			end = at[0]
		}
		out.WriteString(variable().ReplaceAllStringFunc(line[:end], func(use string) string {
			if value := lookup(use[2 : len(use)-1]); value != "" && !hereVariable.MatchString(use) {
				return value
			}
			return use
		}) + line[end:])
	}
	return out.String()
}

// lines returns the logical lines of a file, without comments and continuations.
func (p *parser) lines(name, text string) ([]Entry, error) {
	var out []Entry
	var joined strings.Builder
	number, first := 0, 1
	for line := range strings.SplitSeq(text+"\n", "\n") {
		if err := p.budget.check(); err != nil {
			return nil, err
		}
		number++
		if strings.Contains(line, "#") {
			line = withoutComment(line)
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
				return nil, tooManyLines(position(name, first))
			}
			out = append(out, Entry{whole, position(name, first)})
		}
		joined.Reset()
		first = number + 1
	}
	return out, nil
}

// OptionsNote starts a comment with options for the package on its line. Other tools ignore it.
const OptionsNote = "# skerry: "

// withoutComment removes a line's comment, but keeps the options of an OptionsNote.
func withoutComment(line string) string {
	at := comment().FindStringIndex(line)
	if at == nil {
		return line
	}
	text := line[:at[0]]
	if strings.TrimSpace(text) == "" {
		return text
	}
	return text + notedOptions(line[at[0]:])
}

// notedOptions returns the options in a comment, after a space; "" if it has none.
func notedOptions(text string) string {
	if options, ok := strings.CutPrefix(strings.TrimSpace(text), OptionsNote+"--"); ok {
		return " --" + options
	}
	return ""
}

func tooManyLines(at string) error {
	return refuse(at, "install it in several parts", "is over the limit of %d packages and options", maxLines)
}

// WorkspaceNote marks an exported requirement that must not be fetched from an index,
// where its name may belong to someone else.
const WorkspaceNote = "# The next package was installed from the workspace, not from an index."

var markedPin = lazyre.New(regexp.QuoteMeta(WorkspaceNote) + `\s+[\w.-]+\s*==`)

func (p *parser) requirements(in include, text string) error {
	if at := markedPin().FindStringIndex(text); at != nil && !in.constraints {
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
	if err := p.budget.spend(len(e.Text)); err != nil {
		return err
	}
	if strings.Contains(e.Text, "${") {
		if e.Text = hereVariable.ReplaceAllString(e.Text, "file:."); strings.Contains(e.Text, "${") {
			return refuse(e.At, "write the value out", "environment variables are not expanded on the runner")
		}
	}
	text, options, err := CutOptions(e.Text)
	if err != nil {
		return refuse(e.At, OptionRemedy, "%v", err)
	}
	if slices.Contains(options, Option{Name: "--only-deps"}) {
		return refuse(e.At, "give the project's pyproject.toml as the file", "the option --only-deps is not supported in a file")
	}
	editable := slices.IndexFunc(options, func(o Option) bool { return o.Name == "--editable" })
	if text == "" && editable >= 0 {
		text = options[editable].Value
		return p.add(in, Entry{text, e.At}, true, slices.Delete(options, editable, editable+1))
	}
	if text != "" {
		return p.add(in, Entry{text, e.At}, false, options)
	}
	for _, o := range options {
		if o.Name == "--config-settings" {
			p.warn(e.At, "%s is ignored: it is not on the line of a package", o.Name)
		} else if err := p.option(in, o, e.At); err != nil {
			return err
		}
	}
	return nil
}

// add adds a requirement, with those options of its line that are about it.
func (p *parser) add(in include, e Entry, editable bool, options []Option) error {
	var suffix strings.Builder
	for _, o := range options {
		if o.OfPackage() || o.Name == "--hash" {
			suffix.WriteString(" " + o.String())
		} else {
			p.warn(e.At, "%s is ignored, as in pip: it needs a line of its own", o.Name)
		}
	}
	switch named := namedPath.FindStringSubmatch(e.Text); {
	case in.constraints && editable:
		return refuse(e.At, "move it to the requirements", "a constraint cannot be editable")
	case in.constraints:
		p.Constraints = append(p.Constraints, Entry{e.Text + suffix.String(), e.At})
	case named != nil:
		return p.local(Entry{localName(named[2]) + named[1] + named[3], e.At}, editable, suffix.String())
	case localPath.MatchString(e.Text) || editable && isLocal(e.Text):
		return p.local(e, editable, suffix.String())
	default:
		if editable {
			p.warn(e.At, "-e is ignored: only workspace directories can be editable")
		}
		p.Pip = append(p.Pip, Entry{e.Text + suffix.String(), e.At})
	}
	return nil
}

func isLocal(text string) bool {
	return !strings.Contains(text, "://") || strings.HasPrefix(text, "file:")
}

var (
	fileScheme  = lazyre.New(`^file:(?://(?:localhost)?)?`)
	inWorkspace = lazyre.New(`^/workspace($|[/\[])`)
)

// localName returns the path that a file URL or a Windows path names, with any extras.
func localName(text string) string {
	text, fragment, _ := strings.Cut(text, "#")
	if scheme := fileScheme().FindString(text); scheme != "" {
		text = text[len(scheme):]
		if plain, err := url.PathUnescape(text); err == nil {
			text = plain
		}
	}
	parameters, _ := url.ParseQuery(fragment) // it returns those that are valid
	_, extras, _ := strings.Cut(parameters.Get("egg"), "[")
	return strings.ReplaceAll(text, `\`, "/") + prefixed("/", parameters.Get("subdirectory")) + prefixed("[", extras)
}

// local adds a project directory or an archive.
func (f *File) local(e Entry, editable bool, options string) error {
	text, marker, _ := strings.Cut(e.Text, ";")
	text = localName(strings.TrimSpace(text))
	if path.IsAbs(text) && !inWorkspace.MatchString(text) {
		return refuse(e.At, "give a version instead; in a conda environment, write the file with: pip list --format=freeze", "%.120q is outside the workspace", text)
	}
	if editable {
		text = "-e " + text
	}
	f.Local = append(f.Local, Entry{text + bothMarkers(marker, "") + options, e.At})
	return nil
}

// include reads another requirements file, once for each role.
func (p *parser) include(from include, e Entry, constraints bool) error {
	if !isLocal(e.Text) {
		return refuse(e.At, "download the file and give its path", "a URL cannot be included")
	}
	in := include{path.Clean(localName(e.Text)), constraints}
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
		if p.requireHashes && !strings.Contains(e.Text, " --hash=") && !strings.Contains(e.Text, "sha256=") {
			return refuse(e.At, "add --hash, or remove --require-hashes", "the requirement has no hash")
		}
	}
	return nil
}
