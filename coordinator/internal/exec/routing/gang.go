package routing

import (
	"cmp"
	"context"
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/defaults"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// CheckGang returns an error if no set of runners could ever serve a gang whose rank 0 is on head.
type CheckGang func(ctx context.Context, head string, need *skerryv1.Held, network string) error

func (l launch) impossibleOn(ctx context.Context, check CheckGang, head string) error {
	if l.nodes() < 2 || check == nil || ctx.Value(onlyKnownKey{}) != nil {
		return nil
	}
	return check(ctx, head, l.need(ctx), l.network(ctx))
}

// checkGang refuses an impossible gang, unless its idempotency key has started one.
func (l launch) checkGang(ctx context.Context, check CheckGang, to Target, ask func(Target) (*started, error)) (*started, error) {
	refusal := l.impossibleOn(ctx, check, to.Link.Name)
	if refusal == nil {
		return nil, nil
	}
	if res, err := knownAt(to, ask); res != nil || err != nil {
		return res, err
	}
	if err := l.checkAt(ctx, to); err != nil { // the refusal assumes that this runner can serve rank 0
		return nil, err
	}
	return nil, moveField(refusal, l.prefix+"nodes")
}

// network is the policy that a command or its agent's defaults name, or "" for a job.
func (l launch) network(ctx context.Context) string {
	opts := proto.CloneOf(l.options())
	if opts == nil {
		return ""
	}
	defaults.Apply(auth.Caller(ctx).Agent, opts)
	return cmp.Or(opts.GetNetwork(), skerryv1.NetworkNone)
}

func (l launch) nodes() uint32 { return cmp.Or(l.options().GetNodes(), l.body.GetJob().GetNodes()) }

// nameCaller tells the runner of a possible rank 0 as whom the other ranks run. A job's manifest can make it a gang.
func nameCaller(ctx context.Context, h http.Header, options proto.Message) {
	run, _ := options.(*skerryv1.RunOptions)
	if _, job := options.(*skerryv1.SubmitJobRequest); !job && run.GetNodes() < 2 {
		return
	}
	caller := auth.Caller(ctx)
	if h.Set(skerryv1.HeaderCaller, caller.TokenID); caller.Delegated {
		h.Set(skerryv1.HeaderCaller, caller.TokenID+skerryv1.DelegatedCaller)
	}
}

// JoinGang creates a rank with an id on a runner, where the caller needs no workspace. rankZero is the runner of rank 0.
func (c *Router) JoinGang(ctx context.Context, rankZero, runner, id string, join *skerryv1.JoinGangRequest) error {
	to, err := c.Reach(&raftlogv1.Workspace{Agent: auth.Caller(ctx).Subject, Runner: runner})
	if err != nil {
		return err
	}
	to.execution = id
	to.skillsAt = rankZero
	to.heldSkills = join.GetRequest().GetSkills()
	var command any
	switch r := join.GetRequest().GetRequest().(type) {
	case *skerryv1.HeldRequest_Shell:
		command = r.Shell
	case *skerryv1.HeldRequest_Command:
		command = r.Command
	case *skerryv1.HeldRequest_Job:
		command, r.Job.Nodes, r.Job.WaitMs, r.Job.IdempotencyKey = r.Job, join.GetNodes(), nil, ""
	default:
		return problem.Invalid("request", "upgrade the runner of rank 0", "is empty")
	}
	if opts := (launch{body: join.GetRequest()}).options(); opts != nil {
		opts.Background, opts.IdempotencyKey = true, ""
	}
	req := connect.NewRequest(join)
	if err := to.prepare(ctx, req.Header(), command); err != nil {
		return err
	}
	if _, err := to.Link.Gangs.JoinGang(ctx, req); err != nil {
		return to.Failure(ctx, err, Repeatable)
	}
	return nil
}

// rankFiles returns the place of the files that a rank left, or nil. Its runner checks whose they are.
func rankFiles(view state.Reader, caller auth.Identity, branch string) *raftlogv1.Workspace {
	id, err := ids.Parse(ids.Branch, branch)
	runner := view.RunnerByNumber(id.Runner())
	if err != nil || runner == nil || !caller.Allows(runner.GetName()) {
		return nil
	}
	return &raftlogv1.Workspace{Id: id.String(), Agent: caller.Subject, Runner: runner.GetName()}
}
