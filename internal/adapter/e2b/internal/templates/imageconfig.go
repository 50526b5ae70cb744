package templates

import (
	"fmt"
	"path"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// harborStep is the first command that Harbor adds to a task's steps.
const harborStep = "install -d -m 0777 /var/lib/harbor"

func (t step) is(kind, argument string) bool {
	return strings.EqualFold(t.Type, kind) && t.arg(0) == argument
}

func (c recipe) has(kind, argument string) bool {
	return slices.ContainsFunc(c.Steps, func(t step) bool { return t.is(kind, argument) })
}

// keepWorkdir gives a Harbor task its base image's working directory, as under Docker. Neither the
// SDK nor Harbor can see that directory, so they send WORKDIR / before and after the task's steps.
func (c recipe) keepWorkdir(dir string) []step {
	end := slices.IndexFunc(c.Steps, func(t step) bool { return t.is("RUN", harborStep) })
	if end < 2 || !path.IsAbs(dir) || !c.Steps[1].is("WORKDIR", "/") {
		return c.Steps
	}
	var later []int
	for i := 2; i < end; i++ {
		if strings.EqualFold(c.Steps[i].Type, "WORKDIR") {
			later = append(later, i)
		}
	}
	if len(later) > 0 && !path.IsAbs(c.Steps[later[0]].arg(0)) {
		return c.Steps // Harbor resolves it from /, and runs each command there
	}
	steps := slices.Clone(c.Steps)
	steps[1].Args = []string{dir}
	// Without a WORKDIR in the Dockerfile, the SDK adds the first of these, and Harbor the second.
	if len(later) == 2 && steps[later[0]].is("WORKDIR", "/home/user") && steps[end-1].is("WORKDIR", "/") {
		steps[end-1].Args = []string{dir}
	}
	return steps
}

// ignored returns a warning for each setting of a base image that Docker applies and E2B does not.
func (c recipe) ignored(image *skerryv1.ImageConfig) (warnings []string) {
	warn := func(instruction, value, remedy string) {
		warnings = append(warnings, fmt.Sprintf("the base image's %s %.200q is ignored, as in E2B; %s", instruction, value, remedy))
	}
	const start = "to run it, make it the template's start command, or repeat it in the Dockerfile"
	switch command := strings.Join(slices.Concat(image.Entrypoint, image.Cmd), " "); {
	case command == "" || idle.MatchString(command):
	case len(image.Entrypoint) > 0 && !strings.Contains(c.Start, image.Entrypoint[0]):
		warn("ENTRYPOINT", command, start)
	case c.Start == "":
		warn("CMD", command, start)
	}
	if dir := image.Workdir; dir != "" && dir != "/" && !c.has("WORKDIR", dir) {
		warn("WORKDIR", dir, "set it in the template")
	}
	if user := image.User; user != "" && user != "root" && user != "0" && !c.has("USER", user) {
		warn("USER", user, "set it in the template")
	}
	if len(image.OnBuild) > 0 {
		warn("ONBUILD", strings.Join(image.OnBuild, "; "), "add its steps to the template")
	}
	return warnings
}
