package buildx

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/api/types/common"
	"github.com/spf13/pflag"

	"skerry.internal/internal/adapter/docker/internal/protocol"
)

// version is new enough for Compose.
const version = "v0.30.0-skerry"

// plugin is one run of the program.
type plugin struct {
	host           string
	stdin          io.Reader
	stdout, stderr io.Writer
}

// Main runs the plugin and returns its exit code.
func Main(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	p := &plugin{stdin: stdin, stdout: stdout, stderr: stderr}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Without a terminal, docker passes on a signal by closing this socket.
	if conn, err := new(net.Dialer).DialContext(ctx, "unix", os.Getenv("DOCKER_CLI_PLUGIN_SOCKET")); err == nil {
		defer func() { _ = conn.Close() }()
		go func() {
			_, _ = io.Copy(io.Discard, conn)
			cancel()
		}()
	}
	if err := p.run(ctx, args); err != nil && !errors.Is(err, pflag.ErrHelp) {
		fmt.Fprintln(stderr, "ERROR:", err)
		return 1
	}
	return 0
}

func (p *plugin) flags(command string) *pflag.FlagSet {
	flags := pflag.NewFlagSet("docker buildx "+command, pflag.ContinueOnError)
	flags.SetOutput(p.stdout)
	flags.String("builder", "", "any name means the cluster")
	return flags
}

// run accepts docker's own flags and the word buildx before the command. Compose passes neither.
func (p *plugin) run(ctx context.Context, args []string) error {
	flags := p.flags("build|bake|prune|inspect|version")
	flags.SetInterspersed(false)
	flags.StringVarP(&p.host, "host", "H", os.Getenv("DOCKER_HOST"), "socket of skerry docker")
	flags.String("config", "", "applies to docker itself")
	flags.StringP("log-level", "l", "", "applies to docker itself")
	flags.BoolP("debug", "D", false, "applies to docker itself")
	err := flags.Parse(args)
	if err == nil && flags.Arg(0) == "buildx" {
		err = flags.Parse(flags.Args()[1:])
	}
	if err != nil {
		return err
	}
	switch flags.Arg(0) {
	case "docker-cli-plugin-metadata":
		return json.NewEncoder(p.stdout).Encode(map[string]string{"SchemaVersion": "0.1.0", "Vendor": "Skerry", "Version": version, "ShortDescription": "Build images on a Skerry cluster"})
	case "build", "b":
		return p.build(ctx, flags.Args()[1:])
	case "bake":
		return p.bake(ctx, flags.Args()[1:])
	case "prune":
		return p.prune(ctx, flags.Args()[1:])
	case "version":
		_, err = fmt.Fprintln(p.stdout, "skerry/buildx", version)
	case "inspect":
		_, err = fmt.Fprintln(p.stdout, "Name:   default\nDriver: docker")
	default:
		err = protocol.Unsupported("docker buildx "+flags.Arg(0), "use docker buildx build, which needs no builder")
	}
	return err
}

// post calls read with the body of a successful response.
func (p *plugin) post(ctx context.Context, path string, query url.Values, body io.Reader, read func(*json.Decoder) error) error {
	socket, ok := strings.CutPrefix(p.host, "unix://")
	if !ok {
		return errors.New("DOCKER_HOST is not the socket of skerry docker; set it, or unset DOCKER_CONFIG to use Docker's own buildx")
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://localhost"+path+"?"+query.Encode(), body)
	if err != nil {
		return err
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	res, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return fmt.Errorf("%w; check that skerry docker is running", err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		failure := common.ErrorResponse{Message: res.Status}
		_ = json.NewDecoder(res.Body).Decode(&failure) // the status remains
		return errors.New(failure.Message)
	}
	return read(json.NewDecoder(res.Body))
}

func (p *plugin) prune(ctx context.Context, args []string) error {
	flags := p.flags("prune")
	flags.BoolP("all", "a", true, "all unused steps are removed")
	force := flags.BoolP("force", "f", false, "confirm the removal")
	pairs := flags.StringArray("filter", nil, "such as until=24h")
	query := url.Values{}
	for name, usage := range map[string]string{"reserved-space": "size of the cache to keep", "keep-storage": "former name of --reserved-space",
		"max-used-space": "size to which the cache shrinks", "min-free-space": "not supported"} {
		flags.Func(name, usage, func(text string) error {
			bytes, err := units.RAMInBytes(text)
			query.Set(name, fmt.Sprint(bytes))
			return err
		})
	}
	verbose := flags.Bool("verbose", false, "list the removed steps and cache mounts")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if !*force {
		return errors.New("this removes the agent's cached steps and cache mounts; confirm it with --force")
	}
	filters := protocol.Filters{}
	for _, pair := range *pairs {
		key, value, _ := strings.Cut(pair, "=")
		filters[key] = append(filters[key], value)
	}
	query.Set("filters", encode(filters))
	return p.post(ctx, "/build/prune", query, nil, func(d *json.Decoder) error {
		var report build.CachePruneReport
		if err := d.Decode(&report); err != nil {
			return err
		}
		if *verbose {
			for _, id := range report.CachesDeleted {
				fmt.Fprintf(p.stdout, "ID:\t%s\n", id)
			}
		}
		_, err := fmt.Fprintf(p.stdout, "Total:\t%dB\n", report.SpaceReclaimed)
		return err
	})
}

func encode(value any) string {
	text, _ := json.Marshal(value) // it consists of strings
	return string(text)
}
