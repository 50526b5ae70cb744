package envmgr

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"skerry.internal/internal/format/depfile"
)

// Formats of Export.
const (
	FormatLock         = "lock"
	FormatRequirements = "requirements"
	FormatExplicit     = "explicit"
	FormatRenv         = "renv"
	FormatEnvironment  = "environment"
	formatPylock       = "pylock"
)

// exportFormat is a file format of another tool.
type exportFormat struct {
	name, file string
	// layers are the managers whose packages it can list.
	layers []string
	write  func(Environment, Revision) ([]byte, error)
}

var exportFormats = []exportFormat{
	{FormatRequirements, "requirements.txt", []string{"pip"}, requirements},
	{formatPylock, "pylock.toml", []string{"pip"}, pylock},
	{FormatEnvironment, "environment.yml", []string{"conda", "pip"}, environmentYAML},
	{FormatExplicit, "conda-explicit.txt", []string{"conda"}, explicit},
	{FormatRenv, "renv.lock", []string{"cran"}, renv},
}

// Export returns a ready revision as a file, and the usual name of that file. It
// refuses a format that cannot list every package.
func Export(env Environment, rev Revision, format string) (content []byte, name string, err error) {
	if rev.State != Ready {
		return nil, "", Refuse(NotReady, "revisionId", "choose one that is ready, see skerry env history", "the revision is %s", rev.State)
	}
	if format == "" || format == FormatLock {
		content, err = LockOf(env, rev).Encode()
		return content, "skerry.lock.json", err
	}
	fitting, why := []string{FormatLock}, "is not a format"
	for _, f := range exportFormats {
		switch asked, missing := format == f.name || format == f.file, f.missing(env, rev); {
		case asked && missing == "":
			content, err = f.write(env, rev)
			return content, f.file, err
		case asked:
			why = "cannot list " + missing
		case missing == "":
			fitting = append(fitting, f.name)
		}
	}
	return nil, "", Refuse(Invalid, "format", "use "+strings.Join(fitting, " or "), "%.40q %s", format, why)
}

// missing describes what the format would leave out; "" if it is complete.
func (f exportFormat) missing(env Environment, rev Revision) string {
	if f.name == FormatRenv && env.Manager == "conda" && env.Language == R {
		rev.Packages = withoutCondaR(rev.Packages)
	} else if !slices.Contains(f.layers, specLayer(env.Manager)) {
		return "the packages of a " + env.Manager + " environment"
	}
	for _, p := range rev.Packages {
		switch {
		case !slices.Contains(f.layers, p.Manager):
			return fmt.Sprintf("%s packages such as %s", p.Manager, p.Name)
		case p.Source == "workspace" && p.Project == "" && f.name != FormatRequirements:
			return p.Name + ", which was installed from a file in the workspace"
		case f.name == formatPylock && !p.inPylock():
			return p.Name + ", whose URL or hash is unknown"
		case p.Manager == "conda" && p.URL == "":
			return p.Name + ", whose channel is unknown"
		}
	}
	return ""
}

// requirementOf returns a pip package as pip freeze prints it.
func requirementOf(p Package) string {
	if p.fromURL() {
		return p.Name + " @ " + p.URL
	}
	return p.Name + "==" + p.Version
}

// fromURL reports whether a pip package is fetched from its URL, not found in an index.
func (p Package) fromURL() bool { return p.Source == "url" || strings.HasPrefix(p.URL, "git+") }

// optionsComment keeps a package's options in a comment, because pip refuses most of them in a file.
func optionsComment(p Package) string {
	if p.Options == "" {
		return ""
	}
	return depfile.OptionsNote + p.Options
}

func requirements(_ Environment, rev Revision) ([]byte, error) {
	var b bytes.Buffer
	for _, p := range rev.Packages {
		if p.Source == "workspace" && p.Project == "" {
			b.WriteString(depfile.WorkspaceNote + "\n")
		}
		b.WriteString(strings.TrimSpace(cmp.Or(p.Project, requirementOf(p))+"  "+optionsComment(p)) + "\n")
	}
	return b.Bytes(), nil
}

func explicit(_ Environment, rev Revision) ([]byte, error) {
	var b bytes.Buffer
	b.WriteString("@EXPLICIT\n")
	for _, p := range rev.Packages {
		line := p.URL
		if p.SHA256 != "" {
			line += "#sha256:" + p.SHA256
		}
		b.WriteString(line + "\n")
	}
	return b.Bytes(), nil
}

var subdirAndFile = regexp.MustCompile(`/[^/]*/[^/]*$`)

// channelURL returns the channel of a conda package.
func channelURL(p Package) string { return subdirAndFile.ReplaceAllString(p.URL, "") }

// channelAlias returns the URL that precedes "conda-forge". Channels below it are
// exported by name, so that the file works with any mirror.
func channelAlias(packages []Package) string {
	for _, p := range packages {
		if base, ok := strings.CutSuffix(channelURL(p), "/conda-forge"); ok && p.Manager == "conda" {
			return base + "/"
		}
	}
	return ""
}

func environmentYAML(env Environment, rev Revision) ([]byte, error) {
	var channels []string
	var pip []*yaml.Node
	var dependencies []any
	if env.Manager != "conda" {
		version, _ := release(rev.Platform.Version)
		channels, dependencies = []string{"conda-forge"}, []any{fmt.Sprintf("python=%d.%d", version[0], version[1]), "pip"}
	}
	alias := channelAlias(rev.Packages)
	for _, p := range rev.Packages {
		if p.Manager == "pip" {
			pip = append(pip, &yaml.Node{Kind: yaml.ScalarNode, Value: cmp.Or(p.Project, requirementOf(p)), LineComment: optionsComment(p)})
			continue
		}
		channel, spec := strings.TrimPrefix(channelURL(p), alias), p.Name+"="+p.Version+"="+p.Build
		if !slices.Contains(channels, channel) {
			channels = append(channels, channel)
		}
		if channel != channels[0] { // strict priority could hide it
			spec = channel + "::" + spec
		}
		dependencies = append(dependencies, spec)
	}
	if len(pip) > 0 {
		dependencies = append(dependencies, map[string][]*yaml.Node{"pip": pip})
	}
	var b bytes.Buffer
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	err := errors.Join(e.Encode(struct {
		Name         string
		Channels     []string
		Dependencies []any
		Variables    map[string]string `yaml:",omitempty"`
	}{env.Name, append(channels, "nodefaults"), dependencies, rev.Declared}), e.Close())
	return b.Bytes(), err
}
