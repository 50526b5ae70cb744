package hint

import (
	"strings"
	"testing"
)

func TestHints(t *testing.T) {
	const refused = "curl: (7) Failed to connect to localhost port 8000 after 0 ms: Couldn't connect to server"
	const unresolved = "curl: (6) Could not resolve host: a.example"
	for _, c := range []struct {
		run  Run
		want string // "" for no hint
	}{
		{Run{Command: "torchrun train.py", Output: "[rank 1] Permission denied: '/data/checkpoints/run/1'", SharesVolumes: true}, "project user"},
		{Run{Command: "pip install seaborn", Output: "error: externally-managed-environment"}, "environment_create, add packages with environment_install"},
		{Run{Command: "python -m pip -q install a", Output: "[Errno 30] Read-only file system: '/opt/env/lib'", Environment: true}, "; add packages with environment_install"},
		{Run{Command: "v/bin/pip install a", Output: "Could not find a version that satisfies the requirement a (from versions: none)"}, "no network; create"},
		{Run{Command: "v/bin/pip install a", Output: "Could not find a version that satisfies the requirement a (from versions: none)", Network: "pypi"}, ""},
		{Run{Command: "conda install -y a", Output: "bash: line 1: conda: command not found"}, "environment_install"},
		{Run{Command: `Rscript -e 'install.packages("a")'`, Output: `'lib = "/usr/local/lib/R/site-library"' is not writable`}, "environment_install"},
		{Run{Command: "apt-get install -y jq", Output: "E: Unable to acquire the dpkg frontend lock, are you root?"}, "no root"},
		{Run{Command: "conda activate a", Output: "conda: command not found"}, "cannot activate"},
		{Run{Command: "python a.py", Output: "bash: line 1: python: command not found"}, "run python3"},
		{Run{Command: "python3 a.py", Output: "ModuleNotFoundError: No module named 'numpy'"}, "set environment_id"},
		{Run{Command: "curl localhost:8000", Output: refused, Beside: []string{"ex_1"}}, "set join to its ID: ex_1"},
		{Run{Command: "curl -fsS 127.0.0.1:8000", Beside: []string{"ex_1"}}, "set join"},
		{Run{Command: "python3 client.py", Output: "[Errno 111] Connection refused", Beside: []string{"ex_1"}}, "set join"},
		{Run{Command: "curl localhost:8000 2>&1", Output: refused}, "no other command is running"},
		{Run{Command: "curl localhost:8000", Output: refused, Network: "lab"}, "no_proxy= NO_PROXY="},
		{Run{Command: "./server & curl localhost:8000", Output: refused}, ""},
		{Run{Command: "curl localhost:8000", Output: refused, Joined: true, Beside: []string{"ex_1"}}, ""},
		{Run{Command: "curl https://a.example", Output: unresolved}, "ask an admin"},
		{Run{Command: "curl -s https://a.example", Beside: []string{"ex_1"}, Networks: []string{"web"}}, "set network to one of: web"},
		{Run{Command: "curl https://a.example", Output: "curl: (56) CONNECT tunnel failed, response 403", Network: "a", Networks: []string{"a", "b"}}, "set network to one of: b"},
		{Run{Command: "ssh a.example", Output: "ssh: Could not resolve hostname a.example", Network: "a"}, "$https_proxy"},
		{Run{Command: "git commit", Output: "*** Please tell me who you are."}, "persistent_home"},
		{Run{Command: "cp a ~", Output: "cp: error writing '/home/agent/a': No space left on device"}, "persistent_home"},
		{Run{Command: "cp a /tmp", Output: "cp: error writing '/tmp/a': No space left on device"}, "TMPDIR"},
		{Run{Command: "python train.py", Output: "bus error. This might be caused by insufficient shared memory (shm)."}, "set shm"},
		{Run{Command: "npu-smi info", Output: "bash: line 1: npu-smi: command not found"}, "set npu"},
		{Run{Command: "mkdir /a", Output: "mkdir: cannot create directory '/a': Read-only file system"}, "write to the workspace"},
		{Run{Command: "cat /tmp/a", Output: "cat: /tmp/a: No such file or directory"}, "wiped"},
		{Run{Command: "python3 ask.py", Output: "EOFError: EOF when reading a line"}, "standard input"},
		{Run{Command: "docker ps", Output: "Cannot connect to the Docker daemon at unix:///var/run/docker.sock."}, "cannot run containers"},
		{Run{Command: "python3 pool.py", Output: "RuntimeError: can't start new thread"}, "start fewer"},
		{Run{Command: ". .venv/bin/activate; python a.py", Output: "ModuleNotFoundError: No module named 'pandas'", Environment: true}, "hides"},
		{Run{Command: "python a.py | tail", Output: "ImportError: `Import tabulate` failed.", Environment: true}, "environment_install"},
		{Run{Command: "pytest", Output: "FAILED test_a.py::test_a - assert 1 == 2", Beside: []string{"ex_1"}}, ""},
	} {
		c.run.Failed = true
		if got := Of(c.run); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: %q, want %q", c.run, got, c.want)
		}
	}
}

func TestHintsOfCommandsThatSucceed(t *testing.T) {
	for command, want := range map[string]string{
		"git config --global user.name Ann":      "HOME is wiped",
		"echo 'export A=1' >> ~/.bashrc":         "HOME is wiped",
		"pip install seaborn 2>&1 | tail":        "environment_install",
		"git config --global user.name; git log": "",
		"git config user.name Ann":               "",
		"cat pip.log":                            "",
	} {
		run := Run{Command: command, Output: "error: externally-managed-environment\nCould not resolve host"}
		if got := Of(run); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: %q, want %q", command, got, want)
		}
	}
	if got := Of(Run{Command: "git config --global user.name Ann", PersistentHome: true}); got != "" {
		t.Errorf("with a persistent home: %q", got)
	}
}
