package buildx

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild/dockerfile"
)

// Options without support, as flags or as keys of a bake file. The ineffective ones only get a warning.
var (
	ineffective = []string{"annotation", "attest", "cache-from", "cache-to", "cgroup-parent", "provenance", "sbom", "shm-size", "ulimit", "ulimits", "memory"}
	refused     = map[string]string{
		"call": "build the image", "check": "build the image", "entitlements": "remove them and privileged", "no-cache-filter": "use --no-cache",
		"push": "use --load; the image's name then works on every runner", "ssh": "pass a key as a secret",
	}
)

func checkOptions(names []string, warnings io.Writer) error {
	for _, name := range names {
		if remedy, ok := refused[name]; ok {
			return protocol.Unsupported("the build option "+name, remedy)
		}
		if slices.Contains(ineffective, name) {
			fmt.Fprintf(warnings, "WARNING: the build option %s has no effect in Skerry\n", name)
		}
	}
	return nil
}

// shared are the flags of both build and bake.
type shared struct {
	metadataFile string
	quiet        bool
}

// parse adds the shared flags to a command's own.
func parse(flags *pflag.FlagSet, args []string, warnings io.Writer) (s shared, _ error) {
	flags.StringVar(&s.metadataFile, "metadata-file", "", "write the result to this file, as JSON")
	progress := flags.String("progress", os.Getenv("BUILDKIT_PROGRESS"), "quiet, or any other value for plain text")
	flags.StringArray("allow", nil, "grants nothing: instructions that need a privilege are refused")
	for _, name := range []string{"load", "rm", "force-rm"} {
		flags.Bool(name, true, "always applies")
	}
	for _, name := range slices.AppendSeq(slices.Clone(ineffective), maps.Keys(refused)) {
		flags.String(name, "", "")
		flags.Lookup(name).Hidden = true
	}
	flags.Lookup("push").NoOptDefVal, flags.Lookup("check").NoOptDefVal = "true", "true"
	if err := flags.Parse(args); err != nil {
		return s, err
	}
	var given []string
	flags.Visit(func(f *pflag.Flag) {
		if f.Value.String() != "false" {
			given = append(given, f.Name)
		}
	})
	s.quiet = *progress == "quiet"
	return s, checkOptions(given, warnings)
}

func writeIfNamed(file, text string) error {
	if file == "" {
		return nil
	}
	return os.WriteFile(file, []byte(text), 0o644)
}

func (p *plugin) build(ctx context.Context, args []string) error {
	t, flags := target{Labels: map[string]string{}}, p.flags("build")
	t.addFlags(flags)
	buildArgs := flags.StringArray("build-arg", nil, "value of an ARG, as NAME=VALUE or NAME")
	labels := flags.StringArray("label", nil, "label of the image, as NAME=VALUE")
	idFile := flags.String("iidfile", "", "write the image's ID to this file")
	quiet := flags.BoolP("quiet", "q", false, "print only the image's ID")
	s, err := parse(flags, args, p.stderr)
	if err != nil {
		return err
	}
	if flags.NArg() != 1 {
		return errors.New("docker buildx build requires 1 argument; name the context's directory, or - for standard input")
	}
	t.Context, t.Args, t.quiet = flags.Arg(0), dockerfile.ReadArgs(*buildArgs), *quiet || s.quiet
	for _, label := range *labels {
		name, value, _ := strings.Cut(label, "=")
		t.Labels[name] = value
	}
	id, err := t.build(ctx, p, p.stderr)
	if err != nil {
		return err
	}
	if t.quiet {
		fmt.Fprintln(p.stdout, id)
	}
	if err := writeIfNamed(*idFile, id); err != nil {
		return err
	}
	return writeIfNamed(s.metadataFile, encode(t.metadata(id)))
}

// bake builds what Compose describes. Compose passes on standard output, and shows other text only as an error.
func (p *plugin) bake(ctx context.Context, args []string) error {
	flags := p.flags("bake")
	file := flags.StringP("file", "f", "", "must be -, for JSON on standard input")
	s, err := parse(flags, args, p.stdout)
	if err != nil {
		return err
	}
	var plan struct {
		Group  struct{ Default struct{ Targets []string } }
		Target map[string]json.RawMessage
	}
	if *file != "-" || flags.NArg() > 0 || json.NewDecoder(p.stdin).Decode(&plan) != nil || len(plan.Group.Default.Targets) == 0 {
		return protocol.Unsupported("bake files", "use docker compose build")
	}
	results := map[string]any{}
	for _, name := range slices.Sorted(slices.Values(plan.Group.Default.Targets)) {
		t := target{quiet: s.quiet}
		if err := t.decode(plan.Target[name], p.stdout); err != nil {
			return fmt.Errorf("target %s: %w", name, err)
		}
		id, err := t.build(ctx, p, p.stdout)
		if err != nil {
			return fmt.Errorf("target %s: %w", name, err)
		}
		results[name] = t.metadata(id)
	}
	return writeIfNamed(s.metadataFile, encode(results))
}
