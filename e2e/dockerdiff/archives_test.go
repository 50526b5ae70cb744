package dockerdiff

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
)

//skerry:test needs=docker,dockerd
func TestDockerClientsLoadSavedImagesIntoDocker(t *testing.T) {
	devtest.RequireOffline(t)
	site := dockertest.New(t, "", nil)
	docker := dockertest.Reference(t)
	docker.Dir = site.Dir
	site.Shell(`docker run --name one $IMAGE sh -c 'cd /home; echo text >f; chown 5:6 f; chmod 4750 f; ln f hard; ln -s f soft; mkfifo pipe; rmdir app'
		docker commit -c 'ENV A=b' -c 'WORKDIR /home' -c 'EXPOSE 80' -c 'HEALTHCHECK CMD true' -c 'LABEL k=v' one app:1
		docker export one | gzip | docker import -c 'WORKDIR /home' - app:flat
		docker tag app:1 app:2; docker tag $IMAGE base; docker rm one
		docker save -o all.tar app base`)
	const describe = `for name in app:1 app:2 app:flat base; do
			docker image inspect -f '{{range $k, $v := .Config}}{{if and $v (ne $k "Hostname")}}{{$k}}={{json $v}} {{end}}{{end}}' $name
			docker run --rm --network none $name sh -c 'cd /home; stat -c "%N %A %u:%g" *; [ ! -f f ] || { stat -c "%h %Y" f; cat hard; }'
		done`
	want := site.Shell(describe)
	devtest.WantTexts(t, want, "hard -rwsr-x--- 5:6", "A=b", "Healthcheck=", "pipe p")
	site.Shell(`docker rmi app:1 app:2 app:flat base`)
	for _, shell := range []*dockertest.Listener{docker, site.Listener} {
		shell.Shell(`head -c -100000 all.tar | fails docker load; gzip -1 <all.tar | docker load`)
		if got := shell.Shell(describe); got != want {
			t.Errorf("the loaded images have\n%s\nwant\n%s", got, want)
		}
	}
}
