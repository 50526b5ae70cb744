package main

import (
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

func TestConcurrentSetupsInstallAToolOnce(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir+"/programs:"+os.Getenv("PATH"))
	script, err := os.ReadFile(repository + "/deploy/scripts/setup.sh")
	check(t, err)
	programs := map[string]string{
		"deploy/scripts/setup.sh": strings.Replace(string(script), "\ntools=/opt/", "\ntools="+dir+"/", 1),
		"programs/id":             "#!/bin/sh\necho 0\n",
		// An installation lasts until the other run waits for it, or installs too.
		"programs/micromamba": `#!/bin/sh
echo >>installations
until grep -q waiting output || [ "$(wc -l <installations)" -gt 1 ]; do sleep 0.01; done
mkdir -p skerry-tools/helm/bin && touch skerry-tools/helm/bin/helm
`,
	}
	writeFiles(t, programs)
	for name := range programs {
		check(t, os.Chmod(name, 0o755))
	}

	var runs sync.WaitGroup
	for range 2 {
		runs.Go(func() {
			if err := exec.Command("sh", "-c", "deploy/scripts/setup.sh helm >>output 2>&1").Run(); err != nil {
				t.Error(err)
			}
		})
	}
	runs.Wait()
	if installations, _ := os.ReadFile("installations"); len(installations) != 1 {
		output, _ := os.ReadFile("output")
		t.Errorf("Helm was installed %d times, want once:\n%s", len(installations), output)
	}
}
