package sciencediscovery

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	bolt "go.etcd.io/bbolt"

	"skerry.internal/client"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	revisionTable table[revision] = "revisions"
	copyTable     table[string]   = "copies" // the original of each shipped revision
	provisioner                   = "skerry"
)

var languages = []string{"python", "r"}

// environments belong to the listener's agent and are built on its runner. The
// workspaces' agents use them, or a shipped copy, as inherited environments.
type environments struct {
	api      *client.Client
	agents   *agents
	db       *bolt.DB
	version  string
	shipping sync.Mutex
}

// revision is stored because its snapshot must never change or expire.
type revision struct {
	Summary  object
	Snapshot []byte
}

func (s *environments) register(m router) {
	m.route("GET /environments", http.StatusOK, s.list)
	m.route("POST /environments", http.StatusCreated, withBody(s.create))
	m.route("DELETE /environments/{id}", http.StatusOK, s.remove)
	m.route("POST /environments/{id}/install", http.StatusCreated, withBody(s.install))
	m.route("POST /environments/{id}/uninstall", http.StatusCreated, withBody(s.uninstall))
	m.route("GET /environment-revisions", http.StatusOK, s.revisions)
	m.route("GET /environment-revisions/{id}/snapshot", http.StatusOK, s.snapshot)
}

// publicID returns "" for an environment that the protocol does not show.
func publicID(e *skerryv1.Environment) string {
	switch {
	case e.Shared && e.Name == e.Language+"-base":
		return "starter-" + e.Language
	case !e.Shared && strings.HasPrefix(e.Name, skerryv1.InheritedPrefix) && e.Origin == "":
		return e.Id
	}
	return ""
}

func environmentObject(e *skerryv1.Environment, head revision) object {
	kind := "task"
	if e.Shared {
		kind = "starter"
	}
	return object{"id": publicID(e), "name": strings.TrimPrefix(e.Name, skerryv1.InheritedPrefix), "kind": kind, "language": e.Language,
		"currentRevisionId": e.Head, "createdAt": isoStamp(e.Created), "updatedAt": head.Summary["createdAt"]}
}

// all returns the environments by public id. Of several starters, the newest that is ready counts.
func (s *environments) all(ctx context.Context) (map[string]*skerryv1.Environment, error) {
	runner, err := runnerOf(ctx, s.api)
	if err != nil {
		return nil, err
	}
	res, err := call(ctx, s.api.Environments.ListEnvironments, &skerryv1.ListEnvironmentsRequest{Runner: runner})
	found := map[string]*skerryv1.Environment{}
	for _, e := range res.GetEnvironments() {
		if id := publicID(e); id != "" && (e.Head != "" || found[id].GetHead() == "") {
			found[id] = e
		}
	}
	return found, err
}

func (s *environments) list(r *http.Request) (any, error) {
	all, err := s.all(r.Context())
	out := []object{}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if all[id].Head == "" {
			continue
		}
		head, err := s.revision(r.Context(), all[id].Head)
		if err != nil {
			return nil, err
		}
		out = append(out, environmentObject(all[id], head))
	}
	return out, err
}

// find builds a starter that is not ready yet.
func (s *environments) find(ctx context.Context, id string) (*skerryv1.Environment, error) {
	all, err := s.all(ctx)
	if err != nil || all[id].GetHead() != "" {
		return all[id], err
	}
	language, ok := strings.CutPrefix(id, "starter-")
	if !ok || !slices.Contains(languages, language) {
		return nil, fmt.Errorf("environment %.80q not found", id)
	}
	res, err := call(ctx, s.api.Environments.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: language + "-base"})
	done, err := s.await(ctx, res.GetRevision(), err)
	return done.GetEnvironment(), err
}

// runtime returns the environment of a Python or R request, or "" for the system's tools.
// Without a revision, it is the language's starter once the environment setup is complete.
func (s *environments) runtime(ctx context.Context, req request) (string, error) {
	all, err := s.all(ctx)
	switch revision, ready := req.EnvironmentRevisionID, all["starter-python"].GetHead() != ""; {
	case transient(err):
		return "", err
	case ready && revision == "":
		return "starter-" + req.Language, nil
	case !ready && revision == req.PermissionEpoch.EnvironmentRevisionID:
		return "", nil
	}
	return s.withHead(ctx, req.EnvironmentRevisionID)
}

