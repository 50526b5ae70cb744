// Package pydriver starts the Python drivers of the pip and conda managers.
package pydriver

import (
	_ "embed" // start.sh

	"skerry.internal/envmgr"
)

//go:embed start.sh
var start []byte

// Step returns a step that runs files["driver.py"], with the host's Python if that
// is usable and otherwise with one from the environment.
func Step(name, hostPython string, files map[string][]byte) envmgr.Step {
	files["start.sh"] = start
	return envmgr.Step{Name: name, Argv: []string{"sh", envmgr.ScratchDir + "/start.sh", hostPython}, Files: files,
		Env: map[string]string{"LC_ALL": "C.UTF-8", "PYTHONNOUSERSITE": "1", "PYTHONDONTWRITEBYTECODE": "1"}}
}
