package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/npu/nputest"
	_ "skerry.internal/proto/skerry/backup/v1"
	_ "skerry.internal/proto/skerry/peer/v1"
	_ "skerry.internal/proto/skerry/v1"
)

// The metric reference needs the same busy cluster as the servers' promises.
func TestReferenceMetricsAndServers(t *testing.T) {
	t.Parallel()
	site := httptest.NewServer(http.NotFoundHandler())
	defer site.Close()
	smi := nputest.NewAscend(t, nputest.Ascend910, 0).Root + "/npu-smi" // it reports every reading
	// A tool is listed only if the runner has its service.
	tools := fmt.Sprintf("\ntools: {model: {url: '%s', name: m}, web_search: [{provider: searxng, url: '%[1]s'}], sources: {site: {url: '%[1]s'}},"+
		" http_request: {allow: ['%s']}, web_fetch: {allow: ['%[2]s']}}", site.URL, site.Listener.Addr())
	// The Ascend driver fails on r1 and finds a chip on r2; each has its own metrics.
	c := newCluster(t, currentBinaries(t), map[string]string{
		"r1": fmt.Sprintf("npu: {drivers: [fake, ascend], fake: 1, ascend: {scan: host, npu_smi: /bin/false}}\nnetwork: {policies: {site: {allow: ['%s']}}}", site.Listener.Addr()) + tools,
		"r2": fmt.Sprintf("npu: {drivers: [ascend], ascend: {scan: host, npu_smi: %q, dev: %q}}\nstore: {collect_every: 1s}", smi, t.TempDir()),
	})
	holder := c.exercise(site.URL)
	defer c.skerry(c.admin, "exec", "cancel", holder)
	t.Run("routes", func(t *testing.T) { checkList(t, "routes", c.routes(t)) })
	t.Run("mcp", func(t *testing.T) { checkList(t, "mcp", c.mcpCatalogs(t)) })
	t.Run("e2b", func(t *testing.T) { checkList(t, "e2b", c.e2bRoutes(t)) })
	t.Run("docker", func(t *testing.T) { checkList(t, "docker", c.dockerRoutes(t)) })
	c.exercisePool(t)
	t.Run("metrics", func(t *testing.T) {
		waittest.For(t, "all promised metrics", func() error {
			if missing := breaks(promised(t, "metrics"), c.scrape(t)); len(missing) > 0 {
				return errors.New(strings.Join(missing, "\n"))
			}
			return nil
		})
		checkList(t, "metrics", c.scrape(t))
	})
	t.Run("reference", c.metricReference)
}

// exercisePool creates a pool, and ends a pilot of it.
func (c *cluster) exercisePool(t *testing.T) {
	c.call("PoolService/UpdatePool", `{"spec": {"name": "cpu", "maxPilots": 1}}`)
	pilot := pilotName.FindString(c.call("PoolService/CreatePilot", `{"pool": "cpu"}`))
	c.call("PoolService/EndPilot", `{"pilot": "`+pilot+`"}`)
	waittest.Until(t, "the pilot's end is counted", func() bool { return strings.Contains(strings.Join(c.scrape(t), " "), "pool_pilots_ended_total") })
}

var pilotName = regexp.MustCompile(`cpu-pilot-\w+`)

// exercise causes the events without which some metrics have no series. It returns
// the id of an execution that still holds a chip.
func (c *cluster) exercise(site string) string {
	fetch := `exec 3<>/dev/tcp/127.0.0.1/3128; printf 'GET %s/ HTTP/1.0\r\n\r\n' "$1" >&3; cat <&3 > file`
	source := c.expect(`ws_\w+`, c.admin, "sh", "--json", "--runner", "r1", "--network", "site", fetch, site)
	target := c.expect(`ws_\w+`, c.admin, "sh", "--json", "--runner", "r2", "true")
	c.skerry(c.admin, "transfer", "start", source+":file", target, "--wait")
	c.skerry(c.admin, "env", "create", "--name", "py", "--language", "python", "--quiet")
	_ = c.command("refused", "token", "show").Run()
	return c.skerry(c.admin, "sh", "--runner", "r1", "--npu", "1", "--background", "sleep 120")
}

