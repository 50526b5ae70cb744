//go:build harness

package clients

import (
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/harnesstest"
	"skerry.internal/internal/testkit/imagetest"
)

// writeTask writes a Harbor task that rewards the success of check. files has pairs of a name and a content.
func writeTask(t *testing.T, dir, check string, files ...string) {
	files = append([]string{"instruction.md", "Do nothing.", "task.toml", "", "solution/solve.sh", "#!/bin/bash\n", "environment/notes", "",
		"tests/test.sh", "#!/bin/bash\n" + check + "\necho $(($? == 0)) >/logs/verifier/reward.txt\n"}, files...)
	for i := 0; i < len(files); i += 2 {
		name := filepath.Join(dir, files[i])
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		devtest.WriteFile(t, name, files[i+1])
	}
}

// taskSite has the image box:1, whose WORKDIR is /app.
func taskSite(t *testing.T) devtest.E2BAPI {
	devtest.RequireOffline(t)
	a := devtest.NewE2B(t, "{}", "")
	image := imagetest.Bash(t).With(t, append(imagetest.Program(t, "install"), imagetest.Dir("app", 0o755, 0))...)
	image.Config.WorkingDir = "/app"
	a.Load("box:1", image)
	return a
}

const boxTask = "[environment]\ndocker_image = 'box:1'\n"

func TestHarnessKeepsTheImagesWorkdir(t *testing.T) {
	args, env := harborEnvironments(taskSite(t))
	tasks := t.TempDir()
	writeTask(t, tasks+"/image", "[ $PWD = /app ] && ls notes", "task.toml", boxTask)
	writeTask(t, tasks+"/inherited", "[ $PWD = /app ] && ls notes made", "environment/Dockerfile", "FROM box:1\nCOPY notes .\nRUN touch made\n")
	writeTask(t, tasks+"/own", "[ $PWD = /srv ] && ls /app/notes", "environment/Dockerfile", "FROM box:1\nCOPY notes .\nWORKDIR /srv\n")
	harnesstest.Harbor(t, env, tasks, map[string]float64{"image": 1, "inherited": 1, "own": 1}, 1, args["e2b"]...)
}

func TestHarnessOnAColdRunner(t *testing.T) {
	devtest.RequireOffline(t)
	site := coldtest.Start(t, coldtest.OneID, "", "")
	owner := site.Owner(site.Ready.Token)
	owner.Upload(coldtest.Lender, "box:1", imagetest.Debian(t))
	_, env := harborEnvironments(devtest.E2BAPI{Machines: site.Machines(t, site.Ready.Token)})
	const check = "dpkg-query --show bash && grep -x solved /etc/debian_version"
	tasks := t.TempDir()
	writeTask(t, tasks+"/solved", check, "task.toml", boxTask, "solution/solve.sh", "#!/bin/bash\necho solved >>/etc/debian_version\n")
	writeTask(t, tasks+"/unsolved", check, "task.toml", boxTask)
	harnesstest.Harbor(t, env, tasks, map[string]float64{"solved": 1, "unsolved": 0}, 2, "--env", "skerry.harbor:SkerryEnvironment")
	coldtest.WantIncomplete(owner, "box:1", coldtest.Borrower)
}

func TestHarnessClassNamesWhyATrialFailed(t *testing.T) {
	a := taskSite(t)
	a.D.RequireCgroups()
	_, env := harborEnvironments(a)
	tasks, dir := t.TempDir(), t.TempDir()
	const compose, services = "environment/docker-compose.yaml", "services: {main: {image: 'box:1'}, db: {image: 'box:1'}}"
	writeTask(t, tasks+"/good", "true", "task.toml", boxTask)
	writeTask(t, tasks+"/compose", "true", compose, services)
	writeTask(t, tasks+"/sidecar", "true", compose, services, "task.toml", "artifacts = [{source = '/data', service = 'db'}]")
	writeTask(t, tasks+"/gpu", "true", "task.toml", boxTask+"gpus = 1")
	writeTask(t, tasks+"/address", "true", "task.toml", boxTask+"network_mode = 'allowlist'\nallowed_hosts = ['127.0.0.0/8']")
	writeTask(t, tasks+"/memory", "true", "task.toml", boxTask+"memory_mb = 64", "solution/solve.sh", "#!/bin/bash\ndd if=/dev/zero of=/dev/null bs=200M count=1 || exit 1")
	harnesstest.Run(t, dir, env, "harbor", "run", "--agent", "oracle", "--path", tasks, "--yes", "--env", "skerry.harbor:SkerryEnvironment")
	for pattern, want := range map[string]string{
		"good*/result.json": `"reward": 1`, "compose*/exception.txt": "task compose: docker-compose.yaml", "sidecar*/exception.txt": "task sidecar: docker-compose.yaml",
		"gpu*/exception.txt": "1 GPU", "address*/exception.txt": "CIDR", "memory*/trial.log": "memory limit",
	} {
		names, _ := filepath.Glob(dir + "/jobs/*/" + pattern)
		if len(names) != 1 {
			t.Fatalf("%s matches %q", pattern, names)
		}
		text, _ := os.ReadFile(names[0])
		devtest.WantTexts(t, string(text), want)
	}
}
