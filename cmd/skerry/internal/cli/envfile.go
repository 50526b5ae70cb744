package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"skerry.internal/internal/format/depfile"
)

// packageFlags name packages for env create and env install.
type packageFlags struct {
	files, editable []string
	// options are pip's and those that choose a part of the file, as entries of the package list.
	options []string
}

func (p *packageFlags) register(flags *pflag.FlagSet) {
	flags.StringArrayVarP(&p.files, "file", "f", nil, "local dependency `file`, such as environment.yml, requirements.txt, pyproject.toml, uv.lock, poetry.lock, pixi.lock or renv.lock; :PATH for one in the workspace; - for standard input")
	flags.VarP(flags.Lookup("file").Value, "requirement", "r", "same as --`file`")
	flags.StringArrayVarP(&p.editable, "editable", "e", nil, "workspace `directory` of a Python project to install in editable mode (repeatable)")
	for name, usage := range map[string]string{
		"pre":                "include pre-releases (pip and uv)",
		"no-deps":            "do not install dependencies (pip and uv)",
		"no-index":           "use only --find-links (pip and uv)",
		"no-build-isolation": "build with the environment's installed packages (pip and uv)",
		"no-default-groups":  "leave out a lock's default dependency groups, such as dev",
		"no-install-local":   "leave out the packages that a lock names by path, such as the project itself",
		"all-packages":       "install all workspace members of uv.lock",
	} {
		flags.BoolFunc(name, usage, func(value string) error {
			on, err := strconv.ParseBool(value)
			if on {
				p.options = append(p.options, "--"+name)
			}
			return err
		})
	}
	for name, usage := range map[string]string{
		"find-links":       "workspace directory or allowed URL with packages (`location`, repeatable)",
		"config-settings":  "`KEY=VALUE` for the build backend of the named packages (repeatable)",
		"extra":            "`name` of an extra of a lock, or of a category of conda-lock.yml, to install too (repeatable)",
		"group":            "`name` of a dependency group of a lock to install too (repeatable)",
		"pixi-environment": "`name` of the environment in a pixi file (default: default)",
	} {
		flags.Func(name, usage, func(value string) error {
			p.options = append(p.options, depfile.Option{Name: "--" + name, Value: value}.String())
			return nil
		})
	}
}

func (p *packageFlags) packages(args []string) []string {
	args = slices.Concat(args, p.options)
	for _, dir := range p.editable {
		args = append(args, "-e "+dir)
	}
	return args
}

// read returns the path of --file, and its text with that of the files it includes.
// A lock beside it is sent without its text, so that the runner can name it.
func (p *packageFlags) read(ctx context.Context, stdin io.Reader) (file string, contents map[string]string, err error) {
	if len(p.files) == 0 {
		return "", nil, nil
	}
	if len(p.files) > 1 {
		return "", nil, errors.New("--file: give one file; a requirements file can include others with -r")
	}
	if remote, ok := strings.CutPrefix(p.files[0], ":"); ok && remote != "" {
		if local, _ := os.Lstat(p.files[0]); local == nil { // a local file of that name comes first
			return remote, nil, nil
		}
	}
	file, contents = filepath.ToSlash(p.files[0]), map[string]string{}
	unreadable := false
	exists := func(name string) bool {
		info, err := os.Stat(filepath.FromSlash(name))
		if file == "-" || err != nil || !info.Mode().IsRegular() {
			return false
		}
		if _, read := contents[name]; !read {
			contents[name] = ""
		}
		return true
	}
	choice, _, _ := depfile.TakeChoice(p.options)
	_, err = depfile.Request{Choice: choice, Exists: exists}.Parse(ctx, file, func(name string) ([]byte, error) {
		text, err := readDependencies(name, stdin)
		if depfile.Expands(name, text) {
			text = expandVariables(text)
		}
		contents[name], unreadable = text, err != nil
		return []byte(text), err
	})
	if unreadable {
		return "", nil, fmt.Errorf("--file: %w", err)
	}
	return file, contents, ctx.Err() // the runner reports problems in the text
}

// expandVariables expands what pip would. That excludes the variables section of environment.yml.
func expandVariables(text string) string {
	var out strings.Builder
	inVariables := false
	for line := range strings.Lines(text) {
		if strings.TrimLeft(line, " \t\n#") == line {
			inVariables = strings.HasPrefix(line, "variables:")
		}
		if !inVariables {
			line = depfile.Expand(line, os.Getenv)
		}
		out.WriteString(line)
	}
	return out.String()
}

func readDependencies(name string, from io.Reader) (string, error) {
	if name != "-" {
		f, err := os.Open(filepath.FromSlash(name))
		if err != nil {
			return "", err
		}
		defer func() { _ = f.Close() }()
		from = f
	}
	data, err := io.ReadAll(io.LimitReader(from, depfile.MaxBytes+1))
	if err != nil {
		return "", err
	}
	return depfile.Text(name, data)
}
