package manifest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// standIn is a pipeline that says what it was given, and leaves results.
const standIn = `#!/bin/sh
for a in "$@"; do printf 'arg %s\n' "$a"; done
env | grep -E '^(MINDSCIENCE|PROTENIX|RF_|CANN|HMMER|ANTIBODY)' | sort
cd "$MINDSCIENCE_APP_DIR/rf_diffusion" && cat run_inference.py ../../linked/x && mkdir outputs || exit 9
while [ "$1" != --run-dir ]; do shift; done
mkdir -p "$2/05_screening" "$2/04_protenix_output/a"
: >"$2/05_screening/report.md"
: >"$2/04_protenix_output/a/x.cif"
exit "${STAND_IN_CODE:-0}"
`

const pdb = "HEADER    A\nATOM      1  N   LYS B  45      11.1  13.2  10.1  1.00 49.05           N\nATOM      2  N   LYS B  46A     11.1  13.2  10.1  1.00 49.05           N\n"

// antibody prepares a workspace, in which agents name files, and the operator's
// assets.
func antibody(t *testing.T, config string) (*Workload, Run, string) {
	t.Helper()
	site, workspace := t.TempDir(), t.TempDir()
	write(t, site, "run_full_antibody_pipeline.sh", standIn)
	if err := os.Chmod(site+"/run_full_antibody_pipeline.sh", 0o755); err != nil {
		t.Fatal(err)
	}
	write(t, site, "mindscience/MindSPONGE/applications/rf_diffusion/run_inference.py", "code\n")
	write(t, site, "data/x", "data\n")
	if err := os.Symlink(site+"/data", site+"/mindscience/MindSPONGE/linked"); err != nil {
		t.Fatal(err)
	}
	write(t, workspace, "in/my target;$(id).pdb", pdb)
	write(t, workspace, "in/framework.pdb", pdb)
	write(t, workspace, "text.pdb", "no structure")
	write(t, workspace, "c.json", config)
	c, err := Load("", Options{Assets: map[string]string{"antibody_pipeline": site, "mindscience": site + "/mindscience"}})
	if err != nil {
		t.Fatal(err)
	}
	w := c.Workload("antibody.protenix.v1")
	checked, err := w.CheckConfig(root(t, workspace), "c.json")
	if err != nil {
		t.Fatal(err)
	}
	return w, Run{Python: python(t), Workspace: workspace, Config: workspace + "/c.json", Inputs: checked.Inputs, Devices: []int{0, 1}}, site
}

// job runs the workload. Assets are where the host has them, as there is no sandbox.
func job(t *testing.T, config string, env ...string) (out, errs, workspace string, code int) {
	t.Helper()
	w, r, site := antibody(t, config)
	for i := range w.Assets {
		w.Assets[i].Sandbox = w.Assets[i].Host
	}
	tmp := t.TempDir()
	out, errs, code = start(t, w, r, append(env, "TMPDIR="+tmp)...)
	if _, err := os.Stat(site + "/mindscience/MindSPONGE/applications/rf_diffusion/outputs"); err == nil {
		t.Error("the job has written to the operator's files")
	}
	return regexp.MustCompile(regexp.QuoteMeta(tmp)+"/[a-z0-9_]+").ReplaceAllString(out, "TMP"), errs, r.Workspace, code
}

const designs = `{"target_pdb": "in/my target;$(id).pdb", "framework_pdb": "in/framework.pdb", "hotspots": "[B45,B46]"`

func TestAntibody(t *testing.T) {
	out, errs, workspace, code := job(t, designs+`, "num_designs": 4, "run_name": "first", "protenix_use_msa": false, "protenix_seeds": "1,2", "force": true}`)
	if code != 0 {
		t.Fatal(code, errs)
	}
	out = strings.NewReplacer(workspace, "WORKSPACE", python(t), "PYTHON").Replace(out)
	want := `arg --run-dir
arg WORKSPACE/antibody/first
arg --python
arg PYTHON
arg --npus
arg 0,1
arg --target-pdb
arg WORKSPACE/in/my target;$(id).pdb
arg --framework-pdb
arg WORKSPACE/in/framework.pdb
arg --ckpt
arg TMP/mindscience/MindSPONGE/applications/rf_diffusion/models/RFdiffusion_Ab.ckpt
arg --num-designs
arg 4
arg --hotspots
arg [B45,B46]
arg --protenix-use-msa
arg false
arg --protenix-seeds
arg 1,2
arg --force
ANTIBODY_REQUIRE_SCIENCEAGENT_ENV=0
MINDSCIENCE_APP_DIR=TMP/mindscience/MindSPONGE/applications
code
data
`
	if out != want {
		t.Errorf("the pipeline got\n%s", out)
	}
	list, err := os.ReadFile(filepath.Join(workspace, "artifact_manifest.txt"))
	if err != nil || string(list) != "antibody/first/04_protenix_output/a/x.cif\nantibody/first/05_screening/report.md\n" {
		t.Errorf("%q %v", list, err)
	}
}

//skerry:test slow
func TestAntibodyRefused(t *testing.T) {
	tests := map[string]struct {
		config, want string
		env          []string
		code         int
	}{
		"hotspot":      {strings.Replace(designs, "B46", "A46", 1) + "}", "the target has no residues A46", nil, 2},
		"no structure": {strings.Replace(designs, "in/framework.pdb", "text.pdb", 1) + "}", "has no ATOM records", nil, 2},
		"steps":        {designs + `, "diffuser_t": 20, "final_step": 48}`, "final_step is greater", nil, 2},
		"no HMMER":     {designs + `, "protenix_use_msa": true}`, "asset hmmer_home", nil, 2},
		"it fails":     {designs + "}", "", []string{"STAND_IN_CODE=7"}, 7},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			_, errs, workspace, code := job(t, test.config, test.env...)
			if code != test.code || !strings.Contains(errs, test.want) {
				t.Errorf("%d %s", code, errs)
			}
			if _, err := os.Stat(workspace + "/artifact_manifest.txt"); err == nil {
				t.Error("results are listed")
			}
		})
	}
}

func TestAntibodySchema(t *testing.T) {
	w := catalogue(t, "").Workload("antibody.protenix.v1")
	if !strings.Contains(w.Unavailable, "antibody_pipeline (directory of the site's pipeline") || strings.Contains(w.Unavailable, "hmmer") {
		t.Errorf("%q", w.Unavailable)
	}
	dir := t.TempDir()
	for config, field := range map[string]string{
		`{}`:                                                  "config/target_pdb",
		designs + `, "run_name": ".."}`:                       "config/run_name",
		designs + `, "run_name": "-x"}`:                       "config/run_name",
		designs + `, "run_name": "a/b"}`:                      "config/run_name",
		designs + `, "diffuser_t": 14}`:                       "config/diffuser_t",
		designs + `, "protenix_seeds": "1 2"}`:                "config/protenix_seeds",
		designs + `, "protenix_ckpt": "/x"}`:                  "config/protenix_ckpt",
		strings.Replace(designs, "[B45,B46]", "B45", 1) + "}": "config/hotspots",
		strings.Replace(designs, "B45", "B45 $(id)", 1) + "}": "config/hotspots",
		strings.Replace(designs, "in/my", "/etc/my", 1) + "}": "config/target_pdb",
	} {
		write(t, dir, "c.json", config)
		_, err := w.CheckConfig(root(t, dir), "c.json")
		if wrong, ok := err.(*ConfigError); !ok || wrong.Field != field { //nolint:errorlint // its own type
			t.Errorf("%s: %v", config, err)
		}
	}
}
