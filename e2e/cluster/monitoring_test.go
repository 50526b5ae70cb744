package cluster

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/promtest"
	"skerry.internal/internal/testkit/waittest"
)

const (
	dashboardDir = "../../deploy/grafana/"
	rulesFile    = "../../deploy/prometheus/rules/skerry.yml"
	metricsDoc   = "../../docs/reference/metrics.md"
)

// dashboardVariables has the variables of each dashboard, by uid.
var dashboardVariables = map[string][]string{
	"skerry":         {"datasource", "cluster", "coordinator", "runner"},
	"skerry-npu":     {"datasource", "cluster", "runner"},
	"skerry-storage": {"datasource", "cluster", "coordinator", "runner"},
}

// What the dashboard and the rules ask for is what the daemons tell, and the
// documentation has all of it.
func TestMonitoringOfARealCluster(t *testing.T) {
	t.Parallel()
	chips := t.TempDir() // an outside process holds the third chip
	if err := os.WriteFile(filepath.Join(chips, "chip2"), []byte("memory 93\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	b := up(t, "--runners", "2", "--runner-yaml", "network: {policies: {web: {allow: ['localhost:8080'], public: true}}}\nenvironments: {offline: true}\nstore: {collect_every: 1s, scrub_every: 2s}\nnpu: {drivers: [fake, ascend], fake: 3, fake_state: "+chips+"}\n"+secretSettings)
	b.scheduleSnapshots()
	p := b.newProm()
	waittest.Until(b.t, "a scrape of both runners", func() bool { // an increase needs a sample from before the work
		got, err := p.Values("skerry_runner_environment_change_seconds_count")
		return err == nil && len(got) == 2
	})
	w := b.newWork()
	panels := allDashboards(t).panels()
	if len(panels) < 60 {
		t.Fatalf("only %d panels were read", len(panels))
	}
	missing := map[string]string{}
	defer func() {
		if t.Failed() && len(missing) > 0 {
			t.Errorf("no data: %v", missing)
		}
	}()
	waittest.Until(b.t, "data of all queries", func() bool {
		w.round()
		clear(missing)
		for _, panel := range panels {
			for _, q := range panel.Targets {
				values, err := p.Values(plainQuery(q.Expr))
				if err != nil {
					t.Fatalf("%s: %s: %v", panel.Title, q.Expr, err)
				}
				if len(values) == 0 {
					missing[q.Expr] = panel.Title
				}
			}
		}
		return len(missing) == 0
	})

	for expr, want := range map[string]float64{"sum(skerry_raft_leader)": 1, "sum(skerry_raft_members_healthy)": 3, `max(skerry_raft_members{state="voter"})`: 3,
		`sum(skerry_coordinator_runners{state="up"})`: 2, "sum(skerry_runner_attached)": 2, `sum(up{job=~"skerry-.*"})`: 5, "count(skerry_build_info)": 5,
		"count(skerry_certificate_expires_timestamp_seconds - time() > 3600)": 8, `sum(skerry_npu_unavailable{device="fake2"})`: 2} {
		waittest.Until(b.t, fmt.Sprint(expr, " = ", want), func() bool { // any one scrape can time out
			got, err := p.Values(expr)
			return err == nil && len(got) == 1 && got[0] == want
		})
	}
	t.Run("rules", func(t *testing.T) { b.checkRules(t, p) })
	exposed := b.exposed()
	t.Run("names", func(t *testing.T) { checkNames(t, exposed) })
	t.Run("documentation", func(t *testing.T) { checkDocumentation(t, exposed) })
	t.Run("scheduled snapshot", func(t *testing.T) { b.checkScheduledRestore(t, w.agent) })
	t.Run("debug bundle", func(t *testing.T) { b.checkBundle(t, w.agent) })
}

// work gives every metric something to tell.
type work struct {
	*testbed
	agent, source, target string
	transfers             int
}

func (b *testbed) newWork() *work {
	w := &work{testbed: b, agent: b.newAgent("ann")}
	for _, runner := range []string{"r1", "r2"} {
		w.sh("echo "+runner+" > file", map[string]any{"runner": runner})
	}
	var all struct{ Workspaces []struct{ ID, Runner string } }
	b.as(w.agent, "WorkspaceService/ListWorkspaces", map[string]any{}, &all)
	for _, ws := range all.Workspaces {
		if ws.Runner == "r1" {
			w.source = ws.ID
		} else {
			w.target = ws.ID
		}
	}
	b.as(w.agent, "EnvironmentService/CreateEnvironment", map[string]any{"runner": "r1", "name": "py", "language": "python", "waitMs": 30_000, "idempotencyKey": "py"}, nil)
	// Somebody holds a chip; the other driver's tool is not there.
	b.as(b.newAgent("ben"), "ExecutionService/RunShell", map[string]any{"command": "sleep 100", "options": map[string]any{"runner": "r1", "npu": 1, "background": true, "timeoutS": 100}}, nil)
	// Two commands wait for more chips than are left, and an admin cancels one, which is a fault of the cluster.
	var queued struct{ Execution struct{ ID string } }
	for _, name := range []string{"cy", "di"} {
		b.as(b.newAgent(name), "ExecutionService/RunShell", map[string]any{"command": "true", "options": map[string]any{"runner": "r1", "npu": 2, "background": true}}, &queued)
	}
	b.admin("ExecutionService/CancelExecution", map[string]any{"executionId": queued.Execution.ID}, nil)
	b.as(w.agent, "WorkspaceService/SetReplication", map[string]any{"workspace": w.source, "policy": "on_commit"}, nil)
	var created struct{ Pilot struct{ Name string } }
	b.admin("PoolService/UpdatePool", map[string]any{"spec": map[string]any{"name": "cpu", "maxPilots": 5}}, nil)
	b.admin("PoolService/CreatePilot", map[string]any{"pool": "cpu"}, &created)
	b.admin("PoolService/EndPilot", map[string]any{"pilot": created.Pilot.Name, "gone": true}, nil)
	return w
}

func (w *work) sh(command string, options map[string]any) {
	w.t.Helper()
	options["waitMs"] = 10000
	w.as(w.agent, "ExecutionService/RunShell", map[string]any{"command": command, "options": options}, nil)
}

// round runs, fails, is refused, denied and transferred once.
func (w *work) round() {
	w.t.Helper()
	w.sh("date +%N > file", map[string]any{"runner": "r1"})
	w.sh(`exec 3<>/dev/tcp/127.0.0.1/3128; printf 'GET http://localhost/ HTTP/1.1\r\nHost: localhost\r\n\r\n' >&3; head -1 <&3`,
		map[string]any{"runner": "r2", "network": "web"})
	for _, token := range []string{w.agent, "wrong"} {
		if o := w.agents.call(w.t.Context(), w.Endpoint, token, "ExecutionService/GetExecution", map[string]any{"executionId": "ex_none"}, nil); o.kind == done {
			w.t.Errorf("an execution that is not there was found")
		}
	}
	w.as(w.agent, "InstanceService/StartInstance", map[string]any{"spec": map[string]any{"timeoutS": 1, "ephemeral": true}}, nil)
	w.transfers++
	w.as(w.agent, "TransferService/StartTransfer", map[string]any{"source": w.source, "target": w.target, "conflict": "overwrite",
		"mappings": []map[string]any{{"source": "file", "target": "copy"}}}, nil)
}

// checkRules wants all rules to be evaluated, and no alarm where all is well.
func (b *testbed) checkRules(t *testing.T, p *promtest.Server) {
	var rules []promtest.Rule
	waittest.Until(b.t, "evaluation of all rules", func() bool {
		rules = p.Rules()
		return !slices.ContainsFunc(rules, func(r promtest.Rule) bool { return r.Health == "unknown" })
	})
	if len(rules) < 20 {
		t.Errorf("only %d rules are loaded", len(rules))
	}
	for _, r := range rules {
		if r.Health != "ok" || r.LastError != "" || r.State == "firing" {
			t.Errorf("%s %s: health %s, state %q, error %q", r.Type, r.Name, r.Health, r.State, r.LastError)
		}
		if r.Type != "recording" || strings.Contains(r.Name, "failures") {
			continue
		}
		waittest.Until(b.t, "record of "+r.Name, func() bool {
			values, err := p.Values(r.Name)
			return err == nil && len(values) > 0
		})
	}
}

var metricName = regexp.MustCompile(`[a-zA-Z_:][a-zA-Z0-9_:]*`)

// namesIn lists the names of Skerry's metrics in a text.
func namesIn(text string) (out []string) {
	for _, name := range metricName.FindAllString(text, -1) {
		if strings.HasPrefix(name, "skerry_") && name != "skerry_test" {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// checkNames finds names in the dashboard and the rules that nobody tells.
func checkNames(t *testing.T, exposed map[string]string) {
	dashboard := allDashboards(t)
	text := dashboard.variables()
	for _, panel := range dashboard.panels() {
		for _, q := range panel.Targets {
			text += q.Expr + "\n"
		}
	}
	for _, name := range namesIn(text + readFile(t, rulesFile)) {
		family := name
		if exposed[family] == "" {
			for _, suffix := range []string{"_bucket", "_count", "_sum"} {
				family = strings.TrimSuffix(family, suffix)
			}
			if exposed[family] != "histogram" {
				t.Errorf("no daemon tells %s", name)
			}
		}
	}
	for name, kind := range exposed {
		if (kind == "counter") != strings.HasSuffix(name, "_total") {
			t.Errorf("%s is a %s", name, kind)
		}
	}
}

func checkDocumentation(t *testing.T, exposed map[string]string) {
	documented := namesIn(readFile(t, metricsDoc))
	for name := range exposed {
		if !slices.Contains(documented, name) {
			t.Errorf("%s does not tell of %s", metricsDoc, name)
		}
	}
	for _, name := range documented {
		// The fake devices here have no DRAM. e2e/compat scrapes those two metrics.
		if exposed[name] == "" && !strings.HasPrefix(name, "skerry_npu_dram_") {
			t.Errorf("%s tells of %s, which no daemon has", metricsDoc, name)
		}
	}
}

var typeLine = regexp.MustCompile(`(?m)^# TYPE (skerry_\w+) (\w+)$`)

// exposed are the types of all metrics of all nodes, by name.
func (b *testbed) exposed() map[string]string {
	b.t.Helper()
	out := map[string]string{}
	for _, n := range b.Nodes {
		res, err := http.Get(n.MetricsURL + "/metrics")
		if err != nil {
			b.t.Fatal(err)
		}
		text, err := io.ReadAll(res.Body)
		res.Body.Close()
		if err != nil {
			b.t.Fatal(err)
		}
		for _, m := range typeLine.FindAllStringSubmatch(string(text), -1) {
			out[m[1]] = m[2]
		}
	}
	return out
}

type panel struct {
	ID          int
	Title, Type string
	GridPos     struct{ H, W, X, Y int }
	Datasource  struct{ Type, UID string }
	Targets     []struct {
		RefID, Expr, LegendFormat string
		Datasource                struct{ Type, UID string }
	}
	FieldConfig struct{ Defaults struct{ Unit string } }
}

type dashboard struct {
	UID, Title    string
	SchemaVersion int
	Panels        []panel
	Templating    struct {
		List []struct{ Name, Type, Definition string }
	}
}

// allDashboards has the panels and variables of every dashboard.
func allDashboards(t *testing.T) (all dashboard) {
	for uid := range dashboardVariables {
		d := readDashboard(t, uid)
		all.Panels, all.Templating.List = append(all.Panels, d.Panels...), append(all.Templating.List, d.Templating.List...)
	}
	return all
}

func readDashboard(t *testing.T, uid string) (d dashboard) {
	t.Helper()
	if err := json.Unmarshal([]byte(readFile(t, dashboardDir+uid+".json")), &d); err != nil {
		t.Fatal(err)
	}
	return d
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// panels are those with queries.
func (d dashboard) panels() (out []panel) {
	for _, p := range d.Panels {
		if p.Type != "row" {
			out = append(out, p)
		}
	}
	return out
}

// variables are the queries that fill the dashboard's choices.
func (d dashboard) variables() (text string) {
	for _, v := range d.Templating.List {
		text += v.Definition + "\n"
	}
	return text
}

var variable = strings.NewReplacer("$__rate_interval", "10s", "$cluster", "test", "$coordinator", ".*", "$runner", ".*")

// plainQuery is a query as Grafana sends it.
func plainQuery(expr string) string { return variable.Replace(expr) }

// The dashboard is one that Grafana 10 and newer show as it is meant.
func TestDashboardIsSound(t *testing.T) {
	if files, err := os.ReadDir(dashboardDir); err != nil || len(files) != len(dashboardVariables) {
		t.Errorf("dashboards %v, %v; want %v", files, err, dashboardVariables)
	}
	for uid := range dashboardVariables {
		t.Run(uid, func(t *testing.T) { checkDashboard(t, uid) })
	}
}

func checkDashboard(t *testing.T, uid string) {
	d := readDashboard(t, uid)
	if d.UID != uid || d.Title == "" || d.SchemaVersion < 38 {
		t.Errorf("uid %q, title %q, schema %d", d.UID, d.Title, d.SchemaVersion)
	}
	var names []string
	for _, v := range d.Templating.List {
		names = append(names, v.Name)
	}
	if want := dashboardVariables[uid]; !slices.Equal(names, want) {
		t.Errorf("variables %v, want %v", names, want)
	}
	ids, titles, taken := map[int]bool{}, map[string]bool{}, map[[2]int]string{}
	for _, p := range d.Panels {
		if ids[p.ID] || titles[p.Title] || p.Title == "" {
			t.Errorf("panel %d %q: its id or title is there twice, or missing", p.ID, p.Title)
		}
		ids[p.ID], titles[p.Title] = true, true
		for x := p.GridPos.X; x < p.GridPos.X+p.GridPos.W; x++ {
			for y := p.GridPos.Y; y < p.GridPos.Y+p.GridPos.H; y++ {
				if other := taken[[2]int{x, y}]; other != "" || x > 23 {
					t.Fatalf("%q lies over %q, or out of the grid", p.Title, other)
				}
				taken[[2]int{x, y}] = p.Title
			}
		}
	}
	for _, p := range d.panels() {
		if !slices.Contains([]string{"timeseries", "stat", "table"}, p.Type) || p.Datasource.UID != "${datasource}" || p.FieldConfig.Defaults.Unit == "" || len(p.Targets) == 0 {
			t.Errorf("%q: type %s, data source %s, unit %q, %d queries", p.Title, p.Type, p.Datasource.UID, p.FieldConfig.Defaults.Unit, len(p.Targets))
		}
		refs := map[string]bool{}
		for _, q := range p.Targets {
			if q.RefID == "" || refs[q.RefID] || q.Datasource.UID != "${datasource}" || !strings.Contains(q.Expr, `cluster="$cluster"`) {
				t.Errorf("%q: query %q: %s", p.Title, q.RefID, q.Expr)
			}
			refs[q.RefID] = true
			if strings.Contains(q.Expr, "$coordinator") && !slices.Contains(names, "coordinator") {
				t.Errorf("%q uses a variable that the dashboard lacks", p.Title)
			}
		}
	}
}
