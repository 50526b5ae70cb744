package config

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"skerry.internal/internal/format/textfile"
)

// Source is where the values of a configuration come from.
type Source struct {
	// Path of the YAML file; empty: none.
	Path string
	// Optional: a missing file is no error, as for the default path.
	Optional bool
	// EnvPrefix of overriding variables, for example "SKERRY_COORDINATOR_"; empty: none.
	EnvPrefix string
	// Environ is os.Environ() or a test's own.
	Environ []string
	// Flags override all else: key is the path of YAML keys joined by dots
	// ("raft.heartbeat_timeout"), value its text.
	Flags map[string]string

	// hadContent makes an empty file an error; see Again.
	hadContent bool
}

// FieldError is a value that cannot be used. Every Validate returns it.
type FieldError struct {
	// Field is the path of YAML keys joined by dots.
	Field   string
	Problem string
	Remedy  string
}

// Error implements error.
func (e *FieldError) Error() string {
	text := e.Field + ": " + e.Problem
	if e.Remedy != "" {
		text += "; " + e.Remedy
	}
	return text
}

// Validator is a configuration that checks itself.
type Validator interface{ Validate() error }

// Load fills into, a pointer to a struct that holds the defaults, and then
// calls its Validate when it has one.
func Load(into any, src Source) error {
	fields, err := leaves(into)
	if err != nil {
		return err
	}
	doc := &document{lines: map[string]int{}}
	if err := loadFile(doc, into, src); err != nil {
		return err
	}
	if err := applyEnviron(fields, src.EnvPrefix, src.Environ); err != nil {
		return err
	}
	if err := applyFlags(fields, src.Flags); err != nil {
		return err
	}
	if v, ok := into.(Validator); ok {
		if err := v.Validate(); err != nil {
			return fmt.Errorf("%s: %w", src.origin(doc, err), err)
		}
	}
	return nil
}

// origin says where the value that err refuses was set.
func (src Source) origin(doc *document, err error) string {
	bad, ok := errors.AsType[*FieldError](err)
	if !ok {
		return "configuration"
	}
	variable := field{path: bad.Field}.envName(src.EnvPrefix)
	switch _, flag := src.Flags[bad.Field]; {
	case flag:
		return "flag"
	case src.EnvPrefix != "" && slices.ContainsFunc(src.Environ, func(e string) bool { return strings.HasPrefix(e, variable+"=") }):
		return "environment variable " + variable
	case doc.line(bad.Field) > 0:
		return fmt.Sprintf("configuration %s: line %d", src.Path, doc.line(bad.Field))
	case len(doc.lines) > 0:
		return "configuration " + src.Path
	}
	return "configuration"
}

func loadFile(doc *document, into any, src Source) error {
	if src.Path == "" {
		return nil
	}
	data, err := textfile.Read(src.Path)
	if errors.Is(err, fs.ErrNotExist) && src.Optional {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read configuration: %w", err)
	}
	if src.hadContent && blank(data) {
		return fmt.Errorf("configuration %s is empty; restore its content, or write {} to use the defaults", src.Path)
	}
	if err := doc.decode(data, into); err != nil {
		return fmt.Errorf("configuration %s: %s", src.Path, yamlText(err))
	}
	return nil
}

// yamlText puts the library's several errors, each with its line, on one line.
func yamlText(err error) string {
	if typed, ok := errors.AsType[*yaml.TypeError](err); ok {
		return strings.Join(typed.Errors, "; ")
	}
	return strings.TrimPrefix(err.Error(), "yaml: ")
}

// Print writes cfg as YAML that Load reads back to the same values.
func Print(w io.Writer, cfg any) error {
	enc := yaml.NewEncoder(w)
	enc.SetIndent(2)
	if err := enc.Encode(cfg); err != nil {
		return fmt.Errorf("print configuration: %w", err)
	}
	return enc.Close()
}
