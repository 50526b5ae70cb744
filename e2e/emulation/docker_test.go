package emulation

import (
	"runtime"
	"testing"

	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
)

//skerry:test needs=docker,qemu
func TestDockerClientsChooseAPlatform(t *testing.T) {
	t.Parallel()
	s := dockertest.Config{Users: dockertest.IDRange, Emulate: true, Env: []string{"OTHER=" + foreignPlatform}}.Start(t)
	both := s.Registry.PushVariants(t, "both:1", imagetest.ForeignBusybox(t), imagetest.Busybox(t))
	names := "export BOTH=" + both + " ONLY=" + s.Registry.Push(t, "only:1", imagetest.ForeignBusybox(t).With(t, imagetest.Text("only", 0o644, ""))) + "\n"
	s.Expect(names+`docker pull -q --platform $OTHER $BOTH; docker run --rm $BOTH uname -m
		docker tag $BOTH mine; docker run --rm mine uname -m
		docker run --name one --platform $OTHER $BOTH uname -m; docker run --rm $ONLY uname -m
		docker inspect -f '{{.ImageManifestDescriptor.Platform.Architecture}}' one
		docker image inspect -f '{{.Architecture}}' $BOTH; docker image inspect --platform $OTHER -f '{{.Architecture}}' $BOTH
		fails docker run --platform $OTHER $IMAGE true`,
		native+foreign+foreign+foreign+imagetest.Foreign+"\n"+runtime.GOARCH+"\n"+imagetest.Foreign+"\n", "no matching manifest")
	s.Expect(names+`echo '{services: {app: {image: "$BOTH", platform: "$OTHER", command: uname -m}}}' >compose.yaml
		docker compose -p p run --rm app; export DOCKER_DEFAULT_PLATFORM=$OTHER
		printf 'FROM %s\nRUN uname -m >/built' $BOTH | docker build -q -t built -; docker run --rm built cat /built`, foreign, "sha256:", foreign)
	s.Expect(names+`skerry docker -- sh -c 'docker run $BOTH true; for name in aa bb cc dd; do docker run -d --name $name $ONLY sleep 600; done
		docker exec aa sh -c "exit 124"; docker exec -d bb sleep 600; docker exec cc true; docker rm -f aa bb cc dd' 2>&1`,
		"5 containers", "4 ran under emulation", "1 of those had a timeout, and 2 more had a command killed")
}
