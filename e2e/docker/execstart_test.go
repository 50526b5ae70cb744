package docker

import (
	"testing"

	"skerry.internal/e2e/internal/dockertest"
)

func TestDockerClientsSeeWhyAnExecDidNotStart(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	const failed = "OCI runtime exec failed: exec failed: unable to start container process: "
	s.Expect(`docker run -d --name box $IMAGE sleep 1000
		fails docker exec box /etc/passwd; fails docker exec box nothing; fails docker exec -w /none box true
		fails docker exec -u ann box true; fails docker exec -u app:crew box true
		fails docker exec box true $(seq 20000)
		docker exec box printf %s $(printf '%065536d ' {1..16}) | wc -c`,
		"126 "+failed+"permission denied", "127 "+failed+`exec: "nothing": executable file not found`, "/none",
		"126 unable to find user ann: no matching entries in passwd file\r\n", "126 unable to find group crew: no matching entries in group file\r\n",
		"16384 arguments", "1048576\n")
}
