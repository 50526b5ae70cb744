package audit

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/internal/api/origin"
	runnerlink "skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// startedAfter is when a change in flight gets a first record, in case the coordinator crashes.
	startedAfter = time.Second
	// Records of unauthenticated callers beyond this rate are only counted.
	unauthenticatedPerSecond, unauthenticatedBurst = 10, 100

	viaAPI, viaWorker, viaSocket = "api", "worker", "socket"

	// Actions of calls that are not RPCs.
	actionCallTool, actionAdminToken, actionConnect, actionUnknown = "CallTool", "IssueAdminToken", "ConnectRunner", "Unknown"
)

// Options say what is recorded.
type Options struct {
	Disabled bool
	// Reads includes calls that change nothing, and Commands the text of commands.
	Reads, Commands bool
}

// Recorder is the interceptor that records calls. Their rules decide which.
type Recorder struct {
	logs      *Logs
	options   Options
	strangers *rate.Limiter
	// identify authenticates a call that reached no handler.
	identify func(*http.Request) auth.Identity
}

// NewRecorder returns a recorder that writes to logs. identify returns the zero Identity
// for invalid credentials.
func NewRecorder(logs *Logs, options Options, identify func(*http.Request) auth.Identity) *Recorder {
	return &Recorder{logs, options, rate.NewLimiter(unauthenticatedPerSecond, unauthenticatedBurst), identify}
}

type addressKey struct{}

// Observe notes where a request comes from. Calls that bypass it are from the admin socket.
func (r *Recorder) Observe(next http.Handler, address func(*http.Request) string) http.Handler {
	if r.options.Disabled {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		ctx, from := context.WithValue(req.Context(), addressKey{}, address(req)), origin.Read(req.Header)
		if req.URL.Path == rules.MCPPath {
			ctx, from = origin.OnRefusal(ctx, r.toolRefused), origin.Origin{Via: origin.MCP}
		}
		next.ServeHTTP(w, req.WithContext(origin.With(ctx, from)))
	})
}

// Refused records a request that reached no handler.
func (r *Recorder) Refused(req *http.Request, e *problem.Error) {
	rule := rules.For(req.URL.Path)
	unremarkable := !r.covers(rule) || req.URL.Path == runnerlink.Path
	if r.options.Disabled || e.Reason == problem.NotLeader || unremarkable && !refusal(e) {
		return
	}
	id := r.identify(req)
	call := newEntry(req.Context(), id, actionOf(req.URL.Path))
	if id.Role == "" {
		_, secret, _ := strings.Cut(req.Header.Get("Authorization"), " ")
		if claimed, _, ok := auth.ParseSecret(secret); ok && len(claimed) <= maxTokenID {
			call.request = map[string]string{"claimedTokenId": claimed}
		}
	}
	r.finish(call, e)
}

// maxTokenID is shorter than a secret.
const maxTokenID = 40

func (r *Recorder) toolRefused(ctx context.Context, err error) {
	r.finish(newEntry(ctx, auth.Caller(ctx), actionCallTool), err)
}

// covers reports whether calls are recorded even if they are not refused: changes,
// and bulk exports to admins.
func (r *Recorder) covers(rule rules.Rule) bool {
	if rule.GetRole() == skerryv1.Role_ROLE_COORDINATOR && rule.Method != nil {
		return false // the leader records the call that caused it
	}
	if !rule.Reads() {
		return true
	}
	switch rule.GetRole() {
	case skerryv1.Role_ROLE_ADMIN:
		return r.options.Reads || rule.Method != nil && rule.Method.IsStreamingServer()
	case skerryv1.Role_ROLE_AGENT:
		return r.options.Reads
	}
	return false
}

func actionOf(path string) string {
	if method := rules.For(path).Method; method != nil {
		return string(method.Name())
	}
	switch path {
	case rules.MCPPath:
		return actionCallTool
	case rules.RecoveryPath:
		return actionAdminToken
	case runnerlink.Path:
		return actionConnect
	}
	if rules.For(path).ForMetrics {
		return "ReadMetrics"
	}
	return actionUnknown
}

