package protocol

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/format/decodelimit"
)

// maxMessage limits a request.
const maxMessage = 8 << 20

// Unmarshal refuses unknown fields, so that no feature is ignored. Empty data leaves v as it is.
func Unmarshal(data []byte, v any) error {
	if len(bytes.TrimSpace(data)) == 0 {
		return nil
	}
	if over := decodelimit.Default.JSON(data); over != nil {
		return Errorf(http.StatusBadRequest, "the request is too large: %v", over)
	}
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	err := d.Decode(v)
	if err == nil {
		return nil
	}
	if name, unknown := strings.CutPrefix(err.Error(), "json: unknown field "); unknown {
		return Unsupported("the field "+name[:min(len(name), 100)], "leave it out")
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && e.Field != "" {
		return Errorf(http.StatusBadRequest, "%.200s: got %.100s; send a value of type %s", e.Field, e.Value, e.Type)
	}
	return Errorf(http.StatusBadRequest, "the request is not valid JSON: %.200v", err)
}

// Decode reads a request's body with Unmarshal.
func Decode(r *http.Request, v any) error {
	data, err := io.ReadAll(io.LimitReader(r.Body, maxMessage+1))
	switch {
	case err != nil:
		return Errorf(http.StatusBadRequest, "the request broke off; send it again")
	case len(data) > maxMessage:
		return Errorf(http.StatusBadRequest, "the request is larger than 8 MiB; send large content as a file")
	}
	return Unmarshal(data, v)
}

// Respond writes v as JSON, or no body if it is nil.
func Respond(w http.ResponseWriter, status int, v any) {
	if v == nil {
		w.WriteHeader(status)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // it fails only if the client has left
}

// Handler is an HTTP handler that returns its error before it has written anything.
type Handler func(http.ResponseWriter, *http.Request) error

// ServeHTTP implements http.Handler.
func (h Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := h(w, r); err != nil && SandboxOf(r.Context()).Instance != "" {
		Fail(w, FromProxy(SandboxOf(r.Context()).Instance, Blame(r.Context(), err)))
	} else if err != nil {
		Fail(w, err)
	}
}

// codec serves Connect's JSON with plain structs.
type codec string

func (c codec) Name() string                     { return string(c) }
func (codec) Marshal(v any) ([]byte, error)      { return json.Marshal(v) }
func (codec) Unmarshal(data []byte, v any) error { return Unmarshal(data, v) }

var options = connect.WithHandlerOptions(connect.WithCodec(codec("json")), connect.WithCodec(codec("json; charset=utf-8")),
	connect.WithReadMaxBytes(maxMessage), connect.WithCompressMinBytes(1<<30))

// Unary serves a Connect procedure, such as "/process.Process/List". user is the requested one, or "".
func Unary[Req, Res any](mux *http.ServeMux, procedure string, call func(ctx context.Context, user string, req *Req) (*Res, error)) {
	mux.Handle(procedure, connect.NewUnaryHandler(procedure, func(ctx context.Context, req *connect.Request[Req]) (*connect.Response[Res], error) {
		res, err := call(ctx, RequestedUser(req.Header()), req.Msg)
		if err != nil {
			return nil, rpcError(ctx, err)
		}
		return connect.NewResponse(res), nil
	}, options, withProtobuf(procedure)))
}

// ServerStream is Unary for a procedure that sends several messages.
func ServerStream[Req, Res any](mux *http.ServeMux, procedure string, call func(ctx context.Context, user string, req *Req, send func(*Res) error) error) {
	mux.Handle(procedure, connect.NewServerStreamHandler(procedure, func(ctx context.Context, req *connect.Request[Req], out *connect.ServerStream[Res]) error {
		return rpcError(ctx, call(ctx, RequestedUser(req.Header()), req.Msg, out.Send))
	}, options, withProtobuf(procedure)))
}

// ClientStream is Unary for a procedure that receives several messages and returns an empty one.
func ClientStream[Req any](mux *http.ServeMux, procedure string, call func(ctx context.Context, in *connect.ClientStream[Req]) error) {
	mux.Handle(procedure, connect.NewClientStreamHandler(procedure, func(ctx context.Context, in *connect.ClientStream[Req]) (*connect.Response[struct{}], error) {
		if err := call(ctx, in); err != nil {
			return nil, rpcError(ctx, err)
		}
		return connect.NewResponse(&struct{}{}), nil
	}, options, withProtobuf(procedure)))
}
