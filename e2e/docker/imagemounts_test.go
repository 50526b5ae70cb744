package docker

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
)

func TestDockerClientsMountImages(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	s.Expect(`echo one >f; printf 'FROM scratch\nCOPY f /opt/f' >Dockerfile; docker build -qt agent .; m=type=image,src=agent,dst=/a
		docker create --name job --mount $m,image-subpath=opt $IMAGE cat /a/f
		docker inspect -f '{{range .Mounts}}{{.Type}} {{.Name}} {{.RW}}{{end}}' job
		docker volume create agent; docker volume rm agent
		fails docker run --rm --mount $m $IMAGE touch /a/new
		fails docker create --mount $m,image-subpath=../x $IMAGE true
		fails docker create --mount type=image,src=absent,dst=/a $IMAGE true
		echo '{services: {app: {image: $IMAGE, network_mode: none, volumes: [{type: image, source: agent, target: /a, image: {subpath: opt}}]}}}' >compose.yaml
		docker compose -p p run --rm app sed s/^/compose-/ /a/f
		fails docker rmi agent; docker rmi -f agent; docker builder prune -f
		docker start -a job; docker run --rm --volumes-from job $IMAGE cat /a/f; docker cp -q job:/a/f g; cat g`,
		"image agent false\n", "Read-only", "must be a relative path", "No such image: absent", "compose-one\n", "being used by container", "\none\none\none\n")

	tool := s.Registry.Push(t, "tool:1", imagetest.Image{}.With(t, imagetest.Text("f", 0o644, "pulled again")))
	s.Expect(`tool=`+tool+`; docker pull -q $tool; docker create --name late --mount type=image,src=$tool,dst=/t $IMAGE cat /t/f
		SKERRY_TOKEN=`+s.Machines.D.Ready.Token+` skerry image delete --shared $tool; docker start -a late`, "pulled again")
}

func TestDockerClientsKeepAMountedImageWhenAPilotEnds(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	_, token := s.Agent("ann")
	l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + s.Ready.Endpoint, "SKERRY_TOKEN=" + token}, "--runner", "cpu")
	l.Load("own", imagetest.Bash(t))
	l.Load("agent", imagetest.Image{}.With(t, imagetest.Text("f", 0o644, "mounted")))
	first := s.Pilot("cpu", "")
	l.Expect("docker run --name job --mount type=image,src=agent,dst=/a own cat /a/f; skerry image delete agent", "mounted")
	s.Retire(first)
	l.Run("skerry", "image", "prune")
	s.Pilot("cpu", "")
	l.Expect("docker start -a job", "mounted")
}
