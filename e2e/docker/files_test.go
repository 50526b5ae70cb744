package docker

import (
	"testing"

	"skerry.internal/e2e/internal/dockertest"
)

func TestDockerClientsCopyFiles(t *testing.T) {
	t.Parallel()
	s := siteWithCopies(t, dockertest.Root)
	s.Expect(`mkdir -p bound tree/sub; echo one >tree/sub/a; ln -s sub/a tree/link; echo old | tee bound/{kept,removed} >/dev/null
		docker run -d --name box -v $PWD/bound:/bound $IMAGE sleep 1000 >/dev/null
		docker cp tree box:new; docker cp tree/. box:/bound; docker cp box:new back; docker cp -L box:/new/link followed
		diff -r --no-dereference tree back; cat followed bound/link
		fails docker cp box:/none .`, "one\none\n", "Could not find the file /none in container box")
	s.Kill()
	s.Start()
	s.Expect(`echo new >bound/kept; docker exec box sh -c 'cat /bound/kept; rm /bound/removed'; echo bound/*`, "new\nbound/kept bound/link bound/sub\n")
	s.Python("testdata/files.py")
}
