package coordinator

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// lineCommit is a snapshot whose content is a list of lines. Its id also names its tree and its bundle.
type lineCommit struct {
	id    string
	seq   uint64
	lines []string
}

// lineCopy is what a runner has of a workspace under one epoch.
type lineCopy struct {
	id, agent       string
	epoch           uint64
	head            *lineCommit
	fenced, adopted bool
}

func (c *lineCommit) snapshot() *skerryv1.Snapshot {
	return &skerryv1.Snapshot{Seq: c.seq, Digest: c.id, Commit: c.id}
}

func (w *lineCopy) status() *skerryv1.Workspace {
	out := &skerryv1.Workspace{Id: w.id, Agent: w.agent, Epoch: w.epoch, Head: w.head.snapshot(), State: skerryv1.WorkspaceReady}
	if w.fenced {
		out.State = skerryv1.WorkspaceFenced
	}
	return out
}

func (h *chipHost) commit(w *lineCopy, lines ...string) {
	w.head = &lineCommit{id: fmt.Sprintf("%064x", len(h.site.commits)), seq: w.head.seq + 1, lines: slices.Concat(w.head.lines, lines)}
	h.site.commits[w.head.id], h.stored[w.head.id] = w.head, true
	h.site.notify()
}

func staleEpoch(id string) error {
	return problem.New(connect.CodeAborted, problem.Fenced, "ask the coordinator again", "workspace %s was assigned to another runner", id)
}

func (h *chipHost) atEpoch(id string, epoch uint64) *lineCopy {
	for _, w := range append([]*lineCopy{h.current[id]}, h.aside...) {
		if w != nil && w.id == id && w.epoch == epoch {
			return w
		}
	}
	return nil
}

// open follows workspace.Manager.Committed.
func (h *chipHost) open(id, agent string, epoch uint64) (*lineCopy, error) {
	if w := h.atEpoch(id, epoch); w != nil {
		return w, nil
	}
	if h.current[id] != nil {
		return nil, staleEpoch(id)
	}
	h.current[id] = &lineCopy{id: id, agent: agent, epoch: epoch, head: &lineCommit{}}
	return h.current[id], nil
}

func (h *chipHost) addressed(call hostCall) (*lineCopy, error) {
	epoch, _ := strconv.ParseUint(call.Get(skerryv1.HeaderEpoch), 10, 64)
	return h.open(call.Get(skerryv1.HeaderWorkspace), call.Get(skerryv1.HeaderAgent), epoch)
}

func (h *chipHost) fence(w *lineCopy) {
	w.fenced = true
	for _, x := range slices.Backward(slices.Clone(h.live)) {
		if x.copy == w {
			h.end(x, skerryv1.StateCancelled, skerryv1.VerdictCancelled)
		}
	}
	h.site.notify()
}

func (h *chipHost) serveCopies(mux *http.ServeMux) {
	serveLocked(h, mux, rpc.TransferControlServiceOfferReplicaProcedure, h.offer)
	serveLocked(h, mux, rpc.TransferControlServiceAdoptWorkspaceProcedure, h.adopt)
	serveLocked(h, mux, rpc.TransferControlServiceFenceWorkspacesProcedure, h.fenceAll)
	serveLocked(h, mux, rpc.ReclaimControlServiceEraseWorkspaceProcedure, h.erase)
	serveLocked(h, mux, rpc.FileServiceWriteFileProcedure, h.write)
	serveLocked(h, mux, rpc.TransferControlServicePullReplicaProcedure, func(call hostCall, req *skerryv1.PullReplicaRequest) (*skerryv1.PullReplicaResponse, error) {
		c, err := h.pull(call, cmp.Or(req.GetBundle(), req.GetTree()), req.GetSource())
		if err == nil && !req.GetAhead() {
			h.replicas[req.GetWorkspace()] = c
		}
		return &skerryv1.PullReplicaResponse{}, err
	})
	serveLocked(h, mux, rpc.TransferControlServiceDropReplicaProcedure, func(_ hostCall, req *skerryv1.DropReplicaRequest) (*skerryv1.DropReplicaResponse, error) {
		delete(h.replicas, req.GetWorkspace())
		return &skerryv1.DropReplicaResponse{}, nil
	})
	serveLocked(h, mux, rpc.WorkspaceServiceListWorkspacesProcedure, func(call hostCall, _ *skerryv1.ListWorkspacesRequest) (*skerryv1.ListWorkspacesResponse, error) {
		w, err := h.addressed(call)
		if err != nil {
			return nil, err
		}
		return &skerryv1.ListWorkspacesResponse{Workspaces: []*skerryv1.Workspace{w.status()}}, nil
	})
	serveLocked(h, mux, rpc.FileServiceReadFileProcedure, func(call hostCall, _ *skerryv1.ReadFileRequest) (*skerryv1.ReadFileResponse, error) {
		w, err := h.addressed(call)
		if err != nil {
			return nil, err
		}
		return &skerryv1.ReadFileResponse{Text: strings.Join(w.head.lines, "\n")}, nil
	})
}

