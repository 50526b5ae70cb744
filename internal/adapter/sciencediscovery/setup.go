package sciencediscovery

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"time"

	"skerry.internal/internal/base/starter"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// setup reports and starts the build of the Python starter. R's is built at its first use.
type setup struct{ environments *environments }

func (s *setup) register(m router) {
	m.route("GET /environment-setup", http.StatusOK, s.get)
	m.route("POST /environment-setup", http.StatusAccepted, withBody(func(r *http.Request, req struct{ Confirmed bool }) (any, error) {
		if !req.Confirmed {
			return nil, errors.New("confirmed: must be true")
		}
		all, err := s.environments.all(r.Context())
		if err == nil && all["starter-python"].GetHead() == "" {
			_, err = call(r.Context(), s.environments.api.Environments.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: starter.Python, WaitMs: new(uint32(0))})
		}
		if err != nil {
			return nil, err
		}
		return s.get(r)
	}))
}

func (s *setup) get(r *http.Request) (any, error) {
	out, err := s.progress(r.Context())
	if err != nil {
		return nil, err
	}
	component := maps.Clone(out)
	component["action"] = nil
	maps.Copy(out, object{"allowedChannels": []string{}, "managedProvisioner": false, "provisioner": provisioner, "provisionerVersion": s.environments.version,
		"networkPolicy": "allowed-channels", "components": object{"conda": component, "micromamba": component},
		"starterPackages": object{"python": []string{"numpy", "pandas", "scipy", "matplotlib"}, "r": []string{"data.table", "tidyverse"}}})
	return out, nil
}

func (s *setup) progress(ctx context.Context) (object, error) {
	out := object{"state": "not-configured", "phase": "pending", "message": "The Python starter is not built yet", "error": nil,
		"startedAt": nil, "completedAt": nil, "updatedAt": isoTime(time.Now())}
	all, err := s.environments.all(ctx)
	if err != nil && !transient(err) {
		out["state"], out["phase"], out["message"] = "disabled", "disabled", describe(err)
		return out, nil
	}
	e := all["starter-python"]
	if e == nil {
		return out, err
	}
	out["startedAt"], out["message"] = isoStamp(e.Created), "Python starter: "+e.State
	switch e.State {
	case "ready":
		head, err := s.environments.revision(ctx, e.Head)
		if err != nil {
			return nil, err
		}
		out["state"], out["phase"], out["completedAt"] = "ready", "complete", head.Summary["createdAt"]
	case "failed":
		out["state"], out["phase"], out["error"] = "failed", "failed", "see skerry env history "+e.Id
	default:
		out["state"], out["phase"] = "installing", "creating-python-base"
	}
	return out, nil
}
