package coordinator

import (
	"fmt"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/coordinatortest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// instanceRunner is a fake runner with capacity for most instances.
func instanceRunner(name string, most uint32) *coordinatortest.Runner {
	r := newNamed(name)
	r.Instances = &skerryv1.InstanceReport{Summary: &skerryv1.RunnerInstances{Architecture: "amd64", Max: most}}
	return r
}

// instanceAPI is one caller's client of instances.
type instanceAPI struct {
	rpc.InstanceServiceClient
	t testing.TB
}

func (k *cluster) instancesAs(token string) instanceAPI {
	return instanceAPI{rpc.NewInstanceServiceClient(bearer{k.h2, token}, k.url), k.t}
}

func (a instanceAPI) try(req *skerryv1.StartInstanceRequest) (*skerryv1.Instance, error) {
	res, err := a.StartInstance(a.t.Context(), connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	return res.Msg.GetInstance(), nil
}

func (a instanceAPI) start(req *skerryv1.StartInstanceRequest) *skerryv1.Instance {
	a.t.Helper()
	return must[skerryv1.StartInstanceResponse](a.t)(a.StartInstance(a.t.Context(), connect.NewRequest(req))).GetInstance()
}

func (a instanceAPI) list(req *skerryv1.ListInstancesRequest) *skerryv1.ListInstancesResponse {
	a.t.Helper()
	return must[skerryv1.ListInstancesResponse](a.t)(a.ListInstances(a.t.Context(), connect.NewRequest(req)))
}

func (a instanceAPI) get(id string) *skerryv1.Instance {
	a.t.Helper()
	return must[skerryv1.GetInstanceResponse](a.t)(a.GetInstance(a.t.Context(), connect.NewRequest(&skerryv1.GetInstanceRequest{InstanceId: id}))).GetInstance()
}

func (a instanceAPI) stop(id string) *skerryv1.Instance {
	a.t.Helper()
	return must[skerryv1.StopInstanceResponse](a.t)(a.StopInstance(a.t.Context(), connect.NewRequest(&skerryv1.StopInstanceRequest{InstanceId: id}))).GetInstance()
}

func (a instanceAPI) resume(id string) error {
	_, err := a.ResumeInstance(a.t.Context(), connect.NewRequest(&skerryv1.ResumeInstanceRequest{InstanceId: id}))
	return err
}

func shellIn(instance string) *connect.Request[skerryv1.RunShellRequest] {
	return connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{Instance: instance}})
}

// BenchmarkStartInstance is the coordinator's part of a start among 500 runners.
func BenchmarkStartInstance(b *testing.B) {
	k := start(b)
	for n := range 500 {
		k.run(instanceRunner(fmt.Sprint("r", n), 1024))
	}
	ann := k.instancesAs(k.token("agent", "ann"))
	for b.Loop() {
		ann.start(&skerryv1.StartInstanceRequest{})
	}
}

// BenchmarkShellInInstance is the coordinator's part of a command.
func BenchmarkShellInInstance(b *testing.B) {
	k := start(b)
	k.run(instanceRunner("r1", 1))
	secret := k.token("agent", "ann")
	id, client := k.instancesAs(secret).start(&skerryv1.StartInstanceRequest{}).GetId(), k.as(secret).executions
	for b.Loop() {
		must[skerryv1.RunShellResponse](b)(client.RunShell(b.Context(), shellIn(id)))
	}
}
