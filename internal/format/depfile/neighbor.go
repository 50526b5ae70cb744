package depfile

import "path"

// neighbor returns the path of a file beside the main one, and whether it exists.
func (p *parser) neighbor(base string) (string, bool) {
	name := path.Join(path.Dir(p.Path), base)
	return name, p.Exists != nil && name != p.Path && p.Exists(name)
}

// neighborTOML decodes the manifest beside a lock, if there is one.
func (p *parser) neighborTOML(base string, into any) (found bool, err error) {
	name, ok := p.neighbor(base)
	if !ok {
		return false, nil
	}
	text, err := p.loadIncluded(p.Path, name)
	if err != nil {
		return false, err
	}
	own := &parser{File: File{Path: name}}
	if over := tomlLimits.TOML(text); over != nil {
		return false, own.overLimit(text, over)
	}
	err = own.decodeTOML(text, into)
	return err == nil, err
}

// exportRemedies are for the locks that are not read.
var exportRemedies = map[string]string{
	"poetry.lock":  "give the output of: poetry export",
	"pdm.lock":     "give the output of: pdm export",
	"Pipfile.lock": "give the output of: pipenv requirements --hash",
}

// nameLocks warns of each of these locks that is beside a file with loose versions.
func (p *parser) nameLocks(bases ...string) {
	for _, base := range bases {
		if name, ok := p.neighbor(base); ok {
			remedy := exportRemedies[base]
			if remedy == "" {
				remedy = "give it as the file"
			}
			p.warn(p.Path, "the versions in %.256s are not used; to install those, %s", name, remedy)
		}
	}
}
