package sciencediscovery

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// await waits for the change that a call began, unless that call failed with err.
func (s *environments) await(ctx context.Context, begun *skerryv1.EnvironmentRevision, err error) (*skerryv1.GetRevisionResponse, error) {
	for err == nil {
		var res *skerryv1.GetRevisionResponse
		res, err = callWithin(ctx, forever, s.api.Environments.GetRevision, &skerryv1.GetRevisionRequest{RevisionId: begun.GetId(), WaitMs: new(longPoll)})
		switch r := res.GetRevision(); r.GetState() {
		case "ready":
			return res, nil
		case "failed", "cancelled":
			err = fmt.Errorf("environment change %s: %s; %s", r.State, r.Failure.GetDetail(), r.Failure.GetRemedy())
		}
	}
	return nil, err
}

func (s *environments) create(r *http.Request, req struct{ Name, Language, BaseEnvironmentID string }) (any, error) {
	ctx, name := r.Context(), strings.TrimSpace(req.Name)
	if name == "" || len(name) > 70 || !slices.Contains(languages, req.Language) {
		return nil, errors.New("an environment needs a name of 1 to 70 characters, and the language python or r")
	}
	base, err := s.find(ctx, cmp.Or(req.BaseEnvironmentID, "starter-"+req.Language))
	if err != nil {
		return nil, err
	}
	res, err := call(ctx, s.api.Environments.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Runner: base.Runner, Name: skerryv1.InheritedPrefix + name,
		Language: req.Language, Base: base.Id, IdempotencyKey: rand.Text()})
	done, err := s.await(ctx, res.GetRevision(), err)
	if err != nil {
		return nil, err
	}
	head, err := s.revision(ctx, done.Revision.Id)
	return environmentObject(done.Environment, head), err
}

// changeable returns the environment that a route names.
func (s *environments) changeable(r *http.Request) (*skerryv1.Environment, error) {
	if strings.HasPrefix(r.PathValue("id"), "starter-") {
		return nil, errors.New("starter environments are read-only; create an environment from it")
	}
	return s.find(r.Context(), r.PathValue("id"))
}

// remove also deletes the copies on connected runners.
func (s *environments) remove(r *http.Request) (any, error) {
	ctx := r.Context()
	e, err := s.changeable(r)
	if err != nil {
		return nil, err
	}
	runners, err := upRunners(ctx, s.api)
	for _, runner := range runners {
		if copied, _ := s.copyOn(ctx, runner.Name, e.Id); copied != nil && err == nil { // a runner may have no environments
			_, err = call(ctx, s.api.Environments.DeleteEnvironment, &skerryv1.DeleteEnvironmentRequest{EnvironmentId: copied.Id})
		}
	}
	if err == nil {
		_, err = call(ctx, s.api.Environments.DeleteEnvironment, &skerryv1.DeleteEnvironmentRequest{EnvironmentId: e.Id})
	}
	return object{"deleted": e.Id}, err
}

type packageChange struct {
	Packages, Channels                    []string
	Manager, IndexURL, RunnerWorkspaceKey string
}

func (s *environments) install(r *http.Request, req packageChange) (any, error) {
	ctx := r.Context()
	e, err := s.changeable(r)
	if err != nil {
		return nil, err
	}
	for i, spec := range req.Packages {
		if strings.HasSuffix(spec, ".whl") && !strings.Contains(spec, "://") {
			dir := "./wheels/" + rand.Text()
			req.Packages[i] = dir + "/" + path.Base(spec)
			if err := s.copyWheel(ctx, req.RunnerWorkspaceKey, strings.TrimPrefix(spec, "./"), req.Packages[i]); err != nil {
				return nil, err
			}
			defer func() { // a leftover only takes space
				_, _ = call(context.WithoutCancel(ctx), s.api.Files.DeleteFile, &skerryv1.DeleteFileRequest{Path: dir, Recursive: true})
			}()
		}
	}
	res, err := call(ctx, s.api.Environments.InstallPackages, &skerryv1.InstallPackagesRequest{EnvironmentId: e.Id, Packages: req.Packages,
		Manager: req.Manager, Channels: req.Channels, IndexUrl: req.IndexURL, IdempotencyKey: rand.Text()})
	return s.changed(ctx, res.GetRevision(), err)
}

// copyWheel copies a file from a session's workspace to that of the listener's agent.
func (s *environments) copyWheel(ctx context.Context, key, from, to string) error {
	w, err := s.agents.of(ctx, key)
	if err := cmp.Or(err, checkPaths(from)); err != nil {
		return err
	}
	content, err := download(ctx, w.Client, "", from)
	if err != nil {
		return err
	}
	return upload(ctx, s.api, &skerryv1.UploadHeader{Path: to}, content.write)
}

func (s *environments) uninstall(r *http.Request, req packageChange) (any, error) {
	e, err := s.changeable(r)
	if err != nil {
		return nil, err
	}
	res, err := call(r.Context(), s.api.Environments.UninstallPackages, &skerryv1.UninstallPackagesRequest{EnvironmentId: e.Id, Packages: req.Packages, IdempotencyKey: rand.Text()})
	return s.changed(r.Context(), res.GetRevision(), err)
}

func (s *environments) changed(ctx context.Context, begun *skerryv1.EnvironmentRevision, err error) (any, error) {
	if _, err := s.await(ctx, begun, err); err != nil {
		return nil, err
	}
	rev, err := s.revision(ctx, begun.Id)
	return rev.Summary, err
}
