package rpc

import (
	"context"
	"net/http"
	"path"

	"skerry.internal/internal/format/skillpack"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/tools/skillsets"
	"skerry.internal/runnerd/workspace"
)

// skillsDir returns the host directory of the skills that a call sees.
func skillsDir(cache skillsets.Cache, h http.Header, field string) (string, error) {
	dir, ok := cache.Use(h.Get(skerryv1.HeaderSkills))
	if !ok {
		return "", problem.Missing(field, "no published skill is available to your project")
	}
	return dir, nil
}

// viewAt is readView for a path that may be below /skills. It makes *p relative to the view.
func (s files) viewAt(ctx context.Context, h http.Header, req readRequest, token string, p *string) (v fileView, err error) {
	if *p, v.skills = skillpack.CutDir(*p); !v.skills {
		return s.readView(ctx, h, req, token)
	}
	dir, err := skillsDir(s.skillSets, h, "path")
	if err != nil {
		return v, err
	}
	w, err := workspaceOf(ctx, s.workspaces, h)
	if err != nil {
		return v, err
	}
	v.View = w.MountView(dir)
	v.after, _, err = parsePage(token, "")
	return v, err
}

// locate gives files of skills the paths at which commands see them.
func (v fileView) locate(files ...*skerryv1.FileInfo) {
	for _, f := range files {
		f.Path = v.located(f.Path)
	}
}

func (v fileView) located(p string) string {
	if v.skills {
		return path.Join(skillpack.Dir, p)
	}
	return p
}

// scriptPath returns a path relative to the workspace, or an absolute one below /skills.
func (s *submitter) scriptPath(h http.Header, asked string) (string, error) {
	rest, skill := skillpack.CutDir(asked)
	script, err := workspace.CleanPath("scriptPath", rest)
	if err != nil || !skill {
		return script, err
	}
	if h.Get(skerryv1.HeaderOnlyKnown) == "" { // the lookup of a key comes without skills
		_, err = skillsDir(s.skillSets, h, "scriptPath")
	}
	return path.Join(skillpack.Dir, script), err
}
