// Command deviceplugin offers eight simulated Ascend chips to the kubelet of the Kubernetes test node.
// It also adds the devices and mounts that Ascend's container runtime would.
// Its argument is the directory with the simulated driver and npu-smi. While that has a file named
// volcano, the plugin behaves as Ascend's does with -volcanoType=true on a node without Volcano.
package main

import (
	"context"
	"errors"
	"log"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
)

const (
	resource = "huawei.com/Ascend910"
	idPrefix = "Ascend910-"
	socket   = "Ascend910.sock"
	chips    = 8
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: deviceplugin DIRECTORY")
	}
	listener, err := net.Listen("unix", api.DevicePluginPath+socket)
	if err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer()
	api.RegisterDevicePluginServer(server, plugin{root: os.Args[1]})
	ended := make(chan error)
	go func() { ended <- server.Serve(listener) }()
	if err := register(context.Background()); err != nil {
		log.Fatal(err)
	}
	log.Fatal(<-ended)
}

func register(ctx context.Context) error {
	conn, err := grpc.NewClient("unix://"+api.KubeletSocket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	request := &api.RegisterRequest{Version: api.Version, Endpoint: socket, ResourceName: resource}
	_, err = api.NewRegistrationClient(conn).Register(ctx, request, grpc.WaitForReady(true))
	return err
}

type plugin struct {
	api.UnimplementedDevicePluginServer
	root string
}

func (plugin) GetDevicePluginOptions(context.Context, *api.Empty) (*api.DevicePluginOptions, error) {
	return &api.DevicePluginOptions{}, nil
}

func (plugin) ListAndWatch(_ *api.Empty, stream api.DevicePlugin_ListAndWatchServer) error {
	list := &api.ListAndWatchResponse{}
	for n := range chips {
		list.Devices = append(list.Devices, &api.Device{ID: idPrefix + strconv.Itoa(n), Health: api.Healthy})
	}
	if err := stream.Send(list); err != nil {
		return err
	}
	<-stream.Context().Done()
	return nil
}

func (p plugin) Allocate(_ context.Context, request *api.AllocateRequest) (*api.AllocateResponse, error) {
	response := &api.AllocateResponse{}
	_, err := os.Stat(p.root + "/volcano")
	volcanoMode := err == nil
	for _, container := range request.ContainerRequests {
		if volcanoMode && len(container.DevicesIds) < chips { // see doWithVolcanoSchedule in MindCluster
			return nil, errors.New("not get valid pod")
		}
		response.ContainerResponses = append(response.ContainerResponses, p.allocation(container.DevicesIds))
	}
	return response, nil
}

func (p plugin) allocation(ids []string) *api.ContainerAllocateResponse {
	var numbers []string
	devices := []*api.DeviceSpec{device("davinci_manager"), device("hisi_hdc")}
	for _, id := range slices.Sorted(slices.Values(ids)) {
		number := strings.TrimPrefix(id, idPrefix)
		numbers = append(numbers, number)
		devices = append(devices, device("davinci"+number))
	}
	visible := strings.Join(numbers, ",")
	return &api.ContainerAllocateResponse{
		Envs:    map[string]string{"ASCEND_VISIBLE_DEVICES": visible, "ASCEND_RUNTIME_OPTIONS": "", "FAKE_VISIBLE_DEVICES": visible},
		Devices: devices,
		Mounts:  p.mounts(),
	}
}

// mounts returns those paths of the runtime's base.list that the simulation has, and the socket that stands for the kernel.
func (p plugin) mounts() []*api.Mount {
	return []*api.Mount{
		{HostPath: p.root + "/driver/lib64", ContainerPath: "/usr/local/Ascend/driver/lib64", ReadOnly: true},
		{HostPath: p.root + "/npu-smi", ContainerPath: "/usr/local/bin/npu-smi", ReadOnly: true},
		{HostPath: p.root + "/driver/kernel", ContainerPath: "/usr/local/Ascend/driver/kernel", ReadOnly: true},
	}
}

func device(name string) *api.DeviceSpec {
	return &api.DeviceSpec{HostPath: "/dev/" + name, ContainerPath: "/dev/" + name, Permissions: "rw"}
}
