package containers

import (
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"

	"skerry.internal/internal/adapter/instanceio"
)

func TestWhoLeasesTheChips(t *testing.T) {
	const gpus, idle = `"HostConfig":{"DeviceRequests":[{"Count":2}]}`, `,"Cmd":["sleep","infinity"]`
	for name, c := range map[string]struct {
		config string
		old    bool
		// want has the chips of the instance, its main process and an exec.
		want string
	}{
		"server":          {gpus, false, "[2 0 0]"},
		"idle":            {gpus + idle, false, "[0 0 2]"},
		"entry point":     {gpus + idle + `,"Entrypoint":["bash","-c",". env && exec $@","-"]`, false, "[2 0 0]"},
		"variable":        {`"Env":["ASCEND_VISIBLE_DEVICES=0,1"]` + idle, false, "[2 0 0]"},
		"label container": {gpus + idle + `,"Labels":{"skerry.chips":"container"}`, false, "[2 0 0]"},
		"label exec":      {gpus + `,"Labels":{"skerry.chips":"exec"}`, false, "[0 0 2]"},
		"older runner":    {gpus, true, "[0 2 0]"},
	} {
		runInSite(t, name, func(s *site) {
			s.onCluster(func(cluster *fakeCluster) { cluster.old = c.old })
			s.run(c.config)
			s.closeListener()
			s.listen()
			id := decode[container.ExecCreateResponse](s, s.call("POST @/exec", `{"Cmd":["verify"]}`, http.StatusCreated)).ID
			s.call("POST /exec/"+id+"/start", `{"Detach":true}`, http.StatusOK)
			s.onCluster(func(cluster *fakeCluster) {
				spec := cluster.instances[0].Spec
				s.equal("chips", []uint32{spec.Npu, spec.Main.Npu, cluster.executions[1].options.Npu}, c.want)
			})
		})
	}
}

func TestWarningsOfALeaseGrant(t *testing.T) {
	const grant = `"Labels":{"` + instanceio.LabelLeaseNPU + `":"1"},`
	for name, c := range map[string]struct{ config, want string }{
		"holds":    {grant + `"HostConfig":{"DeviceRequests":[{"Count":1}]}`, "skerry.chips=exec"},
		"--tmpfs":  {grant + `"HostConfig":{"Tmpfs":{"/t":""}}`, "empty tmpfs"},
		"--mount":  {grant + `"HostConfig":{"Mounts":[{"Type":"tmpfs","Target":"/t"}]}`, "empty tmpfs"},
		"no tmpfs": {grant + `"HostConfig":{}`, ""},
		"no grant": {`"HostConfig":{"Tmpfs":{"/t":""}}`, ""},
	} {
		runInSite(t, name, func(s *site) {
			warnings := decode[container.CreateResponse](s, s.call("POST /containers/create", createBody(c.config), http.StatusCreated)).Warnings
			s.contains(strings.Join(warnings, " "), c.want)
			s.equal("warns", len(warnings) > 0, c.want != "")
		})
	}
}
