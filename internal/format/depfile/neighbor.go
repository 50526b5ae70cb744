package depfile

import "path"

// neighbors finds the files beside the main one.
type neighbors struct {
	file *File
	// dir is their directory as commands see it.
	dir string
	// exists may be nil.
	exists func(name string) bool
	load   func(at, name string) (string, error)
}

// find returns the path of a file beside the main one, and whether it exists.
func (n *neighbors) find(base string) (string, bool) {
	name := path.Join(path.Dir(n.file.Path), base)
	return name, n.exists != nil && name != n.file.Path && n.exists(name)
}

// decode decodes the manifest beside a lock, if there is one.
func (n *neighbors) decode(base string, into any) (found bool, err error) {
	name, ok := n.find(base)
	if !ok {
		return false, nil
	}
	text, err := n.load(n.file.Path, name)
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
	"pdm.lock":     "give the output of: pdm export",
	"Pipfile.lock": "give the output of: pipenv requirements --hash",
}

// nameLocks warns of each of these locks that is beside a file with loose versions.
func (n *neighbors) nameLocks(bases ...string) {
	for _, base := range bases {
		if name, ok := n.find(base); ok {
			remedy := exportRemedies[base]
			if remedy == "" {
				remedy = "give it as the file"
			}
			n.file.warn(n.file.Path, "the versions in %.256s are not used; to install those, %s", name, remedy)
		}
	}
}
