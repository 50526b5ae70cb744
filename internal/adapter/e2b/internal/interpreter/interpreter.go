// Package interpreter serves the routes of E2B's code interpreter from the kernels in a sandbox.
package interpreter

import (
	"bytes"
	"errors"
	"io"
	"net/http"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/kernels"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

type service struct {
	api skerryv1connect.ExecutionServiceClient
}

// Mount adds the routes of port 49999.
func Mount(mux *http.ServeMux, api *client.Client) {
	s := service{skerryv1connect.NewExecutionServiceClient(api.Connection())}
	mux.Handle("POST /execute", protocol.Handler(s.execute))
	mux.Handle("POST /contexts", protocol.Handler(s.create))
	mux.Handle("GET /contexts", s.manage("list"))
	mux.Handle("GET /health", s.manage("list"))
	mux.Handle("DELETE /contexts/{id}", s.manage("remove"))
	mux.Handle("POST /contexts/{id}/restart", s.manage("restart"))
}

func (s service) ask(r *http.Request, req kernels.Request) (*kernels.Response, error) {
	res, err := kernels.Ask(r.Context(), s.api, protocol.SandboxOf(r.Context()).Instance, req)
	if err != nil {
		return nil, err
	}
	if req.Action != "execute" || res.Status != 0 {
		_ = res.Events.Close()
	}
	switch res.Status {
	case 0:
		return res, nil
	case http.StatusBadRequest, http.StatusNotFound:
		return nil, protocol.Errorf(res.Status, "%s", res.Message)
	}
	return nil, protocol.Errorf(http.StatusInternalServerError, "%s", res.Message)
}

func (s service) manage(action string) protocol.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		res, err := s.ask(r, kernels.Request{Action: action, Context: r.PathValue("id")})
		if err == nil {
			protocol.Respond(w, http.StatusOK, res.Contexts)
		}
		return err
	}
}

func (s service) create(w http.ResponseWriter, r *http.Request) error {
	var body struct{ Language, Cwd string }
	if err := protocol.Decode(r, &body); err != nil {
		return err
	}
	res, err := s.ask(r, kernels.Request{Action: "create", Language: body.Language, Cwd: body.Cwd})
	if err != nil {
		return err
	}
	if len(res.Contexts) != 1 {
		return protocol.Errorf(http.StatusInternalServerError, "the sandbox created no context; end any other program on its port 49999")
	}
	protocol.Respond(w, http.StatusOK, res.Contexts[0])
	return nil
}

func (s service) execute(w http.ResponseWriter, r *http.Request) error {
	var body struct {
		Code     string            `json:"code"`
		Context  string            `json:"context_id"`
		Language string            `json:"language"`
		Env      map[string]string `json:"env_vars"`
	}
	if err := protocol.Decode(r, &body); err != nil {
		return err
	}
	if body.Context != "" && body.Language != "" {
		return protocol.Errorf(http.StatusBadRequest, "context_id and language exclude each other; send one of them")
	}
	res, err := s.ask(r, kernels.Request{Action: "execute", Context: body.Context, Language: body.Language, Code: body.Code, Env: body.Env})
	if errors.Is(err, kernels.ErrCut) {
		respond(w, http.NoBody)
	}
	if err != nil {
		return err
	}
	defer func() { _ = res.Events.Close() }()
	respond(w, res.Events)
	return nil
}

// respond streams the events, and aborts the connection if they are incomplete.
func respond(w http.ResponseWriter, events io.Reader) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("X-Accel-Buffering", "no")
	out := &stream{w: w}
	_, _ = out.Write(nil) // the headers
	if _, err := io.Copy(out, events); err != nil || !bytes.Equal(out.tail, lastEvent) {
		// The SDKs take the end of the body for success. After a broken one, they ask whether the sandbox runs.
		panic(http.ErrAbortHandler)
	}
}

var lastEvent = []byte(`{"type": "end_of_execution"}` + "\n")

// stream flushes each write, and remembers enough to recognize lastEvent.
type stream struct {
	w    http.ResponseWriter
	tail []byte
}

// Write implements io.Writer.
func (s *stream) Write(data []byte) (int, error) {
	s.tail = append(s.tail, data[max(0, len(data)-len(lastEvent)):]...)
	s.tail = s.tail[max(0, len(s.tail)-len(lastEvent)):]
	n, err := s.w.Write(data)
	if err == nil {
		err = http.NewResponseController(s.w).Flush()
	}
	return n, err
}
