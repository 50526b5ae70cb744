package hostports

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/waittest"
)

//skerry:test needs=docker
func TestDockerClientsReachHostPorts(t *testing.T) {
	t.Parallel()
	const get = `get() { docker exec $1 sh -c "wget -qO- http://${2-host.docker.internal:8000} 2>&- || echo no"; }
		run() { docker run -d -q --stop-signal KILL --name "$@" $IMAGE sh -c 'mkdir -p /www; echo own >/www/index.html; httpd -p 8000 -h /www; httpd -p 81 -h /www; touch /up; exec sleep 3000' >/dev/null; }
		`
	for _, users := range []dockertest.Users{dockertest.Root, dockertest.OneID} {
		t.Run(string(users), func(t *testing.T) {
			g := devtest.StartGateway(t)
			s := dockertest.Config{Users: users, Args: []string{"--host-port", g.Port + ":8000"}}.Start(t)
			s.Expect(`docker run -q --rm --read-only --add-host model:host-gateway $IMAGE wget -qO- `+gatewayURL+` http://model:8000`, "hello\nhello\n")
			// The container's own servers and the host's do not get in each other's way.
			s.Expect(get+`run app; until docker exec app test -e /up; do sleep 0.1; done
				get app; get app localhost:8000; get app host.docker.internal:81; docker restart app; get app
				docker run --rm --network container:app $IMAGE wget -qO- `+gatewayURL, "hello\nown\nno\napp\nhello\nhello\n")
			waittest.Until(t, "the listener names the flag", func() bool { return strings.Contains(s.Log.String(), "add --host-port 81") })
			s.Expect(get+`docker network create --internal inner >/dev/null; run alone --network none; run sealed --network inner
				get alone 172.27.84.1:8000; get sealed 172.27.84.1:8000; docker network connect bridge sealed; get sealed
				docker network disconnect inner sealed; get sealed
				docker network disconnect bridge app; get app; docker restart app; get app`, "no\nno\nhello\nhello\nno\napp\nno\n")
			s.Expect(get+`get alone 172.27.83.1:8000; get app 172.27.83.1:8000`, "no\nno\n")
			waittest.Until(t, "the listener names the flag", func() bool { return strings.Contains(s.Log.String(), "add --keep-host-ports") })
			s.Kill()
			s.Start()
			s.Expect(get+`get sealed; get app`, "hello\nno\n")
		})
	}
}

//skerry:test needs=docker
func TestHostPortsAtTheGatewayAndWithoutANetwork(t *testing.T) {
	t.Parallel()
	const get = `get() { docker exec $1 sh -c "wget -qO- http://$2 2>&- || echo no"; }
		run() { docker run -d -q --stop-signal KILL --name "$@" $IMAGE sh -c 'mkdir -p /www; echo own >/www/index.html; httpd -p 81 -h /www; touch /up; exec sleep 3000' >/dev/null
			until docker exec $1 test -e /up; do sleep 0.1; done; }
		gateway() { docker network inspect -f '{{(index .IPAM.Config 0).Gateway}}' $1; }
		`
	for _, users := range []dockertest.Users{dockertest.Root, dockertest.OneID} {
		t.Run(string(users), func(t *testing.T) {
			g := devtest.StartGateway(t)
			s := dockertest.Config{Users: users, Args: []string{"--host-port", g.Port + ":8000", "--keep-host-ports"}}.Start(t)
			s.Expect(get+`docker network create net >/dev/null; run app; run db --network net; run web --network net
				get app $(gateway bridge):8000; get app $(docker inspect -f '{{.NetworkSettings.Networks.bridge.Gateway}}' app):8000
				get web $(gateway net):8000; get web db:81; get web $(gateway net):82`, "hello\nhello\nhello\nown\nno\n")
			waittest.Until(t, "the listener names the flag", func() bool { return strings.Contains(s.Log.String(), "add --host-port 82") })
			s.Expect(get+`db=$(docker inspect -f '{{.NetworkSettings.Networks.net.IPAddress}}' db); docker network disconnect net web
				get web $db:81; get web host.docker.internal:8000; get web $(gateway net):8000; docker restart web; get web host.docker.internal:8000
				docker network connect net web; get web db:81; get web $(gateway net):8000
				run alone --network none; get alone host.docker.internal:8000`, "no\nhello\nhello\nweb\nhello\nown\nhello\nhello\n")
		})
	}
}

//skerry:test needs=docker
func TestE2BWrapperServesHostPorts(t *testing.T) {
	t.Parallel()
	d, g := devtest.New(t), devtest.StartGateway(t)
	shell := dockertest.WithoutListener(t, "SKERRY_ENDPOINT="+d.Ready.Endpoint, "SKERRY_TOKEN="+d.Ready.Token, "PORT="+g.Port)
	shell.Expect(`cat >trainer <<'END'
		curl -fsS -o /dev/null -H "X-API-Key: $E2B_API_KEY" -d '{"allow_internet_access": false}' $E2B_API_URL/sandboxes
		skerry run --instance $(skerry instance list | grep -o 'in_[0-9A-Za-z]*') -- curl -s host.docker.internal:$PORT
END
		skerry e2b --host-port $PORT -- bash -e trainer
		fails skerry e2b --host-port $PORT
		SKERRY_TOKEN=$(skerry token create --agent plain)
		for wrapper in e2b docker; do fails skerry $wrapper --host-port $PORT -- true; done`,
		"hello\n", "needs a command", "--permission host-ports", "--permission host-ports")
}
