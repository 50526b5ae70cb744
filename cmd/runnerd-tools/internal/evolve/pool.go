package evolve

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"skerry.internal/client"
	"skerry.internal/cmd/runnerd-tools/internal/jsondir"
	"skerry.internal/cmd/runnerd-tools/internal/remote"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	maxWorkers = 8
	longPollMs = 30000
	logTail    = 1500
)

// jobScript empties the workspace, so that no candidate sees another's files, and runs the job in $1.
const jobScript = `chmod -R u+rwX .; find . -mindepth 1 -maxdepth 1 ! -name "$1" -exec rm -rf {} +
export RESULT=$PWD/result PYTHONDONTWRITEBYTECODE=1 PYTHONUTF8=1
mkdir job; tar -xf "$1" -C job --no-same-owner; rm "$1"
trap 'rm -rf /workspace/job' EXIT
cd job; exec 2>&1
`

// pool runs jobs as child agents, which cannot see their parent's workspace.
// Each worker of a run has its own child, and they take the runners in turn.
type pool struct {
	worker   *toolkit.Worker
	call     toolkit.Call
	packages []string
	free     chan *lane
}

// lane is a child agent on one runner. It runs one job at a time.
type lane struct {
	number      int
	token       remote.Token
	ws          remote.Workspace // unset until the lane is ready
	environment string
	failed      []string // runners
}

// newPool uses the children of a slot, which no other unfinished run has.
func newPool(w *toolkit.Worker, call toolkit.Call, s *spec, slot int) *pool {
	p := &pool{w, call, s.Packages, make(chan *lane, s.Workers)}
	for i := range int(s.Workers) {
		p.free <- &lane{number: slot*maxWorkers + i}
	}
	return p
}

// close must follow the last job.
func (p *pool) close(ctx context.Context) {
	for range cap(p.free) {
		if l := <-p.free; l.token.ID != "" {
			if ctx.Err() != nil { // an abandoned job otherwise ends by its timeout
				_ = remote.CancelExecutions(context.WithoutCancel(ctx), p.worker.API(l.token.Credential), "")
			}
			l.token.Revoke(ctx)
		}
	}
}

// run is an executor. When a runner fails, it repeats the job on another.
func (p *pool) run(ctx context.Context, j job) (out outcome, err error) {
	l := <-p.free
	defer func() { p.free <- l }()
	for range 3 {
		if l.ws.API == nil {
			err = p.open(ctx, l)
		}
		if err == nil {
			out, err = l.run(ctx, j)
		}
		if err == nil || ctx.Err() != nil || slices.Contains([]string{problem.PermissionDenied, problem.InvalidArgument}, problem.Of(err).GetReason()) {
			break
		}
		l.failed, l.ws = append(l.failed, l.ws.At.GetRunner()), remote.Workspace{}
	}
	return out, err
}

func (p *pool) open(ctx context.Context, l *lane) (err error) {
	if l.token.ID == "" {
		name := remote.ChildName(p.call.Agent, p.call.Workspace, fmt.Sprint("evolve", l.number))
		if l.token, err = remote.Mint(ctx, p.worker.API(p.call.Credential), &skerryv1.CreateTokenRequest{Subject: name, Description: "evolve"}, timeBudget+time.Hour); err != nil {
			return err
		}
	}
	api := p.worker.API(l.token.Credential)
	list, err := remote.Call(ctx, api.Runners.ListRunners, &skerryv1.ListRunnersRequest{})
	if err != nil {
		return err
	}
	runners := slices.DeleteFunc(list.Runners, func(r *skerryv1.Runner) bool {
		return r.State != "up" || r.Schedule != "" || r.LaunchProblem != "" || slices.Contains(l.failed, r.Name)
	})
	runner := p.call.Runner
	if len(runners) > 0 { // counting from the parent's runner spreads different agents' runs
		first := max(0, slices.IndexFunc(runners, func(r *skerryv1.Runner) bool { return r.Name == runner }))
		runner = runners[(first+l.number)%len(runners)].Name
	}
	l.ws = remote.Workspace{API: api, At: &skerryv1.WorkspaceSelector{Runner: runner}}
	if len(p.packages) > 0 {
		l.environment, err = environmentWith(ctx, api, runner, p.packages)
	}
	return err
}

// environmentWith reuses the child's environment if it has these packages, and otherwise replaces it.
func environmentWith(ctx context.Context, api *client.Client, runner string, packages []string) (string, error) {
	name := fmt.Sprintf("evolve-%.8x", sha256.Sum256([]byte(strings.Join(packages, "\n"))))
	list, err := remote.Call(ctx, api.Environments.ListEnvironments, &skerryv1.ListEnvironmentsRequest{Runner: runner})
	if err != nil {
		return "", err
	}
	for _, env := range slices.DeleteFunc(list.Environments, (*skerryv1.Environment).GetShared) {
		if env.Name == name && env.Head != "" {
			return env.Id, nil
		}
		if _, err := remote.Call(ctx, api.Environments.DeleteEnvironment, &skerryv1.DeleteEnvironmentRequest{EnvironmentId: env.Id}); err != nil {
			return "", err
		}
	}
	created, err := remote.Call(ctx, api.Environments.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{
		Runner: runner, Name: name, Language: "python", Packages: packages, IdempotencyKey: jsondir.NewID("env-")})
	revision := created.GetRevision()
	for err == nil && revision.GetState() == "building" {
		var res *skerryv1.GetRevisionResponse
		res, err = remote.Call(ctx, api.Environments.GetRevision, &skerryv1.GetRevisionRequest{RevisionId: revision.Id, WaitMs: new(uint32(longPollMs))})
		revision = res.GetRevision()
	}
	if err == nil && revision.GetState() != "ready" {
		err = problem.Invalid("packages", "check their names and versions", "cannot be installed: %.1000s", revision.GetFailure().GetDetail())
	}
	return revision.GetEnvironmentId(), err
}

func (l *lane) run(ctx context.Context, j job) (outcome, error) {
	e, err := l.execute(ctx, j)
	if err != nil {
		return outcome{}, err
	}
	text := e.Stderr.GetText() + e.Stdout.GetText()
	out := outcome{log: e.Verdict.GetKind() + "\n" + strings.ToValidUTF8(text[max(0, len(text)-logTail):], ""),
		seconds: e.Times.GetEnded().AsTime().Sub(e.Times.GetStarted().AsTime()).Seconds()}
	switch e.Verdict.GetKind() {
	case "lost", "start_failed", "cancelled":
		return out, fmt.Errorf("execution %s: %s %s", e.Id, e.Verdict.Kind, e.Verdict.Detail)
	case "exited":
		// Other errors are the candidate's: it wrote no result, or one that is no file or too large.
		if out.result, err = l.ws.Read(ctx, "result", maxInputBytes); client.Temporary(err) {
			return out, err
		}
	case "quota_exceeded":
		return out, l.ws.Clear(ctx)
	}
	return out, context.Cause(ctx)
}

func (l *lane) execute(ctx context.Context, j job) (*skerryv1.Execution, error) {
	var archive bytes.Buffer
	if err := remote.WriteTar(&archive, j.files); err != nil {
		return nil, err
	}
	id := jsondir.NewID("job-")
	if err := l.ws.Write(ctx, map[string][]byte{id: archive.Bytes()}); err != nil {
		return nil, err
	}
	return l.ws.Run(ctx, "set -- "+id+"\n"+jobScript+j.command, &skerryv1.RunOptions{EnvironmentId: l.environment, TimeoutS: uint32(candidateTimeout.Seconds())})
}
