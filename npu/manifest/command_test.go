package manifest

import (
	"reflect"
	"strings"
	"testing"
)

func run() Run {
	return Run{Python: "/opt/env/bin/python", Workspace: "/workspace", Config: "/run/skerry/job/config.json",
		Inputs: map[string]string{"sequences": "in/a b.fasta; rm -rf $HOME"}, Devices: []int{0, 1}}
}

// Whatever a value holds, it stays in its argument.
func TestCommand(t *testing.T) {
	w := load(t, full, map[string]string{"weights": "/srv/weights"})
	argv, env, err := w.Command(run())
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{"/opt/env/bin/python", "/run/skerry/job/fold.py", "--config=/run/skerry/job/config.json",
		"/workspace/in/a b.fasta; rm -rf $HOME", "0,1/2", "$5 /workspace"}; !reflect.DeepEqual(argv, want) {
		t.Errorf("%q", argv)
	}
	if want := map[string]string{"WEIGHTS": "/run/skerry/assets/weights/v1"}; !reflect.DeepEqual(env, want) {
		t.Errorf("variables of what is optional and not there must not be set: %q", env)
	}
	r := run()
	r.Inputs["templates"], r.Files = "old", "/elsewhere"
	w = load(t, full, map[string]string{"weights": "/srv/weights", "database": "/srv/db"})
	argv, env, err = w.Command(r)
	if err != nil || argv[1] != "/elsewhere/fold.py" || env["DATABASE"] != "/run/skerry/assets/database" || env["TEMPLATES"] != "/workspace/old" {
		t.Errorf("%q %q %v", argv, env, err)
	}
}

func TestCommandRefused(t *testing.T) {
	tests := map[string]struct {
		change func(*Run)
		want   string
	}{
		"no python":     {func(r *Run) { r.Python = "" }, "argv[0]: python: this job has none"},
		"option":        {func(r *Run) { r.Python = "-c" }, "would be taken for an option"},
		"no config":     {func(r *Run) { r.Config = "" }, "the job has no config"},
		"no input":      {func(r *Run) { delete(r.Inputs, "sequences") }, "the job has no input sequences"},
		"input outside": {func(r *Run) { r.Inputs["sequences"] = "../x" }, "not a path beneath the workspace"},
		"input option":  {func(r *Run) { r.Inputs["sequences"] = "--all" }, "not a path beneath the workspace"},
		"input in env":  {func(r *Run) { r.Inputs["templates"] = "/etc" }, "env.TEMPLATES: input templates is not a path"},
		"NUL":           {func(r *Run) { r.Config = "a\x00b" }, "NUL"},
		"device":        {func(r *Run) { r.Devices[0] = -1 }, "negative"},
		"no workspace":  {func(r *Run) { r.Workspace = "" }, "no workspace"},
	}
	w := load(t, full, map[string]string{"weights": "/srv/weights"})
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			r := run()
			test.change(&r)
			if _, _, err := w.Command(r); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%v", err)
			}
		})
	}
	if _, _, err := load(t, full, nil).Command(run()); err == nil || !strings.Contains(err.Error(), "weights (the model's weights)") {
		t.Errorf("an asset that is not set: %v", err)
	}
}