// routes lists the paths that exist. A GET has no effect on any of them.
func (c *cluster) routes(t *testing.T) (found []string) {
	paths := []string{"/healthz", "/readyz", "/metrics", "/mcp", "/skerry/v1/link", "/skerry/v1/admin-token", "/skerry/v1/addresses", "/ui/", "/ui/login",
		"/metrics/discovery/coordinators", "/metrics/discovery/runners", "/metrics/coordinator", "/metrics/runner?name=r1",
		"/skerry/v1/backup/skerry.peer.v1.PeerService/Fetch", "/absent"}
	protoregistry.GlobalFiles.RangeFiles(func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				paths = append(paths, fmt.Sprintf("/%s/%s", service.FullName(), service.Methods().Get(j).Name()))
			}
		}
		return true
	})
	for port, base := range map[string]string{"api": c.endpoint, "coordinator-metrics": c.metrics["c1"], "runnerd-metrics": c.metrics["r1"]} {
		for _, path := range paths {
			switch status, _ := c.request(t, http.MethodGet, base+path, ""); {
			case status == http.StatusNotFound, status == http.StatusNotImplemented:
			case path == "/absent":
				t.Errorf("%s: status %d for a route that does not exist", port, status)
			case status == http.StatusForbidden:
				found = append(found, port+" "+path+" (members only)")
			default:
				found = append(found, port+" "+path)
			}
		}
	}
	return found
}

// schema is the part of JSON Schema that callers depend on.
type schema struct {
	Type       any
	Enum       []any
	Required   []string
	Items      *schema
	Properties map[string]schema
}

func (s schema) facts(path string) []string {
	self := fmt.Sprint(path, " ", s.Type)
	found := []string{self}
	for _, value := range s.Enum {
		found = append(found, fmt.Sprint(path, " accepts ", value))
	}
	for _, name := range s.Required {
		found = append(found, self+requires+name)
	}
	for name, property := range s.Properties {
		found = append(found, property.facts(path+"."+name)...)
	}
	if s.Items != nil {
		found = append(found, s.Items.facts(path+"[]")...)
	}
	return found
}

// mcpCatalogs lists the default tools, and under its query those of each toolset and profile.
func (c *cluster) mcpCatalogs(t *testing.T) []string {
	found := c.mcp(t, "")
	for _, query := range strings.Fields("toolsets=all profile=sciencediscovery profile=agentscope profile=relavium profile=lean") {
		for _, line := range c.mcp(t, "?"+query) {
			found = append(found, query+" "+line)
		}
	}
	// The parameters are listed under "all", so a toolset needs only the names.
	for _, toolset := range strings.Fields("shell git memory web sources skills agents evolve people instances storage") {
		for _, line := range c.mcp(t, "?toolsets="+toolset) {
			if name, ok := strings.CutSuffix(line, " object"); ok && !strings.Contains(name, ".") {
				found = append(found, "toolsets="+toolset+" "+name)
			}
		}
	}
	return found
}

// mcp lists the tools, their parameters and the resources.
func (c *cluster) mcp(t *testing.T, query string) (found []string) {
	var response struct {
		Result struct {
			Tools []struct {
				Name        string
				InputSchema schema
			}
			Resources, ResourceTemplates []struct{ URI, URITemplate string }
		}
	}
	for _, method := range []string{"tools/list", "resources/list", "resources/templates/list"} {
		_, text := c.request(t, http.MethodPost, c.endpoint+"/mcp"+query, `{"jsonrpc":"2.0","id":1,"method":"`+method+`"}`)
		check(t, json.Unmarshal([]byte(text), &response))
	}
	for _, tool := range response.Result.Tools {
		found = append(found, tool.InputSchema.facts(tool.Name)...)
	}
	for _, resource := range append(response.Result.Resources, response.Result.ResourceTemplates...) {
		found = append(found, resource.URI+resource.URITemplate)
	}
	return found
}

var labelPair = regexp.MustCompile(`(\w+)="(?:[^"\\]|\\.)*"`)

type metric struct {
	name, kind, help string
	labels           []string
}

// families returns Skerry's own metrics on one daemon.
func (c *cluster) families(t *testing.T, daemon string) (found []metric) {
	_, text := c.request(t, http.MethodGet, c.metrics[daemon]+"/metrics", "")
	for _, family := range strings.Split(text, "# HELP ")[1:] {
		rows := lines(family) // help, type, samples
		m := metric{kind: strings.Fields(rows[1])[3]}
		m.name, m.help, _ = strings.Cut(rows[0], " ")
		for _, label := range labelPair.FindAllStringSubmatch(rows[2], -1) {
			m.labels = append(m.labels, label[1])
		}
		if !strings.HasPrefix(m.name, "go_") && !strings.HasPrefix(m.name, "process_") {
			found = append(found, m)
		}
	}
	return found
}

// scrape lists Skerry's own metrics with their types and label names.
func (c *cluster) scrape(t *testing.T) (found []string) {
	for name, program := range map[string]string{"c1": "coordinator", "r1": "runnerd", "r2": "runnerd"} {
		for _, m := range c.families(t, name) {
			line := program + " " + m.name + " " + m.kind
			found = append(found, line)
			for _, label := range m.labels {
				found = append(found, line+" {"+label+"}")
			}
		}
	}
	return found
}
