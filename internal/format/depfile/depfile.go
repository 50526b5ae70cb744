// Package depfile reads the dependency files of pip, uv, Poetry, conda, pixi and renv. It checks their
// structure; package syntax and source policy are left to the package managers.
package depfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/format/textfile"
)

// Limits of a file together with the files that it includes.
const (
	MaxBytes = 8 << 20
	maxFiles = 64
	// maxLines counts packages and options, without comments and continuations.
	maxLines = 20_000
	maxLine  = 1 << 20
	// maxName and maxIndexURL bound texts that are copied for each use.
	maxName     = 256
	maxIndexURL = 2048
)

// An 8 MiB pylock.toml has about 200,000 items. A package in YAML has up to five.
var (
	tomlLimits = decodelimit.Limits{Depth: 100, Items: 300_000}
	yamlLimits = decodelimit.Limits{Items: 100_000}
)

// Entry is one value of a file.
type Entry struct {
	Text string
	// At is its position, as "file:line".
	At string
}

// Pinned is a package of a conda lock or of renv.lock.
type Pinned struct {
	Name, Version, Build, URL, SHA256, MD5 string
	At                                     string
}

// File is what a dependency file asks for.
type File struct {
	Path string
	// Name is the environment or project name, if the file has one.
	Name string
	// Manager is pip, conda or cran. Both are empty for a Skerry lock.
	Manager, Language string

	Conda, Channels []Entry
	// Pip has requirements. Local has paths, each with an optional "-e ", extras, marker and options.
	Pip, Local, Constraints []Entry
	// FromFileDir reports that the format defines Local as relative to the file.
	FromFileDir    bool
	Index          Entry
	ExtraIndexes   []Entry
	OnlyBinary     bool
	RequiresPython Entry

	// Later fields are omitted when empty, so stored idempotency hashes stay valid.

	// Options are pip's options for the whole change, each as Option.String returns it.
	Options   []string `json:",omitempty"`
	FindLinks []Link   `json:",omitempty"`
	// Variables are those of environment.yml.
	Variables map[string]string `json:",omitempty"`
	// Standalone is the text of a pyproject.toml whose backend needs no other file
	// to list the dependencies.
	Standalone string `json:",omitempty"`
	// R is the version of renv.lock. Bioconductor has its releases, the project's first.
	R                 string   `json:",omitempty"`
	Bioconductor      []string `json:",omitempty"`
	NeedsBioconductor bool     `json:",omitempty"`

	// LockIndexes are the indexes that a lock names, and URLs those of its files by SHA-256.
	// Neither is used to choose a package, so they are not part of the idempotency hash.
	LockIndexes []LockIndex       `json:"-"`
	URLs        map[string]string `json:"-"`
	// Activation has pixi's variables, in order. Those without a reference are in Variables too.
	Activation []Assignment `json:"-"`
	// OtherSystem is the remedy for a failed install, if the file was exported on macOS or Windows.
	OtherSystem string `json:"-"`
	// LockedLocal reports that LocalRemedy applies to Local.
	LockedLocal bool `json:"-"`

	Pinned []Pinned
	// Lock is the text of a Skerry lock.
	Lock []byte
	// Warnings describe what is not applied as written.
	Warnings []string
}

// Error is a problem at a position in a file.
type Error struct {
	At, Message, Remedy string
}

// Error implements error.
func (e *Error) Error() string { return e.At + ": " + e.Message }

func refuse(at, remedy, format string, args ...any) error {
	return &Error{At: at, Message: fmt.Sprintf(format, args...), Remedy: remedy}
}

// position shortens the name, because every entry has a copy.
func position(name string, line int) string { return fmt.Sprintf("%.256s:%d", name, line) }

// overLimit refuses the main file before a decoder reads it.
func (p *parser) overLimit(text string, over *decodelimit.Error) error {
	return refuse(p.atOffset(text, over.Offset), over.Remedy, "%v", over)
}

// ReadFunc returns the content of a slash-separated path. It may stop after MaxBytes+1.
type ReadFunc func(name string) ([]byte, error)

// Request has what Parse needs besides the file.
type Request struct {
	Choice Choice
	// Exists reports whether there is a file at a path. It may be nil. A lock's manifest
	// is read if it exists, and a manifest's lock is named.
	Exists func(name string) bool
	// Dir is the directory of the file as commands see it. It is /workspace if empty.
	Dir string
}

