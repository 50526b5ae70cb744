package docker

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"skerry.internal/e2e/internal/dockertest"
)

func TestDockerClientsUseTheHostsNetwork(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "reached") }))
	defer server.Close()
	for _, users := range []dockertest.Users{dockertest.Root, dockertest.OneID} {
		t.Run(string(users), func(t *testing.T) {
			s := dockertest.Config{Users: users, DevArgs: []string{"--fake-npus", "1"}, Env: []string{"GET=wget -qO- " + server.URL},
				Runner: "network: {policies: {fabric: {host: true}, second: {host: true}, allowed: {allow: [a.example]}}}\nresources: {memory: 8G, max_shm: 6G}"}.Start(t)
			s.Expect(`fails docker run --rm -q $IMAGE $GET
				docker run --rm --net=host --ipc=host --shm-size 1m --device /dev/davinci0 -p 80 $IMAGE sh -c "$GET; ls /dev/fakenpu0; df -k /dev/shm" 2>&1`,
				"refused", "not published", "reached\n/dev/fakenpu0\n", " 3145728 ")
			s.Expect(`fails skerry docker --network allowed -- docker run --net=host $IMAGE true
				fails skerry docker --network second -- docker run $IMAGE true
				skerry docker --network second -- sh -ec 'docker exec $(docker run -d --net=host $IMAGE sleep 1000) $GET; skerry instance list --json'`,
				"--network host: the listener's policy allowed", "run the container with --network host", "reached", `"second"`)
			s.Expect(`echo "services: {a: {image: $IMAGE, command: sleep 1000, network_mode: host, gpus: [{count: 1}]}}" >compose.yaml
				docker compose -p a up -d; docker restart a-a-1; docker compose -p a exec a sh -c "$GET; ls /dev/fakenpu0"
				fails docker run --rm --net container:a-a-1 $IMAGE true
				fails skerry docker --network none -- docker run --net=host $IMAGE true
				skerry docker --network allowed -- docker run $IMAGE true
				SKERRY_TOKEN=`+s.Machines.D.MachinesOf(t, "ann").Token+`
				fails skerry docker -- docker run --net=host $IMAGE true`,
				"reached\n/dev/fakenpu0\n", "share its localhost", "--network none", "--network host: this runner has no", "host: true")
		})
	}
}
