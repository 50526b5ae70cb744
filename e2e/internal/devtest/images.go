package devtest

import (
	"context"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// ImageOwner is an agent with the clients for images and instances.
type ImageOwner struct {
	*Client
	T         *testing.T
	Images    rpc.ImageServiceClient
	Instances rpc.InstanceServiceClient
}

func (u ImageOwner) Check(err error) {
	u.T.Helper()
	if err != nil {
		u.T.Fatal(err)
	}
}

func (u ImageOwner) Upload(runner, name string, image imagetest.Image) *skerryv1.Image {
	u.T.Helper()
	stream := u.Images.UploadImage(u.T.Context())
	for part := range slices.Chunk(image.Archive(u.T, ""), 1<<20) {
		if stream.Send(&skerryv1.UploadImageRequest{Name: name, Runner: runner, Data: part}) != nil {
			break // CloseAndReceive has the cause
		}
	}
	res, err := stream.CloseAndReceive()
	u.Check(err)
	return res.Msg.Image
}

// Instance starts one, which is deleted with the test.
func (u ImageOwner) Instance(runner, image string) string {
	u.T.Helper()
	res, err := u.Instances.StartInstance(u.T.Context(), connect.NewRequest(&skerryv1.StartInstanceRequest{Runner: runner, Spec: &skerryv1.InstanceSpec{Image: image}}))
	u.Check(err)
	return u.Running(res.Msg.Instance)
}

func (u ImageOwner) Running(i *skerryv1.Instance) string {
	u.T.Helper()
	u.T.Cleanup(func() {
		_, err := u.Instances.DeleteInstance(context.Background(), connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: i.Id}))
		u.Check(err)
	})
	if i.State != skerryv1.InstanceRunning {
		u.T.Fatalf("the instance is %s: %s", i.State, i.Detail)
	}
	return i.Id
}

func (u ImageOwner) Want(o *skerryv1.RunOptions, command, output string) {
	u.T.Helper()
	e := u.Wait(u.T, u.Start(u.T, command, o).Id)
	if got := u.Log(u.T, e.Id, "stdout"); got != output || e.State != skerryv1.StateCompleted {
		u.T.Errorf("%s printed %q, want %q: %v", command, got, output, e)
	}
}

// Where lists each image as its names and its runners.
func (u ImageOwner) Where(image string) (list []string) {
	u.T.Helper()
	res, err := u.Images.ListImages(u.T.Context(), connect.NewRequest(&skerryv1.ListImagesRequest{Image: image}))
	u.Check(err)
	for _, i := range res.Msg.Images {
		list = append(list, strings.Join(i.Names, ",")+" on "+strings.Join(i.Runners, ","))
	}
	return list
}