type parser struct {
	File
	choice        *chooser
	beside        *neighbors
	locked        *lockWriter
	budget        budget
	read          ReadFunc
	files, bytes  int
	lineCount     int
	included      map[include]bool
	requireHashes bool
}

// Parse reads a file and those that it includes. The content decides the format. An
// error is an *Error, or that of read for the file itself.
func Parse(name string, read ReadFunc) (*File, error) {
	return Request{}.Parse(context.Background(), name, read)
}

// Parse is like the function Parse. It selects the packages for the platform that it runs on,
// and returns ctx's error if that ends first.
func (r Request) Parse(ctx context.Context, name string, read ReadFunc) (*File, error) {
	p := r.newParser(ctx, path.Clean(name), read)
	text, err := p.load(p.Path)
	if err != nil {
		return nil, err
	}
	err = p.parse(text)
	// The budget comes first, because a decoder that it stops reports an error of its own.
	if err := cmp.Or(p.budget.check(), err, p.checkHashes(), p.choice.check()); err != nil {
		return nil, err
	}
	p.OnlyBinary = slices.Contains(p.Options, "--only-binary=:all:")
	p.Options = slices.DeleteFunc(p.Options, func(o string) bool { return o == "--only-binary=:all:" })
	return &p.File, nil
}

func (r Request) newParser(ctx context.Context, name string, read ReadFunc) *parser {
	p := &parser{File: File{Path: name, Manager: "pip", Language: "python", URLs: map[string]string{}},
		budget: budget{path: name, cancelled: ctx.Err}, read: read, included: map[include]bool{{name: name}: true}}
	p.choice = &chooser{file: &p.File, options: r.Choice, applied: map[string]bool{}}
	p.beside = &neighbors{file: &p.File, dir: cmp.Or(r.Dir, "/workspace"), exists: r.Exists, load: p.loadIncluded}
	p.locked = &lockWriter{file: &p.File, choice: p.choice, budget: &p.budget}
	return p
}

func (p *parser) empty() bool {
	return len(p.Conda)+len(p.Pip)+len(p.Local)+len(p.Pinned)+len(p.Lock) == 0
}

// warnIfEmpty passes on the result of a reader.
func (p *parser) warnIfEmpty(err error) error {
	if err == nil && p.empty() {
		p.warn(p.Path, "the file lists no packages to install")
	}
	return err
}

var (
	explicitMark = lazyre.New(`^\s*@EXPLICIT\s*$`)
	yamlMark     = lazyre.New(`^\s*["']?(dependencies|channels)["']? *:`)
	tomlMark     = lazyre.New(`^\s*(\[\[? *[a-z][\w.-]* *\]|lock-version *=)`)
)

const formats = "give environment.yml, requirements.txt, pyproject.toml, pixi.toml, uv.lock, poetry.lock, pylock.toml, pixi.lock, conda-lock.yml, a conda package list, renv.lock or a Skerry lock"

func (p *parser) parse(text string) error {
	switch ext := strings.ToLower(path.Ext(p.Path)); {
	case strings.TrimSpace(text) == "" && strings.Contains(path.Base(p.Path), "requirements"): // as pip freeze writes for no packages
		p.warn(p.Path, "the file is empty")
		return nil
	case strings.TrimSpace(text) == "":
		return refuse(p.Path, "check the command that wrote it", "is empty")
	case path.Base(p.Path) == "setup.py" || path.Base(p.Path) == "setup.cfg":
		return p.fromBackend()
	case strings.HasSuffix(p.Path, "condarc") || strings.HasSuffix(p.Path, "mambarc"):
		return refuse(p.Path, formats, "is conda's configuration, which lists no packages")
	case hasLine(text, "@", explicitMark()):
		return p.warnIfEmpty(p.explicit(text))
	case isYAMLLock(text):
		return p.warnIfEmpty(p.yamlLock(text))
	case ext == ".yml" || ext == ".yaml":
		return p.environment(text)
	case strings.HasPrefix(strings.TrimSpace(text), "{"):
		return p.json(text)
	case ext == ".toml" || hasLine(text, "[=", tomlMark()):
		return p.warnIfEmpty(p.toml(text))
	case hasLine(text, ":", yamlMark()):
		return p.environment(text)
	case hasLine(text, "=", condaListLine()):
		return p.condaList(text)
	}
	return p.requirements(include{name: p.Path}, text)
}

