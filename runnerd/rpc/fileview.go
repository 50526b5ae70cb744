package rpc

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/toolpolicy"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
)

// livePage replaces the snapshot's digest in the page tokens of a live read.
const livePage = "live"

type readRequest interface {
	GetSnapshot() string
	GetLive() bool
}

// fileView is the view that a read request selects.
type fileView struct {
	*workspace.View
	after   string   // where the previous page ended
	running []string // executions whose changes the view may lack
	skills  bool     // its root is /skills
}

// includesSensitive reports whether a request asks for sensitive paths, and refuses it
// if the coordinator did not allow that.
func includesSensitive(h http.Header, req any) (bool, error) {
	if r, ok := req.(interface{ GetIncludeSensitive() bool }); !ok || !r.GetIncludeSensitive() {
		return false, nil
	}
	if h.Get(toolpolicy.AnyCommandHeader) == "" {
		e := problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "omit it, or use a token with the shell permission and no limits on tools or commands",
			"sensitive paths need a token that can run any command")
		e.Field = "includeSensitive"
		return false, e
	}
	return true, nil
}

// readView opens the view for a request. Later pages use the first page's source.
func (s files) readView(ctx context.Context, h http.Header, req readRequest, token string) (v fileView, err error) {
	live, snapshot := req.GetLive(), req.GetSnapshot()
	if live && snapshot != "" {
		return v, problem.Invalid("live", "remove one of them", "cannot be combined with snapshot")
	}
	if v.after, snapshot, err = parsePage(token, snapshot); err != nil {
		return v, err
	}
	if token != "" {
		live = snapshot == livePage
	}
	all, err := includesSensitive(h, req)
	if err != nil {
		return v, err
	}
	defer func() {
		if all && err == nil {
			v.View = v.WithSensitive()
		}
	}()
	if rank, invalid := ids.Parse(ids.Branch, h.Get(skerryv1.HeaderWorkspace)); invalid == nil && !live && s.copies != nil {
		if v.View, err = s.copies.View(ctx, h.Get(skerryv1.HeaderAgent), rank); err == nil && snapshot != "" && snapshot != v.Digest() {
			err = problem.Invalid("snapshot", "omit it", "a rank has only its final files")
		}
		return v, err
	}
	open := committedOf
	if live {
		open = workspaceOf
	}
	w, err := open(ctx, s.workspaces, h)
	if err != nil {
		return v, err
	}
	if live {
		v.View, err = w.LiveView()
		return v, err
	}
	v.running = w.Running.IDs() // before the head, so that no commit falls between the two
	v.View, err = w.View(ctx, snapshot)
	return v, err
}

// explain adds to a "not found" error that running executions may have the file.
func (v fileView) explain(err error) error {
	var missing *problem.Error
	if len(v.running) == 0 || !errors.As(err, &missing) || missing.Reason != problem.NotFound {
		return err
	}
	const named = 8
	e := *missing
	e.Remedy = fmt.Sprintf("set live to see the uncommitted files of running executions (%s)", strings.Join(v.running[:min(len(v.running), named)], ", "))
	return &e
}
