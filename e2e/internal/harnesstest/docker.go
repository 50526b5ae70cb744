package harnesstest

import (
	"embed"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
)

var (
	//go:embed testdata/docker.txtar
	dockerTasks []byte
	//go:embed testdata/*.py
	scripts embed.FS
)

// Docker has the files of the harnesses that use Docker.
type Docker struct {
	// Dir is for users to copy.
	Dir     string
	rewards map[string]float64
}

// Docker also adds an image with SWE-ReX's server to the registry.
func (s Site) Docker(t *testing.T) Docker {
	tasks, rewards := s.Tasks(t)
	d := Docker{dockertest.Home(t), rewards}
	rewards["database-service"] = 1
	rewards["start-command"] = 0 // Harbor replaces the image's CMD
	own, err := fs.Sub(scripts, "testdata")
	must(t, err)
	must(t, os.CopyFS(d.Dir, own))
	must(t, os.Rename(tasks, d.Dir+"/harbor-tasks"))
	must(t, os.Rename(s.Copy(t, "../clients/testdata/inspect"), d.Dir+"/evaluation"))
	for _, f := range txtar.Parse(dockerTasks).Files {
		s.write(t, filepath.Join(d.Dir, f.Name), f.Data)
	}
	image := imagetest.Debian(t)
	image.Layers = append(image.Layers, []byte(Run(t, d.Dir, nil, "python", "rexlayer.py")))
	image.Config.Env = []string{"PATH=/usr/bin:" + Programs}
	s.write(t, d.Dir+"/rex-image", []byte(s.registry.Push(t, "rex:1", image)))
	must(t, exec.CommandContext(t.Context(), "chmod", "-R", "a+rX", d.Dir).Run())
	return d
}

// Run runs each harness under skerry docker with flags, as the user of shell, whose directory is its home.
func (d Docker) Run(t *testing.T, shell func(line string) *exec.Cmd, flags, rootMode string) {
	run := func(t *testing.T, line string) string {
		t.Helper()
		out, err := shell("export PATH=" + Programs + ":" + dockertest.Programs + ":$PATH " + strings.Join(settings, " ") + "; " + line).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
		return string(out)
	}
	run(t, "cp -R "+d.Dir+"/. .; skerry token create --agent bench --network "+Network+" >token")
	const harbor = "harbor run --env docker --agent oracle --path harbor-tasks --n-concurrent 16 --yes"
	for _, c := range []struct{ name, command string }{
		{"SWE-bench", "python grade.py $(dirname $(<rex-image))"},
		{"mini-swe-agent", "python agent.py docker $(<rex-image)"},
		{"SWE-ReX", "python agent.py swerex_docker $(<rex-image)"},
		{"Harbor", harbor},
		{"Compose5", harbor},
		{"Inspect", "python evaluate.py"},
		{"self-checks", "python selfchecks.py " + rootMode},
	} {
		t.Run(c.name, func(t *testing.T) {
			const skerry = "SKERRY_TOKEN=$(<token) skerry "
			compose := "/opt/skerry-tools/compose2/bin"
			if c.name == "Compose5" {
				compose = dockertest.Programs
			}
			run(t, "rm -rf jobs; ln -sf "+compose+"/docker-compose .docker/cli-plugins/")
			t.Log(run(t, skerry+"docker --network "+Network+" "+flags+" -- "+c.command))
			if c.command == harbor {
				checkTrials(t, shell("").Dir, "", d.rewards, 1)
			}
			if left := run(t, skerry+"instance list"); strings.Contains(left, "in_") {
				t.Errorf("instances are left:\n%s", left)
			}
		})
	}
}
