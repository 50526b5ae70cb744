package images

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/api/types/events"

	"skerry.internal/internal/adapter/docker/internal/networks"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/imagebuild/dockerfile"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// stepLease is how long a step's instance outlives a killed listener.
const stepLease = 3 * time.Minute

// builds serves POST /build.
type builds struct {
	catalog  *catalog
	steps    *imagebuild.Steps
	networks *networks.Networks
}

// job is one build.
type job struct {
	catalog  *catalog
	builder  imagebuild.Builder
	file     *dockerfile.File
	options  dockerfile.Options
	names    []string
	labels   map[string]string
	warnings []string
	quiet    bool
	// classic is set unless the client is the buildx plugin with a directory.
	classic bool
}

// firstSet returns the first of the query parameters that does not have its default.
func firstSet(r *http.Request, names ...string) string {
	for _, name := range names {
		if !slices.Contains([]string{"", "0", "false", "null", "[]", "default"}, strings.ToLower(r.URL.Query().Get(name))) {
			return name
		}
	}
	return ""
}

func (s builds) classic(w http.ResponseWriter, r *http.Request) error {
	// The SDK reads no response before it has sent the context.
	defer func() { _, _ = io.Copy(io.Discard, r.Body) }()
	j, err := s.newJob(r)
	if err != nil {
		return err
	}
	j.classic = true
	dir, err := os.MkdirTemp("", "skerry-context-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	j.file, j.options.Context, err = dockerfile.Unpack(r.Body, dir, cmp.Or(r.URL.Query().Get("dockerfile"), "Dockerfile"))
	if err != nil {
		return protocol.Errorf(http.StatusBadRequest, "%v", err)
	}
	return j.serve(r.Context(), &stream{w: w})
}

// LocalBuildPath is Skerry's own route. It has the query and the response of POST /build.
const LocalBuildPath = "/skerry/build"

// LocalBuild is its body. Its paths are absolute, and on the listener's host.
type LocalBuild struct {
	Context, Dockerfile string
	// Text is that of the Dockerfile, which need not exist.
	Text    []byte
	Secrets map[string][]byte
	// Contexts has the directories and images of named contexts.
	Contexts map[string]string
}

func (s builds) local(w http.ResponseWriter, r *http.Request) error {
	var body LocalBuild
	if err := protocol.Decode(r, &body); err != nil {
		return err
	}
	j, err := s.newJob(r)
	if err != nil {
		return err
	}
	j.options.Secrets = body.Secrets
	if j.options.Named, err = dockerfile.OpenNamed(body.Contexts); err != nil {
		return protocol.Errorf(http.StatusBadRequest, "%v", err)
	}
	defer j.options.Named.Close()
	j.file, err = dockerfile.Parse(filepath.Base(body.Dockerfile), body.Text)
	if err == nil {
		j.options.Context, err = dockerfile.OpenContext(body.Context, body.Dockerfile)
	}
	if err != nil {
		return protocol.Errorf(http.StatusBadRequest, "%v", err)
	}
	return j.serve(r.Context(), &stream{w: w})
}

func checkBuild(r *http.Request) error {
	switch query := r.URL.Query(); {
	case query.Get("version") == string(build.BuilderBuildKit):
		return protocol.Unsupported("BuildKit's protocol", "use the DOCKER_CONFIG that skerry docker sets, or DOCKER_BUILDKIT=0")
	case firstSet(r, "remote") != "":
		return protocol.Unsupported("a URL as the context", "download it, and name the directory")
	case firstSet(r, "outputs") != "":
		return protocol.Unsupported("--output", "build an image, and copy its files with docker cp")
	}
	return nil
}

// newJob reads the query.
func (s builds) newJob(r *http.Request) (*job, error) {
	query, c := r.URL.Query(), s.catalog.cluster
	j := &job{catalog: s.catalog, quiet: protocol.Bool(r, "q"),
		options: dockerfile.Options{Target: query.Get("target"), Platform: query.Get("platform"), Args: map[string]string{}},
		builder: imagebuild.Builder{API: c.API, Runner: c.Runner, Network: c.Network, Labels: c.LabelsFor(strings.TrimSpace("build " + query.Get("t"))), Patient: true, Lease: stepLease, Shared: s.steps,
			DockerDefaults: true, NoCache: protocol.Bool(r, "nocache"), Pull: protocol.Bool(r, "pull")}}
	j.builder.AwaitBase = func(ctx context.Context, name string) {
		_, _ = s.catalog.list(ctx, &skerryv1.ListImagesRequest{Image: name}) // the builder's own lookup reports an error
	}
	if err := j.useNetwork(s.networks, query); err != nil {
		return nil, err
	}
	var args map[string]*string
	for key, into := range map[string]any{"buildargs": &args, "labels": &j.labels} {
		if err := json.Unmarshal([]byte(cmp.Or(query.Get(key), "null")), into); err != nil {
			return nil, protocol.Errorf(http.StatusBadRequest, "%s must be a JSON object of strings: %v", key, err)
		}
	}
	for name, value := range args {
		if value != nil {
			j.options.Args[name] = *value
		}
	}
	for _, text := range slices.DeleteFunc(query["t"], func(text string) bool { return text == "" }) {
		name, err := newName(text, "")
		if err != nil {
			return nil, err
		}
		j.names = append(j.names, name)
	}
	for _, name := range strings.Fields("cachefrom cgroupparent cpuperiod cpuquota cpusetcpus cpusetmems cpushares isolation memory memswap securityopt shmsize squash ulimits") {
		if firstSet(r, name) != "" {
			j.warnings = append(j.warnings, "the build option "+name+" has no effect")
		}
	}
	c.Warn(j.warnings...)
	warnOfCredentials(c, r)
	return j, checkBuild(r)
}

// serve runs the build, and closes its context.
func (j *job) serve(ctx context.Context, out *stream) error {
	defer func() { _ = j.options.Context.Close() }()
	out.lines = protocol.Lines(out.w)
	record := imagebuild.NewRecord(imagebuild.Records(j.builder.API))
	shown := out
	if j.quiet {
		shown = &stream{lines: func(any) error { return nil }}
	}
	j.reportTo(shown, &record.Log)
	finish := record.Track(ctx, &j.builder, j.names, protocol.Message)
	m, err := j.build(ctx)
	finish(m, err)
	if instanceio.PatienceOf(ctx).Outage() == nil { // the route reports that
		j.catalog.cluster.ReportFailure(ctx, j.builder.Labels[ending.LabelName], err)
	}
	if exit, ok := errors.AsType[*imagebuild.ExitError](err); ok { // clients look for Docker's words
		e := exit.Execution
		out.exitCode = int(e.Verdict.GetExitCode())
		err = fmt.Errorf("%w\nThe command '%.1000s' returned a non-zero code: %d", err, strings.Join(e.Command.GetArgv(), " "), e.Verdict.GetExitCode())
	}
	if err != nil {
		if j.quiet { // Docker shows the output after all
			for _, line := range record.Lines() {
				out.println(line.Text)
			}
		}
		return out.fail(errors.New(strings.Replace(protocol.Message(err), "policy with --network", "policy with skerry docker --network", 1)))
	}
	j.catalog.event(events.ActionCreate, m.Id, m.Id)
	out.send(map[string]any{"aux": build.Result{ID: m.Id}})
	shown.println("Successfully built " + shortID(m.Id))
	for _, name := range j.names {
		j.catalog.event(events.ActionTag, m.Id, name)
		shown.println("Successfully tagged " + name)
	}
	if j.quiet {
		out.println(m.Id)
	}
	return nil
}

// reportTo words the progress as Docker's classic builder does.
func (j *job) reportTo(out *stream, log *imagebuild.Log) {
	step := 0
	j.builder.Output = io.MultiWriter(out, log)
	if j.classic {
		j.builder.Stderr = io.MultiWriter(inRed{out}, log)
	}
	j.options.Step = func(text string) {
		step++
		log.Info(text)
		out.println(fmt.Sprintf("Step %d/%d : %s", step, max(step, j.file.Len()), text))
	}
	j.builder.Report = func(text string) {
		log.Info(text)
		if text == imagebuild.Cached {
			text = "Using cache"
		}
		out.println(" ---> " + text)
	}
}

func (j *job) build(ctx context.Context) (*skerryv1.Image, error) {
	for _, warning := range j.warnings {
		j.builder.Report("warning: " + warning)
	}
	stage, err := j.file.Build(ctx, &j.builder, j.options)
	if err != nil {
		return nil, err
	}
	if stage.Config.Labels == nil {
		stage.Config.Labels = map[string]string{}
	}
	maps.Copy(stage.Config.Labels, j.labels)
	return stage.Commit(ctx, j.names)
}
