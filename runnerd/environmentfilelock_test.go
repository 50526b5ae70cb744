package runnerd

import (
	"fmt"
	"strings"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/envmgr/envmgrtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The lock's URLs lead nowhere, so its files can only come from the runner's index.
//
//skerry:test needs=packages,uv
func TestUVLockIsInstalledFromTheRunnersIndex(t *testing.T) {
	withPipAndUV(t, func(t *testing.T, manager string) {
		p := newPipTrial(t, manager)
		lock := "version = 1\nrequires-python = '>=3.6'\n[[package]]\nname = 'app'\nsource = { editable = '.' }\n" +
			`dependencies = [{ name = "forked", version = "1", marker = "python_full_version >= '3.6'" }, { name = "forked", version = "2", marker = "python_full_version < '3.6'" }]` + "\n"
		for _, version := range []string{"1", "2"} {
			name, content := wheel("forked", version, "")
			p.index.add(name, content)
			lock += fmt.Sprintf("[[package]]\nname = 'forked'\nversion = '%s'\nsource = { registry = 'https://index.invalid' }\nwheels = [{ url = 'https://files.invalid/%s', hash = 'sha256:%s' }]\n",
				version, name, p.index.digest(name))
		}
		create := func(text string, options ...string) (envmgr.Revision, error) {
			return p.createFrom(&skerryv1.CreateEnvironmentRequest{File: "uv.lock", FileContents: map[string]string{"uv.lock": text}, Packages: options})
		}
		if _, err := create(lock); err == nil || !strings.Contains(err.Error(), "the workspace has no pyproject.toml") {
			t.Errorf("without the project: %v", err)
		}
		for range 2 { // the second finds the file in the cache
			r, err := create(lock, "--no-install-local")
			if err != nil {
				t.Fatal(err)
			}
			if _, _, err := envmgr.Export(p.env, p.has(r, "forked=1"), "pylock"); err != nil {
				t.Error(err)
			}
		}
		r, err := create(strings.Replace(lock, p.index.digest("forked-1-py3-none-any.whl"), strings.Repeat("0", 64), 1), "--no-install-local")
		if err != nil || r.State != envmgr.Failed || !strings.Contains(strings.ToLower(r.Failure.Detail), "hash") {
			t.Errorf("another file was accepted: %+v %v", r.Failure, err)
		}
	})
}

//skerry:test alone needs=rattler
func TestCondaLockWithPipPackages(t *testing.T) {
	t.Parallel()
	h := newCondaHost(t)
	python := envmgrtest.Interpreter(t)
	h.channel.Add(python)
	name, content := wheel("above", "1.0", "", "absent")
	h.index.add(name, content)
	h.index.add(wheel("above", "2.0", ""))
	_, r := h.fromText("locked", fmt.Sprintf("@EXPLICIT\n%s/%s/python-%s-0.conda#%s\n# pip above @ https://files.invalid/%s#sha256=%s\n",
		h.channel.URL, envmgrtest.Subdir, python.Version, h.channel.MD5(python), name, h.index.digest(name)))
	if got := names(r); !strings.Contains(got, "above=1.0") || !strings.Contains(got, "python=") {
		t.Error(got)
	}
}
