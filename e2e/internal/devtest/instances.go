package devtest

import (
	"bytes"
	"context"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func (x Machine) RunTrue() {
	if e := Succeed(x.T, x.Client().Executions.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: x.Options()}).Execution; e.State != skerryv1.StateCompleted {
		x.T.Fatalf("%v", e)
	}
}

func (d *Dev) MachinesOf(t *testing.T, agent string) Machines {
	t.Helper()
	_, token := d.Agent(agent)
	return d.Machines(t, token)
}

// Machines calls the instance services as the owner of a token. It follows a restart of the daemon.
type Machines struct {
	T     *testing.T
	D     *Dev
	Token string
}

func (d *Dev) Machines(t *testing.T, token string) Machines { return Machines{t, d, token} }

func NewMachines(t *testing.T, runnerConfig string, args ...string) Machines {
	t.Helper()
	d := NewWith(t, append(args, "--runner-config", WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), runnerConfig)))
	return d.Machines(t, d.Ready.Token)
}

func (m Machines) HTTP() (connect.HTTPClient, string) {
	return &http.Client{Transport: Bearer(m.Token)}, m.D.Ready.Endpoint
}

func (m Machines) API() rpc.InstanceServiceClient { return rpc.NewInstanceServiceClient(m.HTTP()) }

func (m Machines) Files() rpc.InstanceFileServiceClient {
	return rpc.NewInstanceFileServiceClient(m.HTTP())
}

func (m Machines) Client() *Client { return m.D.Client(m.Token) }

// Load uploads an image and returns its name.
func (m Machines) Load(name string, image imagetest.Image) string {
	m.T.Helper()
	stream := rpc.NewImageServiceClient(m.HTTP()).UploadImage(m.T.Context())
	for data := bytes.NewBuffer(image.Archive(m.T, "")); data.Len() > 0 && stream.Send(&skerryv1.UploadImageRequest{Name: name, Data: data.Next(1 << 20)}) == nil; {
		continue
	}
	if _, err := stream.CloseAndReceive(); err != nil {
		m.T.Fatal(err)
	}
	return name
}

// Machine is an instance that the test deletes.
type Machine struct {
	Machines
	ID string
}

func (m Machines) Adopt(id string) Machine {
	m.T.Cleanup(func() {
		_, err := m.API().DeleteInstance(context.Background(), connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: id}))
		if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
			m.T.Error(err)
		}
	})
	return Machine{m, id}
}

func (m Machines) Start(spec *skerryv1.InstanceSpec) Machine {
	m.T.Helper()
	x := m.Adopt(Succeed(m.T, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec}).Instance.Id)
	m.D.Eventually("the instance has started", func() bool { return x.Get().State != skerryv1.InstanceStarting })
	if in := x.Get(); in.State != skerryv1.InstanceRunning {
		m.T.Fatalf("%v", in)
	}
	return x
}

func (x Machine) Get() *skerryv1.Instance {
	x.T.Helper()
	return Succeed(x.T, x.API().GetInstance, &skerryv1.GetInstanceRequest{InstanceId: x.ID}).Instance
}

// AwaitState also checks the detail.
func (x Machine) AwaitState(state, detail string) {
	x.T.Helper()
	x.D.Eventually("the instance is "+state, func() bool { return x.Get().State == state })
	if in := x.Get(); !strings.Contains(in.Detail, detail) {
		x.T.Errorf("the detail lacks %q: %v", detail, in)
	}
}

// Resume also waits for the instance's chips. The call does not, and they are still being probed just after a stop.
func (x Machine) Resume() {
	x.T.Helper()
	in := Succeed(x.T, x.API().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: x.ID}).Instance
	if instancerecord.AwaitsDevices(in) {
		x.D.Eventually("the instance has started", func() bool { in = x.Get(); return in.State != skerryv1.InstanceStarting })
	}
	if in.State != skerryv1.InstanceRunning {
		x.T.Fatalf("%v", in)
	}
}

func (x Machine) Options() *skerryv1.RunOptions { return &skerryv1.RunOptions{Instance: x.ID} }

func (x Machine) Prints(command, want string) *skerryv1.Execution {
	x.T.Helper()
	return x.Client().Prints(x.T, x.Options(), command, want)
}

func (x Machine) Download(req *skerryv1.DownloadInstanceFileRequest) (string, error) {
	req.InstanceId = x.ID
	stream, err := x.Files().DownloadInstanceFile(x.T.Context(), connect.NewRequest(req))
	if err != nil {
		return "", err
	}
	var data []byte
	for stream.Receive() {
		data = append(data, stream.Msg().Data...)
	}
	return string(data), stream.Err()
}

func (x Machine) Halt() {
	x.T.Helper()
	Succeed(x.T, x.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.ID})
}
