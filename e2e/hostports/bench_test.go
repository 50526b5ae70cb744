//go:build bench

package hostports

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/e2e/internal/measure"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var (
	sandboxes = flag.Int("sandboxes", 500, "streams at the same time")
	rates     = flag.String("rates", "2,20", "events per second in each stream")
	rounds    = flag.Int("rounds", 3, "rounds, whose medians are reported")
)

// model streams events at random phases, to those clients that have asked for the active path.
type model struct {
	open   atomic.Int64
	events atomic.Int64
	phase  atomic.Pointer[phase]
}

type phase struct {
	path  string
	every time.Duration
	over  chan struct{}
}

func (m *model) enter(path string, every time.Duration) {
	if before := m.phase.Swap(&phase{path, every, make(chan struct{})}); before != nil {
		close(before.over)
	}
}

func (m *model) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/" {
		return
	}
	if r.URL.Path == "/streamed/" {
		http.NewResponseController(w).Flush()
		time.Sleep(12 * time.Millisecond) // the last chunk then counts as an event
		return
	}
	m.open.Add(1)
	defer m.open.Add(-1)
	for r.Context().Err() == nil {
		m.stream(w, r, m.phase.Load())
	}
}

func (m *model) stream(w http.ResponseWriter, r *http.Request, p *phase) {
	var tick <-chan time.Time
	if p.path == r.URL.Path {
		time.Sleep(rand.N(p.every)) // a random phase
		tick = time.Tick(p.every)
	}
	for event := []byte("data: " + strings.Repeat("x", 192) + "\n\n"); ; m.events.Add(1) {
		select {
		case <-r.Context().Done():
			return
		case <-p.over:
			return
		case <-tick:
			w.Write(event)
			http.NewResponseController(w).Flush()
		}
	}
}

func median(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }

// requests times 51 requests with curl, and prints the median in milliseconds.
func requests(url, connection string) string {
	return `curl -sS -H 'Connection: ` + connection + `' -w '%{time_total}\n' '` + url + `/?[1-51]' | sort -n | awk 'NR == 26 {print $1 * 1000}'`
}

type bench struct {
	dockertest.Site
	model *model
	url   string
	probe devtest.Machine
}

// The peer is a direct connection: as many curl processes on the gateway's own host.
func TestMeasureHostPorts(t *testing.T) {
	b := bench{model: &model{}}
	b.model.enter("", 0)
	server := httptest.NewServer(b.model)
	t.Cleanup(server.Close)
	t.Cleanup(server.CloseClientConnections)
	b.url = server.URL
	b.Site = dockertest.Config{Runner: "slots: 1000\ninstances: {max: 1000}", DevArgs: []string{"--log-level", "warn"},
		Args: []string{"--host-port", server.Listener.Addr().String() + ":8000"}}.Start(t)
	b.Load("curl:1", imagetest.Bash(t).With(t, imagetest.Program(t, "curl")...))
	b.Shell("docker run -d --stop-signal KILL curl:1 sleep 10000")
	b.probe = devtest.Machine{Machines: b.Machines, ID: devtest.Succeed(t, b.Machines.API().ListInstances, &skerryv1.ListInstancesRequest{}).Instances[0].Id}
	b.Shell(fmt.Sprintf("seq %d | xargs -P 4 -I{} docker run -d curl:1 curl -sN -o /dev/null %s/tunnel", *sandboxes, gatewayURL))
	for range *sandboxes {
		direct := b.Command(t.Context(), "curl", "-sN", "-o", "/dev/null", b.url+"/direct")
		if err := direct.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { direct.Wait() })
	}
	streams := int64(2 * *sandboxes)
	waittest.Until(t, "all streams", func() bool { return b.model.open.Load() == streams })
	for rate := range strings.SplitSeq(*rates, ",") {
		b.table(time.Duration(float64(time.Second) / b.number(rate)))
	}
	if open := b.model.open.Load(); open != streams {
		t.Errorf("only %d of %d streams are left", open, streams)
	}
}

func (b bench) number(text string) float64 {
	value, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	if err != nil {
		b.T.Fatal(err)
	}
	return value
}

// table alternates the loads, because a machine's speed drifts.
func (b bench) table(every time.Duration) {
	paths, rows := []string{"/none", "/direct", "/tunnel"}, map[string]map[string][]float64{}
	for range *rounds {
		for _, path := range paths {
			b.model.enter(path, every)
			time.Sleep(every + 200*time.Millisecond) // all streams have begun
			for name, value := range b.sample() {
				if rows[name] == nil {
					rows[name] = map[string][]float64{}
				}
				rows[name][path] = append(rows[name][path], value)
			}
		}
	}
	b.model.enter("", 0)
	b.T.Logf("%d streams, an event every %v; columns: no events, direct streams, streams to sandboxes", *sandboxes, every)
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		row := rows[name]
		b.T.Logf("%-44s %9.2f %9.2f %9.2f", name, median(row[paths[0]]), median(row[paths[1]]), median(row[paths[2]]))
	}
}

func (b bench) sample() map[string]float64 {
	daemons := b.Machines.D.Cmd.Process.Pid
	began, host, own, events := time.Now(), measure.HostCPU(), measure.ProcessCPU(daemons), b.model.events.Load()
	time.Sleep(time.Second) // the load alone
	ms := measure.Millis(time.Since(began))
	values := map[string]float64{"cores, host": (measure.HostCPU() - host) / ms, "cores, daemons": (measure.ProcessCPU(daemons) - own) / ms,
		"events per second": float64(b.model.events.Load()-events) * 1000 / ms}
	for _, r := range []struct{ path, connection string }{{"", "keep-alive"}, {"", "close"}, {"/streamed", "keep-alive"}} {
		values["request ms, direct, "+r.connection+r.path] = b.number(b.Shell(requests(b.url+r.path, r.connection)))
		c := b.probe.Client()
		e := c.Wait(b.T, c.Start(b.T, requests(gatewayURL+r.path, r.connection), b.probe.Options()).Id)
		values["request ms, host port, "+r.connection+r.path] = b.number(e.Stdout.GetText())
	}
	var commands []float64
	for range 41 {
		began := time.Now()
		b.probe.RunTrue()
		commands = append(commands, measure.Millis(time.Since(began)))
	}
	values["command ms"] = median(commands)
	return values
}
