package workspaces

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestOfflineRunnerSaysWhyAPackageIsMissing(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", "environments: {offline: true}\n", "one")
	_, ann := a.Agent("ann")
	devtest.WantInOrder(t, "create", a.CommandAs(ann, "env", "create", "--name", "science", "--language", "python"), "ready")
	devtest.WantInOrder(t, "install", a.CommandAs(ann, "env", "install", "science", "absent"), "this runner is offline", "upload a wheel")
}
