//go:build services

package slurm

import (
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
)

const (
	servicesRoot = "/opt/skerry-tools/services/rootfs.tar"
	mirrorPolicy = `network: {policies: {mirror: {public: true, allow: [repo.test, "git.test:22", "127.0.0.2:80", "127.0.0.2:443", "127.0.0.2:22"]}}}` + "\n"
)

// The SSH server runs in a part of the image, so the host needs none. One key serves both ends.
const prepareServers = `
echo '127.0.0.2 repo.test git.test denied.test' | cat /etc/hosts - >hosts
mount --bind hosts /etc/hosts
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=repo.test -addext subjectAltName=DNS:repo.test -keyout tls.key -out files/app/ca.pem
mkdir -p ssh/run/sshd ssh/root/.ssh
tar -xf ` + servicesRoot + ` -C ssh --exclude ./usr/share --exclude ./usr/lib/jvm --exclude ./var
chroot ssh sh -ec 'ssh-keygen -q -t ed25519 -N "" -f /key; cp /key.pub /root/.ssh/authorized_keys; git init -q --bare /repo'
install -m 644 ssh/key files/app
echo "git.test $(cat ssh/key.pub)" >files/app/known_hosts`

// servers are a registry, a web server and an SSH server on loopback.
type servers struct {
	*host
	registry imagetest.Registry
	base     string // the Debian image
}

func startServers(t *testing.T) servers {
	layer, err := os.ReadFile(servicesRoot)
	suitetest.Require(t, "the image that deploy/scripts/setup.sh services builds", err)
	s := servers{host: newHost(t), registry: imagetest.StartRegistry(t, false)}
	image := imagetest.Image{Layers: [][]byte{layer}}
	image.Config.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"}
	s.base = s.registry.Push(t, "debian:12", image)
	archive, err := txtar.ParseFile("testdata/services.txtar")
	s.check(err)
	for _, file := range archive.Files {
		s.write(s.dir+"/files/"+file.Name, string(file.Data))
	}
	s.root(prepareServers)
	s.start("sshd", exec.Command("chroot", append([]string{s.dir + "/ssh"}, strings.Fields("/usr/sbin/sshd -D -e -f /dev/null -h /key -o ListenAddress=127.0.0.2")...)...))
	s.await(": </dev/tcp/127.0.0.2/22")
	s.serveFiles("80", (*http.Server).Serve)
	s.serveFiles("443", func(web *http.Server, l net.Listener) error {
		return web.ServeTLS(l, s.dir+"/files/app/ca.pem", s.dir+"/tls.key")
	})
	return s
}

func (s servers) serveFiles(port string, serve func(*http.Server, net.Listener) error) {
	listener, err := net.Listen("tcp", "127.0.0.2:"+port)
	s.check(err)
	web := &http.Server{Handler: http.FileServer(http.Dir(s.dir + "/files/www"))}
	go func() { _ = serve(web, listener) }()
	s.t.Cleanup(func() { _ = web.Close() })
}
