// Package dockerfile parses a Dockerfile, reads its context, and passes its steps to an
// imagebuild.Builder.
package dockerfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"

	"skerry.internal/internal/format/textfile"
)

// File is a parsed Dockerfile. It can be built once.
type File struct {
	name   string
	escape rune
	// globals are the ARG instructions before the first FROM.
	globals []*instructions.ArgCommand
	stages  []instructions.Stage
}

// Limits of a Dockerfile. The parser's time grows with the square of an instruction's lines.
const (
	maxBytes        = 1 << 20
	maxLines        = 20_000
	maxInstructions = 2_000
	shorten         = "move long scripts and data into files, and COPY them"
)

// Read parses the Dockerfile at path.
func Read(path string) (*File, error) {
	text, err := readText(path, shorten)
	if err != nil {
		return nil, err
	}
	return Parse(filepath.Base(path), text)
}

// readText reads no more of a file than it needs to refuse it.
func readText(path, remedy string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return readLimited(f, path, remedy)
}

// ReadText reads the text of a Dockerfile for Parse.
func ReadText(r io.Reader) ([]byte, error) { return readLimited(r, "Dockerfile", shorten) }

func readLimited(r io.Reader, path, remedy string) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, maxBytes+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxBytes {
		return nil, fmt.Errorf("%s is over the limit of 1 MiB; %s", filepath.Base(path), remedy)
	}
	return textfile.Decode(data)
}

// Parse refuses what cannot be built, with its line. name is for messages.
func Parse(name string, text []byte) (*File, error) {
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	if !bytes.Contains(text, []byte("\n")) {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	if bytes.Count(text, []byte("\n")) > maxLines {
		return nil, fmt.Errorf("%s is over the limit of %d lines; %s", name, maxLines, shorten)
	}
	for i, line := range bytes.Split(text, []byte("\n")) {
		if !utf8.Valid(line) && !bytes.HasPrefix(bytes.TrimSpace(line), []byte("#")) {
			return nil, fmt.Errorf("%s:%d: the line is not UTF-8; save the file as UTF-8", name, i+1)
		}
	}
	tree, err := parser.Parse(bytes.NewReader(text))
	if err != nil && err.Error() == "unterminated heredoc" {
		err = fmt.Errorf("%w; end it with a line that has only its delimiter, without spaces", err)
	}
	if at, ok := errors.AsType[*parser.LocationError](err); ok && len(at.Locations) > 0 {
		return nil, lineError(name, at.Locations[0], err)
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if len(tree.AST.Children) > maxInstructions {
		return nil, fmt.Errorf("%s is over the limit of %d instructions; combine them, or COPY a script and RUN that", name, maxInstructions)
	}
	f := &File{name: name, escape: tree.EscapeToken}
	for _, node := range tree.AST.Children {
		if err := f.add(node); err != nil {
			return nil, lineError(name, node.Location(), err)
		}
	}
	if len(f.stages) == 0 {
		return nil, fmt.Errorf("%s has no FROM instruction", name)
	}
	return f, nil
}

// Len returns the number of instructions in all stages.
func (f *File) Len() (n int) {
	for _, s := range f.stages {
		n += 1 + len(s.Commands)
	}
	return n
}

func lineError(file string, at []parser.Range, err error) error {
	if len(at) == 0 || at[0].Start.Line == 0 {
		return fmt.Errorf("%s: %w", file, err)
	}
	return fmt.Errorf("%s:%d: %w", file, at[0].Start.Line, err)
}

func (f *File) add(node *parser.Node) error {
	parsed, err := instructions.ParseInstruction(node)
	if err != nil {
		return err
	}
	if stage, ok := parsed.(*instructions.Stage); ok {
		f.stages = append(f.stages, *stage)
		return nil
	}
	if arg, ok := parsed.(*instructions.ArgCommand); ok && len(f.stages) == 0 {
		f.globals = append(f.globals, arg)
		return nil
	}
	command, ok := parsed.(instructions.Command)
	if !ok || len(f.stages) == 0 {
		return errors.New("only ARG may come before the first FROM")
	}
	f.stages[len(f.stages)-1].AddCommand(command)
	return unsupported(node, command)
}

// supportedFlags has the flags of the instructions that accept others in BuildKit.
// --link only changes how layers are cached.
var supportedFlags = map[string][]string{
	"RUN":  {"--network", "--mount"},
	"COPY": {"--from", "--chown", "--chmod", "--link", "--exclude", "--parents"},
	"ADD":  {"--chown", "--chmod", "--link", "--exclude", "--unpack"},
}

func unsupported(node *parser.Node, command instructions.Command) error {
	name := strings.ToUpper(node.Value)
	for _, flag := range node.Flags {
		flag, value, _ := strings.Cut(flag, "=")
		if flag == "--mount" && slices.Contains(strings.Split(value, ","), "type=ssh") {
			return errSSH
		}
		if known, ok := supportedFlags[name]; ok && !slices.Contains(known, flag) {
			return fmt.Errorf("%s %s is not supported; remove it, or build the image elsewhere and load it", name, flag)
		}
	}
	switch c := command.(type) {
	case *instructions.RunCommand:
		if instructions.GetNetwork(c) == instructions.NetworkHost {
			return errors.New("RUN --network=host is not supported; remove it, and give the build a network policy")
		}
	case *instructions.AddCommand:
		return checkLocal(c.SourcePaths)
	}
	return nil
}

func checkLocal(sources []string) error {
	for _, source := range sources {
		if strings.Contains(source, "://") || strings.HasPrefix(source, "git@") {
			return errors.New("ADD of a URL is not supported; download it in a RUN instruction")
		}
	}
	return nil
}
