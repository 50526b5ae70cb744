package routing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/wire"
)

// message holds a generated message whose type is chosen at run time.
type message struct{ proto.Message }

// initializer makes Connect decode into the generated type of a descriptor.
func initializer(d protoreflect.MessageDescriptor) func(connect.Spec, any) error {
	generated, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	return func(_ connect.Spec, into any) error {
		if m, ok := into.(*message); ok && err == nil {
			m.Message = generated.New().Interface()
		}
		return err
	}
}

// text returns a string field, or "" if the message has none of that name.
func (m *message) text(name protoreflect.Name) string {
	if field := m.ProtoReflect().Descriptor().Fields().ByName(name); field != nil {
		return m.ProtoReflect().Get(field).String()
	}
	return ""
}

// contextLink sends a request over the link in its context, so that one client
// serves all runners.
type contextLink struct{}

// Do implements connect.HTTPClient.
func (key contextLink) Do(r *http.Request) (*http.Response, error) {
	return r.Context().Value(key).(*link.ClientConn).Do(r)
}

// forwarder passes one RPC to the runner that its rule selects.
type forwarder struct {
	router     *Router
	executions ExecutionRouter
	launcher   *Launcher
	seen       seen
	rule       rules.Rule
	client     *connect.Client[message, message]
}

// ForwardByRule registers every RPC that needs no handler of its own.
func ForwardByRule(mux *http.ServeMux, router *Router, executions ExecutionRouter, launcher *Launcher, seen seen, opts ...connect.HandlerOption) {
	for path, rule := range rules.All() {
		if rule.Key == nil {
			continue
		}
		f := forwarder{router, executions, launcher, seen, rule, connect.NewClient[message, message](contextLink{}, link.BaseURL+path,
			append(wire.ClientOptions(), connect.WithResponseInitializer(initializer(rule.Method.Output())))...)}
		opts := append(slices.Clip(opts), connect.WithRequestInitializer(initializer(rule.Method.Input())))
		if rule.Method.IsStreamingServer() {
			mux.Handle(path, connect.NewServerStreamHandler(path, f.stream, opts...))
		} else {
			mux.Handle(path, connect.NewUnaryHandler(path, f.unary, opts...))
		}
	}
}

func (f forwarder) route(ctx context.Context, req *message, send func(proto.Message) error) (Target, error) {
	key, field := req.ProtoReflect().Get(f.rule.Key), f.rule.Key.JSONName()
	byID := func(kind ids.Kind, find func(context.Context, string) (Target, error)) (Target, error) {
		return f.executions.route(ctx, kind, executionCall{request: req.Message, id: key.String(), find: find, send: send})
	}
	switch f.rule.GetRoute() {
	case skerryv1.Route_ROUTE_WORKSPACE:
		sel := key.Message().Interface().(*skerryv1.WorkspaceSelector)
		if f.rule.Reads() {
			return f.router.routeRead(ctx, sel, req.Message)
		}
		if _, saves := req.Message.(*skerryv1.SaveOutputRequest); saves {
			return f.router.routeSave(ctx, sel)
		}
		return f.router.RouteWrite(ctx, sel, req.Message)
	case skerryv1.Route_ROUTE_EXECUTION:
		return byID(ids.Execution, f.executions.routeExecution)
	case skerryv1.Route_ROUTE_OWN_EXECUTION:
		return byID(ids.Execution, f.executions.RouteOwnExecution)
	case skerryv1.Route_ROUTE_JOB:
		return byID(ids.Job, f.executions.routeJob)
	case skerryv1.Route_ROUTE_ENVIRONMENT:
		id, err := f.router.environments().environmentID(ctx, field, key.String())
		if err != nil {
			return Target{}, err
		}
		req.ProtoReflect().Set(f.rule.Key, protoreflect.ValueOfString(id))
		return f.router.environments().routeByID(ctx, ids.Environment, field, id)
	case skerryv1.Route_ROUTE_REVISION:
		return f.router.environments().routeByID(ctx, ids.Revision, field, key.String())
	case skerryv1.Route_ROUTE_OUTPUT:
		return f.executions.routeOutput(ctx, field, key.String())
	case skerryv1.Route_ROUTE_INSTANCE:
		if ownerOnly(string(f.rule.Method.Name())) {
			return InstanceRouter{f.router}.Route(ctx, field, key.String())
		}
		return InstanceRouter{f.router}.routeAny(ctx, field, key.String())
	}
	return Target{}, fmt.Errorf("cannot forward by %s", f.rule.GetRoute())
}

func (f forwarder) effect(req *message) effect {
	switch f.rule.GetEffect() {
	case skerryv1.Effect_EFFECT_READ:
		return Reads
	case skerryv1.Effect_EFFECT_IDEMPOTENT:
		return Repeatable
	case skerryv1.Effect_EFFECT_WRITE_FILE:
		return byMode(req.text("if_exists"))
	case skerryv1.Effect_EFFECT_START:
		return ByKey(req.text("idempotency_key"))
	}
	return Unrepeatable
}

