package docker

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
)

// probes prints what a container reaches. The gateway refuses the direct request, which has no allowed name.
const probes = `serve() { docker run -d -q --stop-signal KILL --name "$@" $IMAGE sh -c 'mkdir -p /www; hostname >/www/index.html; exec httpd -f -h /www' >/dev/null; }
	get() { docker exec $1 sh -c "timeout 20 wget -qO- ${3-} http://$2 2>&- || echo no"; }
	outside() { echo $1: $(get $1 $PAGE '-Y on') $(docker exec $1 sh -c "wget -Y off -O- http://198.19.0.9:${PAGE#*:} 2>&1 | grep -c 403 || :"); }
	networks() { docker inspect -f '{{range $name, $_ := .NetworkSettings.Networks}}{{$name}} {{end}}.' $1; }
	`

func TestDockerClientsConnectAndDisconnectRunningContainers(t *testing.T) {
	t.Parallel()
	for _, users := range []dockertest.Users{dockertest.Root, dockertest.OneID} {
		t.Run(string(users), func(t *testing.T) {
			page := endlessPage(t)
			s := dockertest.Config{Users: users, Env: []string{"PAGE=" + page}, Args: []string{"--network", "web"},
				Runner: fmt.Sprintf("network: {policies: {web: {allow: [%q]}}}", page)}.Start(t)
			cutsTheOutside(s)
			joinsAndLeavesAGroup(s)
			s.Expect(probes+`docker network create --internal inner >/dev/null; serve sealed --network inner; outside sealed
				docker network connect bridge sealed; outside sealed; docker restart sealed; outside sealed
				docker network disconnect bridge sealed; outside sealed`, "sealed: no 0\nsealed: no 1\nsealed\nsealed: page 1\nsealed: no 0\n")
		})
	}
}

// endlessPage also serves /stream, which ends only with its connection.
func endlessPage(t *testing.T) (address string) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "page")
		if r.URL.Path == "/stream" {
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}
	}))
	_ = server.Listener.Close()
	var err error
	if server.Listener, err = net.Listen("tcp", "127.0.0.2:0"); err != nil {
		t.Fatal(err)
	}
	server.Start()
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func cutsTheOutside(s dockertest.Site) {
	s.Expect(probes+`serve app -p 80; docker run -d -q --stop-signal KILL --name side --network container:app $IMAGE sleep 3000 >/dev/null; outside app; outside side
		docker exec app sh -c 'printf "GET http://$0/stream HTTP/1.1\r\nHost: $0\r\n\r\n" >/request' $PAGE
		docker exec app bash -c 'exec 3<>/dev/tcp/127.0.0.1/3128; cat /request >&3; cat <&3 >/stream 2>&-; echo closed' &
		until docker exec app grep -qs page /stream; do sleep 0.1; done
		docker network disconnect bridge app; wait; outside app; outside side; networks app; echo ports $(docker port app).; docker rm -f side`,
		"app: page 1\nside: page 1\nclosed\napp: no 0\nside: no 0\n.\nports .\n")
	restartAll(s)
	s.Expect(probes+`outside app; docker network connect bridge app; outside app; docker port app | cut -d' ' -f1
		docker network disconnect bridge app; docker restart app; outside app; networks app
		docker network connect bridge app; outside app; docker restart app; outside app`,
		"app: no 0\napp: page 1\n80/tcp\napp\napp: no 0\n.\napp: no 1\napp\napp: page 1\n")
}

func joinsAndLeavesAGroup(s dockertest.Site) {
	s.Expect(probes+`docker network create net >/dev/null; serve db -h db-host --network net; get app db
		docker network connect --alias front net app; get app db; get db front | grep -c $(docker exec app hostname); networks app; outside app`,
		"no\ndb-host\n1\nbridge net .\napp: page 1\n")
	restartAll(s)
	s.Expect(probes+`get app db; address=$(docker inspect -f '{{.NetworkSettings.Networks.net.IPAddress}}' app); [ "$(docker exec app hostname -i)" = $address ]
		docker network disconnect net app; get app db; get app 172.27.83.2:80 | grep -c db-host || :; get db front; get db $address; outside app
		docker network create other >/dev/null; docker network disconnect net db; docker network connect other db; docker network rm net
		docker stop app; docker network connect other app; docker start app; get app db`,
		"db-host\nno\n0\nno\nno\napp: page 1\nnet\napp\napp\ndb-host\n")
}

func restartAll(s dockertest.Site) {
	s.Kill()
	restartDaemon(s.Machines.D)
	s.Start()
}

func restartDaemon(d *devtest.Dev) {
	d.Kill()
	d.Start()
}