func (h *chipHost) offer(_ hostCall, req *skerryv1.OfferReplicaRequest) (*skerryv1.OfferReplicaResponse, error) {
	c := h.site.commits[req.GetCommit()]
	if req.GetReplica() {
		has := func(w *lineCopy) bool { return w != nil && w.id == req.GetWorkspace() && w.head.seq >= c.seq }
		inHistory := h.stored[c.id] && (has(h.current[req.GetWorkspace()]) || slices.ContainsFunc(h.aside, has))
		if h.replicas[req.GetWorkspace()] != c && !inHistory {
			return nil, problem.Missing("tree", "this runner does not keep that tree for the workspace")
		}
		return &skerryv1.OfferReplicaResponse{Bundle: c.id, Head: c.snapshot()}, nil
	}
	w, err := h.open(req.GetWorkspace(), req.GetAgent(), req.GetEpoch())
	if err != nil {
		return nil, err
	}
	if req.GetFinal() {
		h.fence(w)
		c = w.head
	}
	return &skerryv1.OfferReplicaResponse{Bundle: cmp.Or(c.id, strings.Repeat("0", 64)), Head: c.snapshot()}, nil
}

// pull takes 100 ms, or seconds for a large workspace that the runner has never had.
func (h *chipHost) pull(call hostCall, id string, source *skerryv1.PullSource) (*lineCommit, error) {
	s, c := h.site, cmp.Or(h.site.commits[id], h.site.commits[""])
	if c.id == "" || h.stored[id] {
		return c, nil
	}
	length := 100 * time.Millisecond
	if first := c.lines[0]; s.ops[first].large && !h.stored[first] {
		length = largeCopy
	}
	s.await(call, length, func() bool { return false })
	if call.Err() != nil || s.isCut(h.name, source.GetRunner()) || !s.host(source.GetRunner()).stored[id] {
		return nil, problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "repeat the call", "cannot read from %s", source.GetRunner()).Retry()
	}
	h.stored[id], h.stored[c.lines[0]] = true, true
	return c, nil
}

func (h *chipHost) adopt(call hostCall, req *skerryv1.AdoptWorkspaceRequest) (*skerryv1.AdoptWorkspaceResponse, error) {
	c, err := h.pull(call, req.GetCommit(), req.GetSource())
	if err != nil {
		return nil, err
	}
	if old := h.current[req.GetWorkspace()]; old != nil && old.epoch < req.GetEpoch() {
		h.fence(old)
		h.aside = append(h.aside, old)
		delete(h.current, old.id)
	}
	w, err := h.open(req.GetWorkspace(), req.GetAgent(), req.GetEpoch())
	if err != nil {
		return nil, err
	}
	if !w.adopted && c.seq > 0 {
		w.head, w.adopted = c, true
		h.commit(w)
		h.site.adoptions++
	}
	delete(h.replicas, w.id)
	return &skerryv1.AdoptWorkspaceResponse{Workspace: w.status()}, nil
}

func (h *chipHost) fenceAll(_ hostCall, req *skerryv1.FenceWorkspacesRequest) (*skerryv1.FenceWorkspacesResponse, error) {
	out := &skerryv1.FenceWorkspacesResponse{}
	for _, f := range req.GetFences() {
		w := h.current[f.GetWorkspace()]
		if w == nil {
			continue
		}
		if w.epoch < f.GetEpoch() {
			h.fence(w)
		}
		if branch := h.atEpoch(w.id, min(w.epoch, f.GetEpoch()-1)); branch != nil {
			out.Workspaces = append(out.Workspaces, branch.status())
		}
	}
	return out, nil
}

func (h *chipHost) erase(_ hostCall, req *skerryv1.EraseWorkspaceRequest) (*skerryv1.EraseWorkspaceResponse, error) {
	w := h.atEpoch(req.GetWorkspace(), req.GetEpoch())
	if w != nil {
		h.fence(w)
		h.aside = slices.DeleteFunc(h.aside, func(other *lineCopy) bool { return other == w })
	}
	if w == h.current[req.GetWorkspace()] {
		delete(h.current, req.GetWorkspace())
	}
	for id, x := range h.journal {
		if !req.GetKeepExecutions() && x.record.GetWorkspace() == req.GetWorkspace() && x.record.GetEpoch() == req.GetEpoch() {
			delete(h.journal, id)
		}
	}
	return &skerryv1.EraseWorkspaceResponse{}, nil
}

// write appends its text as a line.
func (h *chipHost) write(call hostCall, req *skerryv1.WriteFileRequest) (*skerryv1.WriteFileResponse, error) {
	w, err := h.addressed(call)
	if err != nil {
		return nil, err
	}
	hasTurn := func() bool {
		holder, _ := h.writers(w.id)
		return holder == "" || req.GetConcurrent()
	}
	if !h.site.await(call, 10*time.Second, hasTurn) {
		return nil, problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "wait", "an execution holds the workspace").Retry()
	}
	if w.fenced {
		return nil, staleEpoch(w.id)
	}
	h.site.begin(h.site.ops[req.GetText()], h, w)
	h.site.finish(h.site.ops[req.GetText()], true)
	h.commit(w, req.GetText())
	return &skerryv1.WriteFileResponse{}, nil
}
