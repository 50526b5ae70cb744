package skillpack

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/format/textfile"
)

// ManifestName is the file with a skill's front matter and instructions.
const ManifestName = "SKILL.md"

const (
	maxManifest    = 512 << 10
	maxFrontMatter = 64 << 10
)

var (
	namePattern = regexp.MustCompile(`^[a-z0-9]+(-[a-z0-9]+)*$`)
	frontMatter = regexp.MustCompile(`(?s)^\s*---[ \t]*(\n.*?)\n---[ \t]*(\n|$)`)
)

// Manifest is the content of SKILL.md.
type Manifest struct {
	Name          string         `yaml:"name"`
	Description   string         `yaml:"description"`
	License       string         `yaml:"license,omitempty"`
	Compatibility string         `yaml:"compatibility,omitempty"`
	AllowedTools  any            `yaml:"allowed-tools,omitempty"`
	Metadata      map[string]any `yaml:"metadata,omitempty"`
	Instructions  string         `yaml:"-"`
}

// CheckName validates a skill's name.
func CheckName(name string) error {
	if len(name) > 64 || !namePattern.MatchString(name) {
		return fmt.Errorf("the skill name %.80q must have 1 to 64 lower-case letters, digits and single hyphens", name)
	}
	return nil
}

// File returns the manifest as a file of its package.
func (m Manifest) File() (File, error) {
	front, err := yaml.Marshal(m)
	return File{Path: m.Name + "/" + ManifestName, Data: fmt.Appendf(nil, "---\n%s---\n\n%s\n", front, strings.TrimSpace(m.Instructions))}, err
}

// ParseManifest reads and validates SKILL.md. It ignores unknown keys.
func ParseManifest(data []byte) (m Manifest, err error) {
	if len(data) > maxManifest {
		return m, errors.New("SKILL.md exceeds 512 KiB")
	}
	if data, err = textfile.Decode(data); err != nil || !utf8.Valid(data) {
		return m, errors.New("SKILL.md is not UTF-8 text")
	}
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(data))
	match := frontMatter.FindStringSubmatch(text)
	if match == nil || len(match[1]) > maxFrontMatter {
		return m, errors.New("SKILL.md must start with at most 64 KiB of YAML front matter between two --- lines")
	}
	if err := decodeFrontMatter(match[1], &m); err != nil {
		return m, fmt.Errorf("SKILL.md: %.500s", err.Error())
	}
	m.Description, m.Instructions = strings.TrimSpace(m.Description), strings.TrimSpace(text[len(match[0]):])
	switch n := utf8.RuneCountInString(m.Description); {
	case n == 0 || n > 1024 || !utf8.ValidString(m.Description):
		return m, errors.New("SKILL.md needs a description of 1 to 1024 characters")
	case utf8.RuneCountInString(m.Compatibility) > 500:
		return m, errors.New("compatibility in SKILL.md exceeds 500 characters")
	}
	return m, CheckName(m.Name)
}

var frontMatterLimits = decodelimit.Limits{Depth: 100, Items: 20_000}

func decodeFrontMatter(text string, m *Manifest) error {
	var doc yaml.Node
	over := frontMatterLimits.YAML(text)
	if over == nil {
		if err := yaml.Unmarshal([]byte(text), &doc); err != nil {
			return err
		}
		over = frontMatterLimits.YAMLNode(&doc)
	}
	if over != nil {
		return fmt.Errorf("the front matter %w, with aliases and repeated keys expanded", over)
	}
	return doc.Decode(m)
}

// Check validates that files are exactly one package, and returns its manifest.
func Check(files []File) (m Manifest, err error) {
	if len(files) > MaxFiles {
		return m, fmt.Errorf("the package has more than %d files", MaxFiles)
	}
	err = errors.New("the package has no SKILL.md")
	for _, f := range files {
		if _, rest, _ := strings.Cut(f.Path, "/"); rest == ManifestName {
			m, err = ParseManifest(f.Data)
			break
		}
	}
	for _, f := range files {
		if err == nil && !strings.HasPrefix(f.Path, m.Name+"/") {
			err = fmt.Errorf("%q is not in the directory %q, which SKILL.md names", f.Path, m.Name)
		}
	}
	return m, err
}
