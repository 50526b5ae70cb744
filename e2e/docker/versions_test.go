package docker

import (
	"testing"

	"skerry.internal/e2e/internal/dockertest"
)

func TestDockerClientsOfEachAPIVersion(t *testing.T) {
	t.Parallel()
	dockertest.New(t, "", nil).Python("testdata/versions.py")
}

func TestDockerClientsSeeNamesAndAddresses(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	s.Expect(`docker network create net; docker network inspect -f '{{range .IPAM.Config}}{{.Subnet}} {{.Gateway}}{{end}}' net
		docker run -d --name web -h host --network net --network-alias alias $IMAGE sleep 1000; docker exec web httpd -h /etc
		docker inspect -f '{{with .NetworkSettings.Networks.net}}{{.IPAddress}} {{.Gateway}} {{.DNSNames}}{{end}}' web
		docker run --rm --network net $IMAGE sh -c 'hostname -i; for name in web web.net alias.net host.net; do wget -qO- $name/hostname; done'
		docker events --since 1 --until $(date +%s.%N) --filter network=net --format '{{.Action}}'
		docker create --name alone --network none $IMAGE true; fails docker network connect net alone; fails docker network disconnect net alone`,
		"172.27.83.0/24 172.27.83.1\n", "172.27.83.2 172.27.83.1 [alias ", " web host]\n172.27.83.3\nhost\nhost\nhost\nhost\n",
		"create\nconnect\nconnect\ndisconnect\n", "cannot have another", "is not connected")
}
