package docker

import (
	"testing"

	"skerry.internal/e2e/internal/dockertest"
)

const planted = "a container may have made or moved the link"

// plant has a directory that is never bound, and a project.
const plant = runOnce + `mkdir -p secret/sub proj/out/sub; echo secret | tee secret/f >secret/sub/f; top=$PWD; `

// linkCases have a script, and then the parts of its output.
var linkCases = map[string][]string{
	"restart": {`c=$(docker create -v $top/proj:/p -v $top/proj/out:/out $IMAGE sh -c "cat /out/f 2>&-; until [ -e /p/go ]; do sleep 0.1; done")
		docker start $c; run -v $top/proj:/p $IMAGE sh -c "mv /p/out /p/old; ln -s $top/secret /p/out; touch /p/go"; docker stop -t 0 $c
		fails docker start -a $c; docker rm $c; fails run -v $top/proj:/p -v $top/proj/out:/out $IMAGE cat /out/f`, planted, planted},
	"later container": {`run -v $top/proj:/p $IMAGE sh -c "rm -r /p/out; ln -s ../secret /p/out"
		fails run -v $top/proj/out:/out:ro $IMAGE cat /out/f; fails run -v $top/proj/out/sub:/out $IMAGE cat /out/f
		fails run -v $top/proj/out/new:/out $IMAGE true; ln -s proj/out mine; fails run -v $top/mine:/out $IMAGE cat /out/f
		mv proj renamed; fails run -v $top/renamed/out:/out $IMAGE cat /out/f; echo has $(ls secret).`, planted, planted, planted, planted, planted, "has f sub.\n"},
	"another listener": {`run -v $top/proj:/p $IMAGE ln -s $top/secret /p/in
		fails skerry docker -- docker run --rm -v $top/proj/in:/in $IMAGE cat /in/f`, planted},
	"remedies": {`run -v $top/proj:/p $IMAGE ln -s $top/secret /p/in; fails run -v $top/proj/in:/in $IMAGE true
		run -v $(realpath proj/in):/in $IMAGE cat /in/f; touch -h proj/in; run -v $top/proj/in:/in $IMAGE cat /in/sub/f`, planted, "secret\nsecret\n"},
	"own links": {`ln -s proj home; ln -s $top/secret proj/data; ln -s $top/secret proj/out/data
		c=$(docker create -v $top/home:/p -v $top/home/data:/a -v $top/home/out/data:/b $IMAGE sh -c 'touch /p/$$ /p/out/new; rm /p/out/new; cat /a/f /b/f')
		docker start -a $c; docker start -a $c; docker rm $c >/dev/null; ln -s $top/secret proj/later
		run -v $top/proj:/p $IMAGE true; run -v $top/proj/later:/in $IMAGE cat /in/f`, "secret\nsecret\nsecret\nsecret\nsecret\n"},
}

func TestDockerClientsFollowNoLinkOfAContainer(t *testing.T) {
	t.Parallel()
	for _, binds := range []string{"mount", "copy"} {
		t.Run(binds, func(t *testing.T) {
			s := dockertest.Config{Env: []string{"SKERRY_DOCKER_BINDS=" + binds}}.Start(t)
			s.Shell(`docker pull -q $IMAGE`)
			for name, c := range linkCases {
				t.Run(name, func(t *testing.T) { s.In(t).Expect(plant+c[0], c[1:]...) })
			}
		})
	}
}

func TestDockerClientsCannotUncoverAFileByClosingItsParent(t *testing.T) {
	t.Parallel()
	s := dockertest.Config{Users: dockertest.OneID}.Start(t)
	s.Expect(runOnce+`docker pull -q $IMAGE; mkdir -p ~/.config/skerry; echo hidden >~/.config/skerry/token
		read='chmod 700 /h/.config; echo read $(cat /h/.config/skerry/token 2>&-).'
		run -v $HOME:/h $IMAGE chmod 000 /h/.config; fails run -v $HOME:/h $IMAGE sh -c "$read"
		chmod u+rwx ~/.config; run -v $HOME:/h $IMAGE sh -c "$read"`, `".config" is above Skerry's own data`, "chmod u+rwx", "read .\n")
}
