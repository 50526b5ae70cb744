package builds

import (
	"encoding/json"
	"io/fs"
	"os"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxQueued is how long a build waits for its builder. E2B's clients upload their files in that time.
const maxQueued = 6 * time.Hour

// record is one build. Its file is replaced only when its state changes.
type record struct {
	path string
	log  logFile
	// build is replaced and never changed, because responses share it.
	build   *skerryv1.Build
	builder string
	renewed time.Time
	// unsaved says that the file lacks the build's failure.
	unsaved bool
}

// stored is the format of a record's file.
type stored struct {
	Builder string `json:"builder,omitempty"`
	Build   []byte `json:"build"`
}

func newRecord(path string, renewed time.Time) *record {
	return &record{path: path, log: logFile{path: path + logSuffix}, build: &skerryv1.Build{}, renewed: renewed}
}

func (r *record) finished() bool { return r.build.GetResult() != nil }

func (r *record) read() error {
	data, err := os.ReadFile(r.path)
	if err != nil {
		return err
	}
	var file stored
	if json.Unmarshal(data, &file) != nil || proto.Unmarshal(file.Build, r.build) != nil {
		return fs.ErrNotExist
	}
	r.builder = file.Builder
	if !r.finished() {
		r.build.LogLines, err = r.log.resume()
	}
	return err
}

// save changes r only if it succeeds.
func (r *record) save(b *skerryv1.Build, builder string) error {
	body, err := proto.Marshal(b)
	if err != nil {
		return err
	}
	data, err := json.Marshal(stored{builder, body})
	if err != nil {
		return err
	}
	if err := atomicfile.Write(r.path, data, 0o600); err != nil {
		return err
	}
	r.build, r.builder, r.unsaved = b, builder, false
	return nil
}

func (r *record) expire() {
	deadline := r.renewed.Add(buildrecord.Lease)
	why := "the builder stopped or lost the cluster; its finished steps are cached"
	if r.builder == "" {
		deadline = r.build.GetCreated().AsTime().Add(maxQueued)
		why = "the build was not started within 6 hours"
	}
	if !r.finished() && time.Now().After(deadline) {
		r.fail(&skerryv1.BuildResult{Error: why}, deadline)
	}
}

// fail works on a full disk. If a restart loses the failure, the lease ends the build.
func (r *record) fail(result *skerryv1.BuildResult, at time.Time) {
	r.build = r.withResult(skerryv1.StateFailed, result, at)
	r.unsaved = true
}

func (r *record) withResult(state string, result *skerryv1.BuildResult, at time.Time) *skerryv1.Build {
	b := proto.CloneOf(r.build)
	b.State, b.Finished = state, timestamppb.New(at)
	b.Result = &skerryv1.BuildResult{ImageId: result.GetImageId(), Error: result.GetError(), Step: result.GetStep(), Emulated: result.GetEmulated()}
	return b
}

func (r *record) update(req *skerryv1.UpdateBuildRequest) error {
	if err := checkUpdate(req); err != nil {
		return err
	}
	switch {
	case r.builder != "" && r.builder != req.GetBuilder():
		return problem.New(connect.CodeAlreadyExists, problem.AlreadyExists, "request a new build", "another builder has started the build")
	case r.finished():
		return nil
	case r.builder == "":
		if err := r.start(req); err != nil {
			return err
		}
	}
	r.renewed = time.Now()
	err := r.append(req.GetPosition(), req.GetLines())
	switch result := req.GetResult(); {
	case result.GetError() != "": // even without its last lines
		r.fail(result, time.Now())
		return nil
	case result == nil || err != nil:
		return err
	default:
		return r.save(r.withResult(skerryv1.StateCompleted, result, time.Now()), r.builder)
	}
}

func (r *record) start(req *skerryv1.UpdateBuildRequest) error {
	b := proto.CloneOf(r.build)
	proto.Merge(b, &skerryv1.Build{State: skerryv1.StateRunning, Labels: req.GetLabels()})
	if err := checkSize(b, req.GetBuilder()); err != nil {
		return err
	}
	return r.save(b, req.GetBuilder())
}

func (r *record) append(position uint32, lines []*skerryv1.BuildLine) error {
	count := r.build.GetLogLines()
	if position > count {
		return problem.Invalid("position", "send the earlier lines first", "is past the end of the log, which has %d lines", count)
	}
	lines = lines[min(int(count-position), len(lines)):]
	if len(lines) == 0 {
		return nil
	}
	if err := r.log.append(lines); err != nil {
		return err
	}
	r.build = proto.CloneOf(r.build)
	r.build.LogLines += uint32(len(lines))
	return nil
}
