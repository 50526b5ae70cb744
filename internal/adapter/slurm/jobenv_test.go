package slurm

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestAScriptNeedsNoHelpFromTheLoginShell(t *testing.T) {
	site := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(site, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	write(".bash_profile", "PATH=/none\nmodule() { export LOADED=$LOADED$1; }\nexec /bin/sh\n")
	write("srun", "#!/bin/sh\nwhile [ \"$1\" != /bin/bash ]; do shift; done\nSLURM_PROCID=0 exec \"$@\"\n")
	write("runnerd", "#!/bin/sh\necho \"$USER $LOADED $(command -v srun) $(printenv PATH | grep -c ':[.]')\" >\"$HOME/out\"\n")
	t.Setenv("PATH", site+":"+os.Getenv("PATH"))
	for setup, loaded := range map[string]string{"": "", `module a\nmodule b`: "ab", "PATH=/none": ""} {
		for _, others := range [][]string{nil, {"a-pilot-2"}} {
			c, err := load(t, "pools: {a: {time_limit: 5, runnerd: "+site+`/runnerd, setup: "`+setup+`"}}`)
			if err == nil {
				err = os.MkdirAll(filepath.Join(c.StateDir, "a"), 0o700)
			}
			if err != nil {
				t.Fatal(err)
			}
			write("out", "")
			write("job", c.Script("a", "a-pilot-1", others...))
			job := exec.Command(site + "/job")
			job.Env = []string{"HOME=" + site, "SLURM_JOB_USER=ann"}
			log, err := job.CombinedOutput()
			out, _ := os.ReadFile(site + "/out")
			if err != nil || string(out) != "ann "+loaded+" "+site+"/srun 0\n" {
				t.Errorf("setup %q with %v: got %q, %v\n%s", setup, others, out, err, log)
			}
		}
	}
}
