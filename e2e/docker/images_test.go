package docker

import (
	"testing"

	"skerry.internal/e2e/internal/dockertest"
)

func TestDockerClientsBuildImages(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	s.Expect(`docker pull $IMAGE; docker tag $IMAGE base; docker images --format '{{.Repository}}:{{.Tag}}' base
		docker rmi $IMAGE; fails docker image inspect $IMAGE; docker pull -q $IMAGE; docker image inspect -f '{{len .RepoTags}} names' $IMAGE
		fails docker pull ${IMAGE}0`,
		"Downloaded newer image", "\nbase:latest\nUntagged: ", "No such image", "2 names", "does not have the image")

	// The user's own buildx must not run.
	s.Expect(`ln -s /bin/false ~/.docker/cli-plugins/docker-buildx
		printf '%s\n' 'FROM base' 'ARG A' 'COPY f /' 'RUN --mount=type=secret,id=s,env=S echo saw $A $S $(cat /f)' 'EXPOSE 80' 'VOLUME /v' > Dockerfile; echo file > f
		export s=secret; platform=linux/$(uname -m)
		docker build -t plain --build-arg A=1 --secret id=s --label k=v . 2>&1
		docker image inspect -f '{{json .Config.ExposedPorts}} {{json .Config.Volumes}} {{.Config.Labels.k}}' plain
		docker buildx build --platform=$platform --tag=swe --file=$PWD/Dockerfile --progress=plain --load $PWD 2>&1
		docker buildx build --file=Dockerfile --platform=$platform --output=type=docker,name=harbor . 2>&1
		DOCKER_BUILDKIT=0 docker build -t classic . 2>&1
		tar cz Dockerfile f | docker build -q -
		echo 'FROM base' | docker build -q -
		printf 'FROM base\nRUN echo why; exit 3' | fails docker build -q -
		echo '{services: {app: {build: {context: ., args: {A: "$${x}"}, secrets: [s]}}}, secrets: {s: {environment: s}}}' > compose.yaml
		docker compose -p p build; docker compose -p p -f compose.yaml down --rmi local; fails docker image inspect p-app`,
		"\nsaw 1 secret file\n", `{"80/tcp":{}} {"/v":{}} v`, "\nsaw file\n", "tagged swe:latest", "Using cache", "tagged harbor:latest", "Using cache", "tagged classic:latest\nsha256:",
		"\nsha256:", "\nwhy\n", "Dockerfile:2: the command exited with code 3", "\nsaw ${x} secret file\n", "tagged p-app:latest", "No such image")

	s.Expect(`docker run --name one plain touch /made; docker commit -c 'CMD ["ls", "/made"]' one saved; fails docker rmi plain
		docker rm -v one; docker image prune -af --filter label=k=other; docker builder prune -f; docker run --rm saved
		docker image prune -af > /dev/null; docker images -q | wc -l`,
		"sha256:", "being used by container", "/made\n0\n")
}

func TestDockerClientsBuildWithNamedContexts(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	s.Expect(`mkdir app extra; echo one >extra/f; touch extra/hidden; echo hidden >extra/.dockerignore; echo f >app/.dockerignore
		printf '%s\n' 'FROM absent AS replaced' 'RUN false' 'FROM replaced AS whole' 'FROM base:latest' 'COPY --from=extra f /a' 'COPY --from=whole f /b' \
			'RUN --mount=from=extra,target=/m echo saw $(cat /a /b; ls /m).' >app/Dockerfile
		docker build --build-context extra=extra --build-context replaced=extra --build-context base=docker-image://$IMAGE app 2>&1
		echo '{services: {app: {build: {context: app, additional_contexts: {extra: extra, replaced: extra, base: "docker-image://$IMAGE"}}}}}' >compose.yaml
		echo two >extra/f; docker compose -p p build; fails docker build --build-context extra=absent app`,
		"\nsaw one one f.\n", "\nsaw two two f.\n", "is not a local directory")
}