// begin routes a call. If it may start an execution, a drain waits for end.
func (f forwarder) begin(ctx context.Context, req *message, send func(proto.Message) error) (to Target, end func(), err error) {
	starts := f.rule.GetEffect() == skerryv1.Effect_EFFECT_START
	route := func(ctx context.Context) (Target, error) { return f.route(ctx, req, send) }
	if starts && f.rule.GetRoute() == skerryv1.Route_ROUTE_ENVIRONMENT {
		if err := f.launcher.prepareEnvironment(ctx, f.rule.Key.JSONName(), req.text(f.rule.Key.Name())); err != nil {
			return Target{}, nil, err
		}
		to, err = f.router.environments().routeChange(ctx, req.text("idempotency_key"), route)
	} else {
		to, err = route(ctx)
	}
	if err != nil || !starts {
		return to, func() {}, err
	}
	if err := checkStartOnVisit(ctx, to); err != nil {
		return Target{}, nil, err
	}
	if f.rule.GetRoute() == skerryv1.Route_ROUTE_ENVIRONMENT {
		to.terms = f.router.changeTerms(to.Workspace)
	}
	end, err = f.router.beginStart(&to, f.effect(req) == keyed)
	return to, end, err
}

func (f forwarder) unary(ctx context.Context, req *connect.Request[message]) (*connect.Response[message], error) {
	to, end, err := f.begin(ctx, req.Msg, nil)
	if errors.Is(err, errNoWorkspace) {
		if empty := emptyListing(req.Msg.Message); empty != nil {
			return connect.NewResponse(&message{empty}), nil
		}
	}
	if err != nil {
		return nil, err
	}
	defer end()
	unknown := false
	call := func(ctx context.Context, req *connect.Request[message]) (*connect.Response[message], error) {
		res, err := f.client.CallUnary(ctx, req)
		unknown = lacksMethod(err)
		return res, err
	}
	res, err := Forward(context.WithValue(ctx, contextLink{}, to.Link.Conn), to, req.Msg, call, f.effect(req.Msg))
	if unknown {
		return nil, TooOld(to.Link, "", string(f.rule.Method.Name()))
	}
	if err != nil {
		return nil, explainMissing(f.router.Store.Read(), to, cmp.Or(req.Msg.text("execution_id"), req.Msg.text("ref")), err)
	}
	f.noteCompletion(ctx, res.Msg)
	hideVariables(ctx, res.Msg.Message)
	nameHomeIn(to.Workspace, res.Msg.Message)
	f.router.environments().addOutdatedAtHome(ctx, to.Workspace, res.Msg.Message)
	if deletion, ok := req.Msg.Message.(*skerryv1.DeleteInstanceRequest); ok {
		id := deletion.GetInstanceId()
		return res, NotifyOwner(ctx, f.router.Store, to.Workspace.GetAgent(), "instance_deleted", id, "deleted instance "+id+" and its files")
	}
	return res, nil
}

// stream reads the runner's next message only after the caller took the last one.
func (f forwarder) stream(ctx context.Context, req *connect.Request[message], out *connect.ServerStream[message]) error {
	to, end, err := f.begin(ctx, req.Msg, func(m proto.Message) error { return out.Send(&message{m}) })
	if err != nil {
		return err
	}
	defer end()
	if f.rule.GetRoute() == skerryv1.Route_ROUTE_WORKSPACE { // a sync's record belongs to one workspace
		out.ResponseHeader().Set(skerryv1.HeaderWorkspace, to.Workspace.GetId())
	}
	ctx, cancel := context.WithCancel(context.WithValue(ctx, contextLink{}, to.Link.Conn))
	defer cancel()
	req = connect.NewRequest(req.Msg) // without the caller's headers
	if err := to.prepare(ctx, req.Header(), req.Msg); err != nil {
		return err
	}
	in, err := f.client.CallServerStream(ctx, req)
	if err != nil {
		return to.Failure(ctx, err, f.effect(req.Msg))
	}
	defer func() { _ = in.Close() }()
	for in.Receive() {
		if err := out.Send(in.Msg()); err != nil {
			return err
		}
		f.noteCompletion(ctx, in.Msg())
	}
	if lacksMethod(in.Err()) {
		return TooOld(to.Link, "", string(f.rule.Method.Name()))
	}
	if err := in.Err(); err != nil {
		return to.Failure(ctx, err, f.effect(req.Msg))
	}
	return nil
}

func (f forwarder) noteCompletion(ctx context.Context, res *message) {
	if !f.rule.GetReportsCompletion() {
		return
	}
	switch res := res.Message.(type) {
	case interface{ GetExecution() *skerryv1.Execution }:
		f.executions.describe(ctx, res.GetExecution())
		f.seen.Saw(ctx, res.GetExecution())
	case interface{ GetJob() *skerryv1.Job }:
		f.executions.describe(ctx, res.GetJob().GetExecution())
		f.seen.Saw(ctx, res.GetJob().GetExecution())
	}
}
