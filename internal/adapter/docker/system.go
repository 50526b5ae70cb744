package docker

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"path"
	"runtime"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/system"

	"skerry.internal/internal/adapter/docker/internal/containers"
	"skerry.internal/internal/adapter/docker/internal/images"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/base/lazyre"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The versions of the API that are served, and the first Docker that had the newer one.
const minAPIVersion, apiVersion, engineVersion = "1.44", "1.52", "29.0.0"

var versionPrefix = lazyre.New(`^/v(\d+\.\d+)/`)

var inspection = lazyre.New(`^/((containers|plugins)/.+/json|(networks|volumes)/.+)$`)

// newHandler serves routes with or without a version in their path.
func newHandler(all ...protocol.Routes) http.Handler {
	mux := http.NewServeMux()
	for _, routes := range all {
		for pattern, handler := range routes {
			mux.Handle(pattern, handler)
		}
	}
	mux.Handle("/", protocol.Handler(func(_ http.ResponseWriter, r *http.Request) error {
		status := http.StatusNotImplemented
		// docker inspect tries a name as each kind of object.
		if r.Method == http.MethodGet && inspection.MatchString(r.URL.Path) {
			status = http.StatusNotFound
		}
		return protocol.Errorf(status, "Skerry does not support %s %.200s; docs/reference/docker-api.md lists what it serves", r.Method, r.URL.Path)
	}))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", apiVersion)
		w.Header().Set("Ostype", "linux")
		if found := versionPrefix().FindStringSubmatch(r.URL.Path); found != nil {
			r = protocol.WithVersion(r, found[1])
		}
		r.URL.Path, r.URL.RawPath = path.Clean(versionPrefix.ReplaceAllString(r.URL.Path, "/")), ""
		mux.ServeHTTP(w, r)
	})
}

// engine describes the cluster as one Docker host.
type engine struct {
	cluster *protocol.Cluster
	table   *containers.Table
	images  *images.Images
	version string
}

func (e engine) routes() protocol.Routes {
	return protocol.Routes{"GET /_ping": ping, "GET /version": e.describeVersion, "GET /info": e.info, "GET /events": e.cluster.Events.Serve,
		"GET /swarm": noSwarm, "POST /swarm/leave": noSwarm}
}

// noSwarm has the status by which clients recognize a daemon outside a swarm.
func noSwarm(http.ResponseWriter, *http.Request) error {
	return protocol.Errorf(http.StatusServiceUnavailable, "This node is not part of a swarm, and Skerry does not support Swarm; use Compose")
}

func ping(w http.ResponseWriter, _ *http.Request) error {
	w.Header().Set("Builder-Version", "1")
	w.Header().Set("Swarm", "inactive")
	_, _ = io.WriteString(w, "OK")
	return nil
}

// isLarger puts a storage runner last, because its architecture need not be that of the containers.
func isLarger(r, than *skerryv1.Runner) bool {
	if than != nil && r.StorageOnly != than.StorageOnly {
		return than.StorageOnly
	}
	return r.GetCapacity().GetCpus() >= than.GetCapacity().GetCpus()
}

// largest returns the listener's runner with the most CPUs, or nil, for example while its pool has no pilot.
func (e engine) largest(ctx context.Context) (best *skerryv1.Runner, architecture string, _ error) {
	list, err := protocol.Call(ctx, e.cluster.API.Runners.ListRunners, &skerryv1.ListRunnersRequest{})
	name := e.cluster.Runner
	for _, r := range list.GetRunners() {
		if (name == "" || r.Name == name || r.Pool == name) && r.Instances != nil && isLarger(r, best) {
			best = r
		}
	}
	return best, cmp.Or(best.GetInstances().GetArchitecture(), runtime.GOARCH), err
}

func (e engine) describeVersion(w http.ResponseWriter, r *http.Request) error {
	_, architecture, err := e.largest(r.Context())
	if err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusOK, system.VersionResponse{Platform: system.PlatformInfo{Name: "Skerry " + e.version}, Version: engineVersion,
		APIVersion: apiVersion, MinAPIVersion: minAPIVersion, Os: "linux", Arch: architecture, GoVersion: runtime.Version()})
}

func (e engine) info(w http.ResponseWriter, r *http.Request) error {
	runner, architecture, err := e.largest(r.Context())
	if err != nil {
		return err
	}
	counts := e.table.Count()
	info := system.Info{ID: e.cluster.Labels[listenerLabel], Name: "skerry", ServerVersion: engineVersion, OperatingSystem: "Skerry " + e.version, OSType: "linux",
		Architecture: strings.NewReplacer("amd64", "x86_64", "arm64", "aarch64").Replace(architecture), Driver: "skerry", LoggingDriver: "json-file",
		NCPU: int(runner.GetCapacity().GetCpus()), MemTotal: int64(runner.GetCapacity().GetMemory()), MemoryLimit: true, CPUCfsPeriod: true, CPUCfsQuota: true, CPUShares: true,
		SystemTime: time.Now().Format(time.RFC3339Nano), SecurityOptions: []string{"name=seccomp,profile=builtin", "name=rootless"},
		ContainersRunning: counts[container.StateRunning] + counts[container.StateRestarting], ContainersPaused: counts[container.StatePaused],
		ContainersStopped: counts[container.StateCreated] + counts[container.StateExited]}
	info.Containers, info.Swarm.LocalNodeState = info.ContainersRunning+info.ContainersPaused+info.ContainersStopped, "inactive"
	if info.Images, err = e.images.Count(r.Context()); err != nil {
		return err
	}
	return protocol.JSON(w, http.StatusOK, protocol.Extended{Object: info, Fields: olderInfoFields(r)})
}

func olderInfoFields(r *http.Request) protocol.Fields {
	fields := protocol.Fields{}
	if protocol.Before(r, 50) {
		fields["BridgeNfIptables"], fields["BridgeNfIp6tables"] = false, false
	}
	if protocol.Before(r, 49) {
		for _, name := range []string{"ContainerdCommit", "RuncCommit", "InitCommit"} {
			fields[name] = protocol.Fields{"Expected": ""}
		}
	}
	return fields
}
