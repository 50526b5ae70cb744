package docker

import (
	"testing"

	"skerry.internal/e2e/internal/dockertest"
)

func TestDockerClientsLeaseFromInside(t *testing.T) {
	t.Parallel()
	s := dockertest.Config{Users: dockertest.RootDaemon, DevArgs: []string{"--fake-npus", "2"}, Args: []string{"--lease-npu", "1"},
		Env: []string{"OTHERS=" + anotherUsersFiles(t)}}.Start(t)
	s.Expect(runOnce+`run $IMAGE skerry-lease ls /dev/fakenpu0
		run --label skerry.lease_npu=2 --cap-drop ALL -u 7 $IMAGE skerry-lease --npu 2 ls /dev/fakenpu1
		fails run --label skerry.lease_npu=0 $IMAGE sh -c skerry-lease
		fails run --label skerry.lease_npu=all $IMAGE true`, "/dev/fakenpu0\n", "/dev/fakenpu1\n", "127 ", "not a number of chips")
	// The groups of the bind's owner are not those of the container's other users.
	s.Expect(runOnce+`run -u $UID:$UID -v $OTHERS/group:/g $IMAGE skerry-lease touch /g/owner
		fails run -u 7:7 -v $OTHERS/group:/g $IMAGE skerry-lease touch /g/other`, "/g/other: Permission denied")
}