// knownAction reports whether a record can have the action, ignoring case.
func knownAction(action string) bool {
	names := []string{actionCallTool, actionAdminToken, actionConnect, actionUnknown, actionPrune, actionRecover, actionDrop, origin.SignIn, origin.SignOut}
	for _, pkg := range []protoreflect.FullName{"skerry.v1", "skerry.backup.v1"} {
		protoregistry.GlobalFiles.RangeFilesByPackage(pkg, func(file protoreflect.FileDescriptor) bool {
			for i := range file.Services().Len() {
				methods := file.Services().Get(i).Methods()
				for j := range methods.Len() {
					names = append(names, string(methods.Get(j).Name()))
				}
			}
			return true
		})
	}
	return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, action) })
}

func newEntry(ctx context.Context, id auth.Identity, action string) entry {
	from := origin.Of(ctx)
	address, remote := ctx.Value(addressKey{}).(string)
	record := &skerryv1.AuditRecord{Agent: id.Subject, Role: id.Role, Project: id.Agent.GetProject(), TokenId: id.TokenID,
		Address: address, Via: cmp.Or(from.Via, viaAPI), Tool: from.Tool, Action: action}
	if from.Step != "" && action == "GetOwnToken" {
		record.Action = from.Step
	}
	switch {
	case !remote:
		record.Via, record.Role = viaSocket, skerryv1.RoleAdmin
	case id.Delegated:
		record.Via = viaWorker
	}
	return entry{record: record}
}

// refusal reports whether credentials, a policy or a quota stopped a call.
func refusal(err error) bool {
	code := connect.CodeOf(problem.Connect(err))
	if code == connect.CodeUnauthenticated || code == connect.CodePermissionDenied {
		return true
	}
	reason := problem.Of(err).GetReason()
	return reason == problem.ApprovalPending || reason == problem.QuotaExceeded
}

// finish writes the record. Only refusals keep their message, because other errors can quote content.
func (r *Recorder) finish(e entry, err error) {
	e.record.Result = resultOK
	if err != nil {
		e.record.Result = resultFailed
		e.record.Reason = cmp.Or(input.Clip(problem.Of(err).GetReason(), maxText), strings.ToUpper(connect.CodeOf(err).String()))
		if wire := new(connect.Error); refusal(err) && errors.As(problem.Connect(err), &wire) {
			message := strings.TrimSuffix(wire.Message(), "; "+problem.Of(err).GetRemedy())
			e.record.Result, e.record.Message = resultRefused, input.Clip(message, maxRawText)
		}
	}
	switch {
	case e.record.Role != "" || err == nil:
		r.logs.calls.add(e)
	case r.strangers.Allow():
		r.logs.unauthenticated.add(e)
	default:
		r.logs.unauthenticated.dropped.Add(1)
	}
}

// call is a call in flight.
type call struct {
	recorder *Recorder
	began    time.Time
	timer    *time.Timer

	mu    sync.Mutex
	entry entry
	// announced: it has a started record.
	covered, announced, ended bool
}

func (r *Recorder) begin(ctx context.Context, procedure string) *call {
	rule, id := rules.For(procedure), auth.Caller(ctx)
	c := &call{recorder: r, covered: r.covers(rule), began: time.Now(), entry: newEntry(ctx, id, actionOf(procedure))}
	if action := c.entry.record.Action; action == origin.SignIn || action == origin.SignOut {
		c.covered = true
	}
	if peer, ok := auth.CallingPeer(ctx); ok && rule.Open() {
		c.entry.record.Agent = peer.Name // without a role: the handler may still reject the certificate
	}
	if c.covered && id.Role != "" {
		c.timer = time.AfterFunc(startedAfter, c.started)
	}
	return c
}

func (c *call) started() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.covered && !c.announced && !c.ended {
		c.announced = true
		e := c.entry.clone()
		e.record.Result = resultStarted
		c.recorder.logs.calls.add(e)
	}
}

// received describes the first request message.
func (c *call) received(message any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m, ok := message.(proto.Message); ok && c.entry.request == nil {
		c.entry.request = map[string]string{}
		describe(c.entry.request, "", m.ProtoReflect())
		if c.recorder.options.Commands {
			c.entry.command = commandOf(m)
		}
	}
}

func (c *call) end(response any, err error) {
	if c.timer != nil {
		c.timer.Stop()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	if !c.covered && (err == nil || !refusal(err)) {
		return
	}
	if m, ok := response.(proto.Message); ok {
		c.entry.record.Details = outcome(m.ProtoReflect())
	}
	c.entry.record.DurationMs = uint32(time.Since(c.began).Milliseconds())
	c.recorder.finish(c.entry, err)
}
