//go:build long

package slurm

import (
	"fmt"
	"net"
	"os"
	"testing"

	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/e2e/internal/harnesstest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
)

func TestTheExampleTrainerOnAPilot(t *testing.T) {
	t.Parallel()
	h, registry := newCluster(t, "").withUp(), imagetest.StartRegistry(t, false)
	h.check(os.CopyFS(h.dir+"/task", os.DirFS("../../deploy/examples/kernel-task")))
	h.root("sed -i 's|python:3.12-slim|" + registry.Push(t, "python:3", harnesstest.Python(t)) + "|' task/environment/Dockerfile; chmod -R a+rX task")
	h.run(h.upLine() + "--gres npu:2 --registry http://" + registry.Host)
	_, port, _ := net.SplitHostPort(suitetest.FreeAddress(t))
	train := fmt.Sprintf("PATH=$PATH:%s skerry docker --fail-on-fault --host-port %s --lease-npu 1 -- python3 -B %s/task/trainer/train.py --port %[2]s 2>&1", dockertest.Programs, port, h.dir)
	t.Log(h.contains(train, "step 1: 8 rollouts, mean reward 0.35", "step 3: 8 rollouts, mean reward 0.72"))
	h.run("skerry down")
}