func isYAMLLock(text string) bool {
	return hasLine(text, ":", lockVersionMark()) && hasLine(text, ":", lockContentMark())
}

// Expands reports whether a file can have pip's lines, which are the only ones for Expand.
func Expands(name, text string) bool {
	switch ext := strings.ToLower(path.Ext(name)); {
	case ext == ".toml", strings.HasPrefix(strings.TrimSpace(text), "{"), isYAMLLock(text):
		return false
	default:
		return ext == ".yml" || ext == ".yaml" || !hasLine(text, "[=", tomlMark())
	}
}

// hasLine reports whether a line matches. Only lines with one of chars can, which
// saves seconds on a large file.
func hasLine(text, chars string, pattern *regexp.Regexp) bool {
	for line := range strings.SplitSeq(text, "\n") {
		if strings.ContainsAny(line, chars) && pattern.MatchString(line) {
			return true
		}
	}
	return false
}

func (p *parser) load(name string) (string, error) {
	if err := p.budget.check(); err != nil {
		return "", err
	}
	data, err := p.read(name)
	if err != nil {
		return "", err
	}
	p.files++
	if p.bytes += len(data); p.bytes > MaxBytes || p.files > maxFiles {
		return "", refuse(name, "install it in several parts", "is over the limit of %d MiB in %d files", MaxBytes>>20, maxFiles)
	}
	return Text(name, data)
}

// Text returns the content of a file as UTF-8 with Unix line ends.
func Text(name string, data []byte) (string, error) {
	if len(data) > MaxBytes {
		return "", refuse(name, "install it in several parts", "is over the limit of %d MiB", MaxBytes>>20)
	}
	data, err := textfile.Decode(data)
	if err != nil || slices.Contains(data, 0) {
		return "", refuse(name, "save it as UTF-8", "is neither UTF-8 nor UTF-16 with a byte order mark")
	}
	// Legacy encodings are harmless in comments. The managers refuse U+FFFD elsewhere.
	text := strings.ToValidUTF8(string(data), "\ufffd")
	for _, pair := range [][2]string{{"\r\n", "\n"}, {"\r", "\n"}, {"\u00a0", " "}} {
		text = strings.ReplaceAll(text, pair[0], pair[1]) // unlike a Replacer, it copies only on a match
	}
	return text, nil
}

// loadIncluded is load for a file that the line at names.
func (p *parser) loadIncluded(at, name string) (string, error) {
	text, err := p.load(name)
	if own := new(Error); err != nil && !errors.As(err, &own) {
		return "", refuse(at, "check the path, which is relative to the including file", "cannot read %.200q: %v", name, err)
	}
	return text, err
}

const maxWarnings = 20

func (f *File) warn(at, format string, args ...any) {
	if len(f.Warnings) < maxWarnings {
		f.Warnings = append(f.Warnings, at+": "+fmt.Sprintf(format, args...))
	}
}

// atOffset returns the position of a byte of the main file.
func (p *parser) atOffset(text string, offset int) string {
	return position(p.Path, 1+strings.Count(text[:min(offset, len(text))], "\n"))
}

// find returns the first group of each match in the main file. It provides the
// positions that the JSON and TOML decoders do not report. After maxPositions
// matches, errors name only the file.
func (p *parser) find(text string, pattern *regexp.Regexp) []Entry {
	const maxPositions = 50_000
	if p.budget.check() != nil { // Parse reports it
		return nil
	}
	var out []Entry
	line, from := 1, 0
	for _, m := range pattern.FindAllStringSubmatchIndex(text, maxPositions) {
		line, from = line+strings.Count(text[from:m[2]], "\n"), m[2]
		out = append(out, Entry{text[m[2]:m[3]], position(p.Path, line)})
	}
	return out
}

// firstPositions maps each text of find, without quotes, to its first position.
func (p *parser) firstPositions(text string, pattern *regexp.Regexp) map[string]string {
	out := map[string]string{}
	for _, e := range p.find(text, pattern) {
		key := unquoted.Replace(e.Text)
		out[key] = cmp.Or(out[key], e.At)
	}
	return out
}

var unquoted = strings.NewReplacer(`"`, "", `'`, "", `\`, "")
