package depfile

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/decodelimit"
)

// json reads renv.lock, or recognizes a Skerry lock or a conda environment in JSON.
func (p *parser) json(text string) error {
	if over := decodelimit.Default.JSON([]byte(text)); over != nil {
		return p.overLimit(text, over)
	}
	var keys map[string]json.RawMessage
	if err := json.Unmarshal([]byte(text), &keys); err != nil {
		at := p.Path
		if syntax := new(json.SyntaxError); errors.As(err, &syntax) {
			at = p.atOffset(text, int(syntax.Offset))
		}
		return refuse(at, "correct the JSON", "%v", err)
	}
	switch {
	case keys["format"] != nil:
		p.Manager, p.Language, p.Lock = "", "", []byte(text)
		return nil
	case keys["Packages"] != nil:
		return p.renv(text)
	case keys["dependencies"] != nil:
		return p.environment(text)
	}
	return refuse(p.Path, formats, "is not a known dependency file")
}

var renvRecord = lazyre.New(`"([\w.]+)"\s*:\s*\{`)

func (p *parser) renv(text string) error {
	var lock struct {
		R, Python struct{ Version string }
		Packages  map[string]struct{ Package, Version, Source string }
	}
	if err := json.Unmarshal([]byte(text), &lock); err != nil {
		return refuse(p.Path, "write it again with renv::snapshot()", "is not a valid renv.lock")
	}
	p.Manager, p.Language = "cran", "r"
	if lock.R.Version != "" {
		p.warn(p.Path, "written for R %.20q; the runner's R and repositories are used", lock.R.Version)
	}
	if lock.Python.Version != "" {
		p.warn(p.Path, "the Python section is not installed")
	}
	records := p.firstPositions(text, renvRecord())
	for _, name := range slices.Sorted(maps.Keys(lock.Packages)) {
		r, at := lock.Packages[name], cmp.Or(records[name], p.Path)
		if !slices.Contains([]string{"Repository", "CRAN", "Bioconductor"}, r.Source) {
			return refuse(at, "use a version from CRAN or Bioconductor", "%.80q has the unsupported source %.40q", name, r.Source)
		}
		p.Pinned = append(p.Pinned, Pinned{Name: cmp.Or(r.Package, name), Version: r.Version, At: at})
	}
	return nil
}
