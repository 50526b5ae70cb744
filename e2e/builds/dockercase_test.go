package builds

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

// dockerCase is an image, and probes that run in one container of it.
type dockerCase struct {
	name string
	// context is a script that makes the files of the context.
	context string
	// dockerfiles are built in order. $BASE is the previous result, or at first the test's image.
	dockerfiles []string
	// buildFlags go to both builders, and startFlags only to "skerry instance start".
	buildFlags, startFlags string
	// oldDocker says why the reference, Docker 20.10, cannot build the image. Each probe then needs docker.
	oldDocker string
	probes    []dockerProbe
}

// dockerProbe is a bash script. Its result is its output, in which all white space counts as
// one space, and its exit code unless that is 0.
type dockerProbe struct {
	name, script string
	// docker is the result of a current Docker. If it is empty, the reference's stands for it.
	docker string
	// oldDocker says why the reference's result may differ from docker.
	oldDocker string
	// skerry is Skerry's result where it is known to differ. The manual has a line for each.
	skerry string
}

// containerEngine has the shell commands that build an image, and that run $PROBES in $IMAGE.
type containerEngine struct{ build, run string }

func (c dockerCase) skerry() containerEngine {
	return containerEngine{"skerry image build", `id=$(skerry instance start --image $IMAGE ` + c.startFlags + `)
		skerry run --instance $id -- bash -c "$PROBES"; skerry instance delete $id >&2`}
}

// prepare returns the user in a new directory, which has the context.
func (c dockerCase) prepare(t *testing.T, u devtest.ImageUser) devtest.ImageUser {
	u.T, u.Dir = t, t.TempDir()
	u.Shell("mkdir context; cd context\n" + c.context)
	return u
}

// results builds the image on base, and returns the result of each probe.
func (c dockerCase) results(u devtest.ImageUser, engine containerEngine, base string) []string {
	u.T.Helper()
	image := base
	for i, text := range c.dockerfiles {
		u.Dockerfile(strings.ReplaceAll(text, "$BASE", image) + "\n")
		image = fmt.Sprintf("localhost/%s:%d", c.name, i)
		u.Shell(fmt.Sprintf("%s %s -f $PWD/Dockerfile -t %s context", engine.build, c.buildFlags, image))
	}
	const separator = "=== end of probe"
	script := `owners() { stat -c '%n=%u:%g,%a' "$@"; }; names() { find "$1" -mindepth 1 | cut -c$((${#1} + 2))- | sort; }` + "\n"
	for _, p := range c.probes {
		script += fmt.Sprintf("(%s\n) 2>&1 || echo \" [exit $?]\"; echo %s\n", p.script, separator)
	}
	devtest.WriteFile(u.T, filepath.Join(u.Dir, "probes"), script)
	results := strings.Split(u.Shell("IMAGE="+image+" PROBES=$(cat probes)\n"+engine.run), separator)
	if len(results) != len(c.probes)+1 {
		u.T.Fatalf("%d probes gave %q", len(c.probes), results)
	}
	for i, text := range results {
		results[i] = strings.Join(strings.Fields(text), " ")
	}
	return results
}

func (p dockerProbe) checkSkerry(t *testing.T, got string) {
	t.Helper()
	if want := cmp.Or(p.skerry, p.docker); got != want {
		t.Errorf("%s:\nSkerry: %s\nwant:   %s", p.name, got, want)
	}
	if p.skerry == p.docker {
		t.Errorf("%s: Docker's result %q is empty, or is listed as a difference", p.name, p.docker)
	}
}
