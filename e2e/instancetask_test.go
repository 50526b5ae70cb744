package e2e

import (
	"testing"

	"skerry.internal/internal/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAnInstanceDoesNotDependOnEarlierCommands(t *testing.T) {
	t.Parallel()
	m := newMachines(t, "network: {policies: {site: {allow: [example.org]}}}")
	image := m.load("box", imagetest.Bash(t).With(t, append(imagetest.Program(t, "git"), imagetest.Text("root/tool", 0o700, "#!/bin/sh\necho ran\n"))...))
	m.client().prints(t, &skerryv1.RunOptions{Image: image}, "/root/tool", "ran\n")
	x := m.start(&skerryv1.InstanceSpec{Image: image, Workspace: true, Network: "site"})
	x.prints("stat -c %h /etc/os-release; git init -q repo", "1\n")
	x.prints("git -C repo status -s && echo ${no_proxy##*,}", "skerry\n")
}
