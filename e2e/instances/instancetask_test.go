package instances

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAnInstanceDoesNotDependOnEarlierCommands(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "network: {policies: {site: {allow: [example.org]}}}")
	image := m.Load("box", imagetest.Bash(t).With(t, append(imagetest.Program(t, "git"), imagetest.Text("root/tool", 0o700, "#!/bin/sh\necho ran\n"))...))
	m.Client().Prints(t, &skerryv1.RunOptions{Image: image}, "/root/tool", "ran\n")
	x := m.Start(&skerryv1.InstanceSpec{Image: image, Workspace: true, Network: "site"})
	x.Prints("stat -c %h /etc/os-release; git init -q repo", "1\n")
	x.Prints("git -C repo status -s && echo ${no_proxy##*,}", "skerry\n")
}
