package e2e

import (
	"bytes"
	"context"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// machines calls the instance services as the owner of a token. It follows a restart of the daemon.
type machines struct {
	t     *testing.T
	d     *dev
	token string
}

func (d *dev) machines(t *testing.T, token string) machines { return machines{t, d, token} }

func newMachines(t *testing.T, runnerConfig string, args ...string) machines {
	t.Helper()
	d := newDevWith(t, append(args, "--runner-config", writeFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), runnerConfig)))
	return d.machines(t, d.ready.Token)
}

func (m machines) http() (connect.HTTPClient, string) {
	return &http.Client{Transport: bearer(m.token)}, m.d.ready.Endpoint
}
func (m machines) api() rpc.InstanceServiceClient { return rpc.NewInstanceServiceClient(m.http()) }
func (m machines) files() rpc.InstanceFileServiceClient {
	return rpc.NewInstanceFileServiceClient(m.http())
}
func (m machines) client() *client { return m.d.client(m.token) }

// succeed makes a call that must not fail.
func succeed[Q, R any](t *testing.T, call func(context.Context, *connect.Request[Q]) (*connect.Response[R], error), req *Q) *R {
	t.Helper()
	res, err := call(context.Background(), connect.NewRequest(req))
	if err != nil {
		t.Fatalf("%T: %v", req, err)
	}
	return res.Msg
}

// refuse makes a call that must fail for a reason, with some text.
func refuse[Q, R any](t *testing.T, call func(context.Context, *connect.Request[Q]) (*connect.Response[R], error), req *Q, reason, text string) {
	t.Helper()
	if _, err := call(t.Context(), connect.NewRequest(req)); err == nil || problem.Of(err).GetReason() != reason || !strings.Contains(err.Error(), text) {
		t.Errorf("%T %v: got %v, want %s with %q", req, req, err, reason, text)
	}
}

// load uploads an image and returns its name.
func (m machines) load(name string, image imagetest.Image) string {
	m.t.Helper()
	stream := rpc.NewImageServiceClient(m.http()).UploadImage(m.t.Context())
	for data := bytes.NewBuffer(image.Archive(m.t, "")); data.Len() > 0 && stream.Send(&skerryv1.UploadImageRequest{Name: name, Data: data.Next(1 << 20)}) == nil; {
		continue
	}
	if _, err := stream.CloseAndReceive(); err != nil {
		m.t.Fatal(err)
	}
	return name
}

// machine is an instance that the test deletes.
type machine struct {
	machines
	id string
}

func (m machines) adopt(id string) machine {
	m.t.Cleanup(func() {
		_, err := m.api().DeleteInstance(context.Background(), connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: id}))
		if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
			m.t.Error(err)
		}
	})
	return machine{m, id}
}

func (m machines) start(spec *skerryv1.InstanceSpec) machine {
	m.t.Helper()
	x := m.adopt(succeed(m.t, m.api().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec}).Instance.Id)
	m.d.eventually("the instance has started", func() bool { return x.get().State != skerryv1.InstanceStarting })
	if in := x.get(); in.State != skerryv1.InstanceRunning {
		m.t.Fatalf("%v", in)
	}
	return x
}

func (x machine) get() *skerryv1.Instance {
	x.t.Helper()
	return succeed(x.t, x.api().GetInstance, &skerryv1.GetInstanceRequest{InstanceId: x.id}).Instance
}

// awaitState also checks the detail.
func (x machine) awaitState(state, detail string) {
	x.t.Helper()
	x.d.eventually("the instance is "+state, func() bool { return x.get().State == state })
	if in := x.get(); !strings.Contains(in.Detail, detail) {
		x.t.Errorf("the detail lacks %q: %v", detail, in)
	}
}

func (x machine) resume() {
	x.t.Helper()
	if in := succeed(x.t, x.api().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: x.id}).Instance; in.State != skerryv1.InstanceRunning {
		x.t.Fatalf("%v", in)
	}
}

func (x machine) options() *skerryv1.RunOptions { return &skerryv1.RunOptions{Instance: x.id} }

func (x machine) prints(command, want string) *skerryv1.Execution {
	x.t.Helper()
	return x.client().prints(x.t, x.options(), command, want)
}

func (x machine) download(req *skerryv1.DownloadInstanceFileRequest) (string, error) {
	req.InstanceId = x.id
	stream, err := x.files().DownloadInstanceFile(x.t.Context(), connect.NewRequest(req))
	if err != nil {
		return "", err
	}
	var data []byte
	for stream.Receive() {
		data = append(data, stream.Msg().Data...)
	}
	return string(data), stream.Err()
}
