package buildx

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/build"
	"github.com/spf13/pflag"

	"skerry.internal/internal/adapter/docker/internal/images"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild/dockerfile"
)

// target is one image to build, with the keys of a bake file.
type target struct {
	Context, Dockerfile, Target, Network string
	Tags, Secret, Platforms, Output      []string
	Args, Labels, Contexts               map[string]string
	Pull                                 bool
	NoCache                              bool   `json:"no-cache"`
	Inline                               string `json:"dockerfile-inline"`

	// ExtraHosts is from a bake file, and hosts from flags.
	ExtraHosts map[string]string `json:"extra-hosts"`
	hosts      []string

	quiet bool
}

func (t *target) addFlags(flags *pflag.FlagSet) {
	flags.StringVarP(&t.Dockerfile, "file", "f", "", "the Dockerfile, or - for standard input")
	flags.StringVar(&t.Target, "target", "", "stage to build")
	flags.StringVar(&t.Network, "network", "", "default, none or the name of a network")
	flags.StringSliceVar(&t.hosts, "add-host", nil, "entry for /etc/hosts, as NAME:ADDRESS")
	flags.StringArrayVarP(&t.Tags, "tag", "t", nil, "name of the image")
	flags.StringArrayVar(&t.Secret, "secret", nil, "id=ID,src=FILE or id=ID,env=VARIABLE")
	flags.Func("build-context", "further context, as NAME=DIRECTORY or NAME=docker-image://IMAGE", t.addContext)
	flags.StringSliceVar(&t.Platforms, "platform", strings.Fields(os.Getenv("DOCKER_DEFAULT_PLATFORM")), "platform of the image")
	flags.StringArrayVarP(&t.Output, "output", "o", nil, "type=docker, optionally with name=NAME")
	flags.BoolVar(&t.Pull, "pull", false, "ask the registry for newer base images")
	flags.BoolVar(&t.NoCache, "no-cache", false, "run every step again")
}

// decode reads a target of a bake file, in which "$${" stands for "${".
func (t *target) decode(text []byte, warnings io.Writer) error {
	var keys map[string]any
	if err := json.Unmarshal(text, &keys); err != nil {
		return err
	}
	if err := checkOptions(slices.Sorted(maps.Keys(keys)), warnings); err != nil {
		return err
	}
	return json.Unmarshal(bytes.ReplaceAll(text, []byte("$${"), []byte("${")), t)
}

func (t *target) metadata(id string) map[string]string {
	return map[string]string{"containerimage.digest": id, "containerimage.config.digest": id, "image.name": strings.Join(t.Tags, ",")}
}

func (t *target) query() (url.Values, error) {
	if len(t.Platforms) > 1 {
		return nil, protocol.Unsupported("several platforms in one build", "build each one separately")
	}
	for _, output := range t.Output {
		fields, err := dockerfile.Fields(output, "type", "name", "push")
		if err != nil || fields["type"] != "docker" && fields["type"] != "image" || cmp.Or(fields["push"], "false") != "false" {
			return nil, protocol.Unsupported("--output "+output, refused["push"])
		}
		if fields["name"] != "" && len(t.Tags) == 0 {
			t.Tags = strings.Split(fields["name"], ",")
		}
	}
	hosts := slices.Clone(t.hosts)
	for _, name := range slices.Sorted(maps.Keys(t.ExtraHosts)) {
		hosts = append(hosts, name+"="+t.ExtraHosts[name])
	}
	return url.Values{"t": t.Tags, "extrahosts": hosts, "dockerfile": {t.Dockerfile}, "target": {t.Target}, "networkmode": {t.Network}, "platform": t.Platforms,
		"buildargs": {encode(t.Args)}, "labels": {encode(t.Labels)}, "pull": {encode(t.Pull)}, "nocache": {encode(t.NoCache)}, "q": {encode(t.quiet)}}, nil
}

// build returns the image's ID.
func (t *target) build(ctx context.Context, p *plugin, progress io.Writer) (id string, _ error) {
	query, err := t.query()
	if err != nil {
		return "", err
	}
	read := func(d *json.Decoder) (err error) {
		id, err = follow(d, progress)
		return err
	}
	input := p.stdin
	if t.Context == "-" {
		var isArchive bool
		input, isArchive = sniff(input)
		switch {
		case isArchive && len(t.Secret)+len(t.Contexts) > 0:
			return "", protocol.Unsupported("--secret or --build-context with an archive as the context", "name a directory")
		case isArchive:
			err = p.post(ctx, "/build", query, input, read)
			return id, err
		case t.Dockerfile != "":
			return "", errors.New("both standard input and --file are Dockerfiles; omit --file")
		}
		t.Dockerfile = "-"
		if t.Context, err = os.MkdirTemp("", "skerry-context-"); err != nil {
			return "", err
		}
		defer os.Remove(t.Context)
	}
	body, err := t.local(input)
	if err != nil {
		return "", err
	}
	err = p.post(ctx, images.LocalBuildPath, query, strings.NewReader(encode(body)), read)
	return id, err
}

// sniff returns all of the input, and whether it is a tar archive.
func sniff(input io.Reader) (io.Reader, bool) {
	var start bytes.Buffer
	err := dockerfile.Decompress(io.TeeReader(input, &start), func(r io.Reader) error {
		_, err := tar.NewReader(r).Next()
		return err
	})
	return io.MultiReader(&start, input), err == nil
}

func (t *target) local(input io.Reader) (b images.LocalBuild, err error) {
	if info, err := os.Stat(t.Context); err != nil || !info.IsDir() {
		return b, fmt.Errorf("unable to prepare context: path %q not found; name a local directory", t.Context)
	}
	if b.Context, err = filepath.Abs(t.Context); err != nil {
		return b, err
	}
	b.Dockerfile = filepath.Join(b.Context, "Dockerfile")
	if t.Inline != "" {
		input = strings.NewReader(t.Inline)
	} else if t.Dockerfile != "-" {
		if b.Dockerfile, err = filepath.Abs(cmp.Or(t.Dockerfile, b.Dockerfile)); err != nil {
			return b, err
		}
		f, err := openDockerfile(b.Dockerfile)
		if err != nil {
			return b, fmt.Errorf("failed to read dockerfile: %w; name it with --file", err)
		}
		defer f.Close()
		input = f
	}
	if b.Text, err = dockerfile.ReadText(input); err != nil {
		return b, err
	}
	if b.Contexts, err = absoluteContexts(t.Contexts); err != nil {
		return b, err
	}
	b.Secrets, err = dockerfile.ReadSecrets(t.Secret)
	return b, err
}

// openDockerfile also accepts the default name in lower case.
func openDockerfile(name string) (*os.File, error) {
	f, err := os.Open(name)
	if dir, base := filepath.Split(name); err != nil && base == "Dockerfile" {
		if f, err := os.Open(dir + "dockerfile"); err == nil {
			return f, nil
		}
	}
	return f, err
}

// follow prints the response of a build, and returns the image's ID.
func follow(d *json.Decoder, progress io.Writer) (id string, _ error) {
	for {
		var m struct {
			Stream, Error string
			Aux           build.Result
		}
		switch err := d.Decode(&m); {
		case errors.Is(err, io.EOF) && id != "":
			return id, nil
		case err != nil:
			return "", fmt.Errorf("the build was cut off (%w); repeat it, and its finished steps come from the cache", err)
		case m.Error != "":
			return "", errors.New(m.Error)
		case id == "" || m.Stream != id+"\n":
			_, _ = io.WriteString(progress, m.Stream)
		}
		id = cmp.Or(m.Aux.ID, id)
	}
}