// withHead returns the environment of a current revision, or "" for the system's tools.
func (s *environments) withHead(ctx context.Context, revision string) (string, error) {
	if revision == "" || strings.HasPrefix(revision, "system-") {
		return "", nil
	}
	all, err := s.all(ctx)
	for id, e := range all {
		if e.Head == revision {
			return id, nil
		}
	}
	return "", cmp.Or(err, errors.New("environmentRevisionId: is not the current revision of an environment"))
}

// provide returns the id under which an agent can use an environment on its own runner.
func (s *environments) provide(ctx context.Context, agent *client.Client, id string) (string, error) {
	if id == "" {
		return "", nil
	}
	e, err := s.find(ctx, id)
	if err != nil {
		return "", err
	}
	runner, err := runnerOf(ctx, agent)
	if err != nil || runner == e.Runner {
		return e.Id, err
	}
	s.shipping.Lock()
	defer s.shipping.Unlock()
	copied, err := s.copyOn(ctx, runner, e.Id)
	if err != nil {
		return "", err
	}
	if from, err := s.original(copied.GetHead()); err != nil || from == e.Head {
		return copied.GetId(), err
	}
	res, err := call(ctx, s.api.Environments.ShipEnvironment, &skerryv1.ShipEnvironmentRequest{EnvironmentId: e.Id, RevisionId: e.Head, Runner: runner,
		Name: skerryv1.InheritedPrefix + e.Id, IdempotencyKey: rand.Text()})
	if err == nil {
		err = copyTable.put(s.db, res.Revision.GetId(), e.Head)
	}
	done, err := s.await(ctx, res.GetRevision(), err)
	return done.GetEnvironment().GetId(), err
}

// copyOn returns a runner's copy of an environment, or nil.
func (s *environments) copyOn(ctx context.Context, runner, id string) (*skerryv1.Environment, error) {
	res, err := call(ctx, s.api.Environments.ListEnvironments, &skerryv1.ListEnvironmentsRequest{Runner: runner})
	for _, e := range res.GetEnvironments() {
		if e.Name == skerryv1.InheritedPrefix+id {
			return e, nil
		}
	}
	return nil, err
}

func (s *environments) original(revision string) (string, error) {
	from, err := copyTable.get(s.db, revision)
	return cmp.Or(from, revision), err
}

func (s *environments) revisions(r *http.Request) (any, error) {
	all, err := s.all(r.Context())
	out := []object{}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		res, err := call(r.Context(), s.api.Environments.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: all[id].Id})
		if err != nil {
			return nil, err
		}
		for _, listed := range slices.Backward(res.Revisions) {
			if listed.State != "ready" {
				continue
			}
			rev, err := s.revision(r.Context(), listed.Id)
			if err != nil {
				return nil, err
			}
			out = append(out, rev.Summary)
		}
	}
	return out, err
}

func (s *environments) snapshot(r *http.Request) (any, error) {
	rev, err := s.revision(r.Context(), r.PathValue("id"))
	return stream{uint64(len(rev.Snapshot)), func(w io.Writer) error { _, err := w.Write(rev.Snapshot); return err }}, err
}

// revision describes a revision. Its snapshot is Skerry's lock file.
func (s *environments) revision(ctx context.Context, id string) (revision, error) {
	rev, err := revisionTable.get(s.db, id)
	if err != nil || rev.Summary != nil {
		return rev, err
	}
	res, err := call(ctx, s.api.Environments.GetRevision, &skerryv1.GetRevisionRequest{RevisionId: id})
	if err != nil {
		return rev, err
	}
	e, r := res.Environment, res.Revision
	lock, err := call(ctx, s.api.Environments.ExportEnvironment, &skerryv1.ExportEnvironmentRequest{EnvironmentId: e.Id, RevisionId: id})
	if err != nil {
		return rev, err
	}
	hash, packages := hexSum(lock.Content), []string{}
	for _, p := range r.Packages {
		packages = append(packages, p.Name+"="+p.Version)
	}
	rev = revision{Snapshot: lock.Content, Summary: object{"id": id, "environmentId": publicID(e), "language": e.Language, "languageVersion": r.Platform.GetVersion(),
		"packages": packages, "channels": list(r.Channels), "packageSpecHash": hash, "platform": r.Platform.GetOs() + "-" + r.Platform.GetArch(), "provisioner": provisioner,
		"runnerVersion": s.version, "createdAt": isoStamp(r.Ended), "snapshot": object{"hash": hash, "size": len(lock.Content)}}}
	return rev, revisionTable.put(s.db, id, rev)
}
