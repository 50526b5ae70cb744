package coordinator

import (
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// An old runner is refused exactly the calls in which a new option is in effect.
func TestDefaultsReachEveryRouteAndOldRunnersRefuseThem(t *testing.T) {
	virtual(t, func(t *testing.T) {
		e := &estate{cluster: start(t)}
		old := newNamed("old")
		old.APILevel = 0
		e.run(old)
		waittest.Until(e.t, "the runner is up", func() bool { return e.links.Get("old") != nil })
		ann := e.token("agent", "ann")
		const set, refused = "DefaultsService/SetAgentDefaults", problem.Unsupported
		for _, step := range []struct{ call, body, reason, text string }{
			{"FileService/WriteFile", `{"path":"f","text":"t"}`, "", ""},
			{"ExecutionService/RunShell", `{"command":"true","options":{"image":"i"}}`, refused, "options.image"},
			{"EnvironmentService/CreateEnvironment", `{"name":"e","packages":["six"]}`, refused, "packages"},
			{"EnvironmentService/CreateEnvironment", `{"file":"environment.yml"}`, refused, "file"},
			{"ForkService/ForkAgent", `{"name":"child"}`, refused, "too old"},
			{set, `{"defaults":{"memory":"lots"}}`, problem.InvalidArgument, "defaults.memory"},
			{set, `{"defaults":{"checkpointEvery":"1ms"}}`, problem.InvalidArgument, "defaults.checkpointEvery"},
			{set, `{"unset":["colour"]}`, problem.InvalidArgument, "unset[0]"},
			{set, `{"defaults":{"instance":"mine"}}`, problem.InvalidArgument, "defaults.instance"},
			{set, `{"defaults":{"instance":"` + ids.New(ids.Instance, 9, time.Now()).String() + `"}}`, "", "in_"},
			{"ExecutionService/RunShell", `{"command":"true"}`, "", "ex_"}, // that default is for MCP tools
			{set, `{"defaults":{"live":true}}`, "", "live"},
			{set, `{"defaults":{"concurrent":true}}`, "", "live"},
			{"ExecutionService/RunShell", `{"command":"true"}`, refused, "options.concurrent"},
			{"ExecutionService/RunCommand", `{"program":"true"}`, refused, "defaults set"},
			{"NPUService/SubmitJob", `{"workloadId":"w"}`, refused, "concurrent"},
			{"FileService/EditFile", `{"path":"f"}`, refused, "concurrent"},
			{"FileService/UploadFile", `{"header":{"path":"f"}}`, refused, "header.concurrent"},
			{"FileService/ReadFile", `{"path":"f"}`, refused, "live"},
			{"FileService/DownloadFile", `{"path":"f"}`, refused, "live"},
			{"FileService/DownloadFile", `{"path":"f","live":false}`, problem.NotFound, "no such file"},
			{"FileService/DownloadFile", `{"path":"f","snapshot":"12345678"}`, problem.NotFound, "no such file"},
			{"ExecutionService/RunShell", `{"command":"true","options":{"concurrent":false}}`, "", "ex_"},
			{set, `{"unset":["concurrent"]}`, "", "live"},
			{"ExecutionService/RunShell", `{"command":"true"}`, "", "ex_"},
			{set, `{"defaults":{"shellMode":"loose"}}`, problem.InvalidArgument, "defaults.shellMode"},
			{set, `{"unset":["all"],"defaults":{"shellMode":"plain"}}`, "", "plain"},
			{"ExecutionService/RunShell", `{"command":"true"}`, refused, "options.shellMode"},
			{"ExecutionService/RunShell", `{"command":"true","options":{"shellMode":"strict"}}`, "", "ex_"},
			{"ExecutionService/RunCommand", `{"program":"true"}`, "", "not implemented"}, // it reached the test runner
			{"FileService/ReadFile", `{"path":"f","encoding":"gbk"}`, refused, "encoding"},
			{"FileService/ListFiles", `{"skipIgnored":true}`, refused, "skipIgnored"},
		} {
			if reason, text := e.call("/skerry.v1."+step.call, ann, step.body, 6*callLimit); reason != step.reason || !strings.Contains(text, step.text) {
				t.Errorf("%v: %s", step, text)
			}
		}
	})
}

func TestPlacementUsesVolumesAndCapacity(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		for name, report := range map[string]*skerryv1.WatchWorkspacesResponse{
			"a": {Capacity: &skerryv1.Capacity{MaxCpus: 4}, Volumes: []*skerryv1.Volume{{Name: "data", Projects: []string{"other"}}}},
			"b": {Capacity: &skerryv1.Capacity{MaxCpus: 8}, Volumes: []*skerryv1.Volume{{Name: "data", Projects: []string{"default", "other"}}}},
			"c": {Capacity: &skerryv1.Capacity{MaxCpus: 4, CpusFree: 4}},
		} {
			report.Inventory = true
			k.runner(name).Report(report)
			waittest.Until(k.t, "the report arrives", func() bool { return k.links.Get(name).Inventory().Capacity != nil })
		}
		for _, c := range []struct{ agent, defaults, options, runner, text string }{
			{"volume", `{}`, `{"volumes":["data"],"cpus":1}`, "b", ""},
			{"default", `{"volumes":["data"]}`, `{}`, "b", ""},
			{"free", `{}`, `{"cpus":2}`, "c", ""},
			{"large", `{}`, `{"cpus":6}`, "b", ""},
			{"huge", `{}`, `{"cpus":9}`, "", "options.cpus"},
		} {
			token := k.token("agent", c.agent)
			k.post("/skerry.v1.DefaultsService/SetAgentDefaults", token, `{"defaults":`+c.defaults+`}`)
			_, text := k.post("/skerry.v1.ExecutionService/RunShell", token, `{"command":"true","options":`+c.options+`}`)
			if got := k.state.Read().Agent(c.agent).GetDefaultRunner(); got != c.runner || !strings.Contains(text, c.text) {
				t.Errorf("%v: placed on %q: %s", c, got, text)
			}
		}
		_, text := k.post("/skerry.v1.VolumeService/ListVolumes", k.token("agent", "ann"), `{}`)
		if !strings.Contains(text, `"b"`) || strings.Contains(text, `"a"`) || strings.Contains(text, "other") {
			t.Errorf("ann's volumes: %s", text)
		}
	})
}
