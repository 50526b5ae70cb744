package containers

import (
	"net/http"
	"testing"

	"github.com/moby/moby/api/types/container"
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
