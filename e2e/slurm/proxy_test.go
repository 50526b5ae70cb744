//go:build long

package slurm

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
)

// The coordinator's address is one of this host's, but not loopback, which Go itself never sends to a proxy.
func TestSlurmFaultSiteHasAProxy(t *testing.T) {
	t.Parallel()
	var asked sync.Map
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Store(r.Host, true)
		w.WriteHeader(http.StatusForbidden)
	}))
	defer proxy.Close()
	c, export := newCluster(t, ""), "export HTTPS_PROXY="+proxy.URL
	c.address = "192.0.2.9"
	c.root("ip address add " + c.address + "/32 dev lo")
	for _, program := range []string{"skerry", "coordinator", "runnerd"} {
		c.write(c.home+"/bin/"+program, "#!/bin/bash\n"+export+"\nexec -a "+program+" "+binDir+"/"+program+` "$@"`)
	}
	s := siteOf(c)
	s.configure(lasting + ", setup: '" + export + "'")
	s.provision()
	s.want("ann sh --wait 4m 'echo ran'", "ran")
	s.run("ann docker -- true; ann e2b -- true")
	asked.Range(func(host, _ any) bool {
		t.Errorf("the proxy was asked for %s", host)
		return true
	})

	const remedy = "returned 403 Forbidden; to connect directly, add head.invalid to NO_PROXY"
	for _, command := range []string{"status", "docker -- true"} {
		s.refused("SKERRY_TOKEN="+s.api.Token+" SKERRY_ENDPOINT=https://head.invalid:7420 skerry "+command, remedy)
	}
	pilot := s.up()
	s.killProvisioner()
	s.run("scancel " + pilot.Job.Id)
	s.topKeys = "coordinators: [head.invalid]\n"
	s.configure(lasting + ", min: 1, setup: '" + export + "'")
	s.provision()
	s.await("skerry pool status | grep 'it uses an HTTP proxy, so set proxy: none'")
}
