package skerry

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "skerry.internal/"

type pkg struct {
	ImportPath string
	Name       string
	Doc        string
	Imports    []string
	Deps       []string
	GoFiles    []string
}

var goList = sync.OnceValues(exec.Command("go", "list", "-deps=false", "-json=ImportPath,Name,Doc,Imports,Deps,GoFiles", "./...").Output)

func packages(t *testing.T) []pkg {
	t.Helper()
	out, err := goList()
	if err != nil {
		t.Fatal(err)
	}
	var all []pkg
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	if len(all) < 15 {
		t.Fatalf("only %d packages found", len(all))
	}
	return all
}

// packageAt fails the test if a package has moved, because a rule about it would check nothing.
func packageAt(t *testing.T, dir string) pkg {
	t.Helper()
	all := packages(t)
	i := slices.IndexFunc(all, func(p pkg) bool { return p.ImportPath == module+dir })
	if i < 0 {
		t.Fatalf("%s has no package; update the rule that names it", dir)
	}
	return all[i]
}

// area is the first element of a path in the module, or the second below internal; "" outside the module.
func area(path string) string {
	rest, ok := strings.CutPrefix(path, module)
	if !ok {
		return ""
	}
	first, _, _ := strings.Cut(strings.TrimPrefix(rest, "internal/"), "/")
	return first
}

// libraries adds the areas of internal that know nothing of the API.
func libraries(more ...string) []string { return append(more, "base", "format", "linux", "telemetry") }

// apiUser adds the API, its rules and the libraries.
func apiUser(more ...string) []string { return append(libraries(more...), "proto", "api", "filetools") }

// mayImport is the architecture: which other areas of the module each may import.
var mayImport = map[string][]string{
	"base":        {},
	"linux":       {},
	"format":      {"base"},
	"telemetry":   {"base"},
	"api":         {"base", "format", "proto"},
	"filetools":   libraries("proto", "api"),
	"testkit":     apiUser(),
	"adapter":     apiUser("client", "config"),
	"cas":         libraries(),
	"sandbox":     libraries(),
	"npu":         libraries(),
	"config":      libraries(),
	"proto":       libraries(),
	"envmgr":      libraries("cas"),
	"daemon":      apiUser("config"),
	"runnerd":     apiUser("sandbox", "npu", "cas", "envmgr", "config"),
	"coordinator": apiUser("adapter", "config"),
	"client":      apiUser(),
	"cmd":         apiUser("adapter", "client", "runnerd", "coordinator", "sandbox", "cas", "config", "daemon"),
	"deploy":      apiUser(),
	"e2e":         apiUser("testkit"),
}

// isTestRunnersToolList allows the program that runs the tests to know the tools and conditions that they declare.
func isTestRunnersToolList(importer, dep string) bool {
	isList := dep == module+"internal/testkit/tooltest" || dep == module+"internal/testkit/condition"
	return importer == module+"deploy/testrun" && isList
}

func TestImportRules(t *testing.T) {
	for _, p := range packages(t) {
		from := area(p.ImportPath)
		if from == "" {
			continue
		}
		allowed, known := mayImport[from]
		if !known {
			t.Errorf("%s: area %q has no import rule", p.ImportPath, from)
		}
		for _, dep := range p.Imports {
			if from == "e2e" && strings.HasSuffix(dep, "test") { // the harness uses other areas' fixtures
				continue
			}
			if area(dep) == "testkit" && strings.HasSuffix(p.Name, "test") {
				continue
			}
			if isTestRunnersToolList(p.ImportPath, dep) {
				continue
			}
			if to := area(dep); to != "" && to != from && !slices.Contains(allowed, to) {
				t.Errorf("%s imports %s: %s may import %v alone", p.ImportPath, dep, from, allowed)
			}
		}
	}
}

// coordinatorLeaves may be imported by every package in coordinator/internal.
var coordinatorLeaves = []string{"fit", "inprocess", "input", "rpcerr", "rules", "schedule", "spoiled", "statestore", "task"}

// coordinatorParts lists what else each may import. A part uses any other through
// an interface that it declares. Only the parts that list raft may import it.
var coordinatorParts = map[string][]string{
	"diskhealth":  {"raft"},
	"consensus":   {"raft", "diskhealth"},
	"gateway":     {"auth", "consensus"},
	"membership":  {"raft", "auth", "consensus", "links"},
	"defaults":    {"auth"},
	"routing":     {"auth", "defaults", "links"},
	"runners":     {"audit", "auth", "links", "routing"},
	"images":      {"audit", "auth", "links", "records", "routing"},
	"transfer":    {"auth", "links", "routing"},
	"replication": {"auth", "links", "routing", "scheduler"},
	"artifact":    {"auth", "links", "routing"},
	"backup":      {"auth", "links"},
	"recipes":     {"artifact", "audit", "auth", "replication", "routing"},
	"inbox":       {"auth", "links", "routing"},
	"audit":       {"auth"},
	"usage":       {"auth", "links", "routing"},
	"scheduler":   {"links"},
	"pools":       {"audit", "auth", "links", "routing", "scheduler"},
	"gangs":       {"auth", "links", "routing", "scheduler"},
	"instances":   {"auth", "images", "links", "routing", "turns"},
	"turns":       {"audit", "auth", "scheduler", "startqueue"},
	"history":     {"auth", "links"},
	"reclaim":     {"auth", "links"},
	"records":     {"auth"},
	"toolservice": {"audit", "auth", "records", "routing"},
	"daemons":     {"links"},
	"mcphttp":     {"auth", "inbox"},
	"scrape":      {"auth", "links"},
}

func TestCoordinatorPartsKeepTheirBoundaries(t *testing.T) {
	const parts = module + "coordinator/internal/"
	for _, p := range packages(t) {
		from, ok := strings.CutPrefix(p.ImportPath, parts)
		if !ok {
			continue
		}
		allowed := slices.Concat(coordinatorLeaves, coordinatorParts[path.Base(from)])
		for _, dep := range p.Imports {
			restricted := strings.HasPrefix(dep, parts) || dep == module+"coordinator" || dep == "github.com/hashicorp/raft"
			if restricted && !slices.Contains(allowed, path.Base(dep)) {
				t.Errorf("%s imports %s; it may import %v", from, dep, allowed)
			}
		}
	}
}

func TestOnlyTheCommandSeesBothDaemons(t *testing.T) {
	for _, p := range packages(t) {
		has := func(part string) bool {
			return slices.ContainsFunc(p.Deps, func(d string) bool { return area(d) == part })
		}
		if has("runnerd") && has("coordinator") && p.ImportPath != module+"cmd/skerry/skerry-dev" && p.ImportPath != module+"cmd/skerry/internal/local" {
			t.Errorf("%s depends on both daemons", p.ImportPath)
		}
	}
}

// Only package local may pull the daemons into skerry-dev, so that the rest is portable.
func TestCommandsAreClients(t *testing.T) {
	const commands = module + "cmd/skerry/internal/"
	for _, p := range packages(t) {
		name, ok := strings.CutPrefix(p.ImportPath, commands)
		if !ok || name == "local" {
			continue
		}
		for _, dep := range p.Imports {
			portable := slices.Contains(apiUser("", "client", "config", "adapter", "cmd"), area(dep))
			if !portable || dep == "net/http" || dep == commands+"local" {
				t.Errorf("%s imports %s: commands reach the daemons through package client", p.ImportPath, dep)
			}
		}
	}
}

func TestEveryPackageSaysWhatItIs(t *testing.T) {
	for _, p := range packages(t) {
		if len(p.GoFiles) > 0 && p.Doc == "" && !strings.HasSuffix(p.Name, "connect") && p.Name != "raftlogv1" {
			t.Errorf("%s has no package comment", p.ImportPath)
		}
	}
}

func TestTestPackagesAreImportedByTestsAlone(t *testing.T) {
	for _, p := range packages(t) {
		if strings.HasSuffix(p.Name, "test") {
			continue
		}
		for _, dep := range p.Imports {
			last := dep[strings.LastIndex(dep, "/")+1:]
			if area(dep) != "" && strings.HasSuffix(last, "test") && !isTestRunnersToolList(p.ImportPath, dep) {
				t.Errorf("%s imports the test package %s", p.ImportPath, dep)
			}
		}
	}
}

const supervisor = module + "sandbox/supervisor"

// supervisorParts lists what each package in sandbox/supervisor/internal may import of
// ours. The shim and init are separate processes, and init is inside the sandbox.
var supervisorParts = map[string][]string{
	"wire":        {"binfmt", "exitcause", "layer", "ondemand", "sandboxnet", "tmpfs", "userns"},
	"fdwait":      {},
	"proc":        {"wire"},
	"execdir":     {"wire", "proc", "exitcause"},
	"execlog":     {"wire", "execdir"},
	"memwatch":    {"wire", "proc"},
	"shim":        {"wire", "proc", "memwatch", "execdir", "execlog", "fdwait", "binfmt", "exitcause", "diskquota", "layer", "nshold", "outage", "ondemand", "sandboxnet", "userns"},
	"sandboxinit": {"wire", "proc", "bindowner", "exitcause", "fdwait", "layer", "lease", "outage", "passwd", "ondemand", "safelink", "sandboxnet", "sudo", "tcpend", "userns"},
}

func TestSupervisorProcessesStayApart(t *testing.T) {
	for _, p := range packages(t) {
		from, inside := strings.CutPrefix(p.ImportPath, supervisor+"/internal/")
		for _, dep := range p.Imports {
			if inside && area(dep) != "" && !slices.Contains(supervisorParts[from], path.Base(dep)) {
				t.Errorf("%s imports %s; it may import %v", from, dep, supervisorParts[from])
			}
		}
		if p.ImportPath != supervisor {
			continue
		}
		for _, file := range p.GoFiles {
			source, err := os.ReadFile(path.Join("sandbox/supervisor", file))
			if err != nil {
				t.Fatal(err)
			}
			if other := regexp.MustCompile(`/internal/(shim|sandboxinit)"`).FindSubmatch(source); other != nil && file != "exports.go" {
				t.Errorf("%s runs in the daemon, but imports %s", file, other[1])
			}
		}
	}
}

// The supervisor is started once an execution: it must stay small.
func TestShimDependsOnNothingLarge(t *testing.T) {
	for _, p := range packages(t) {
		if p.ImportPath != module+"cmd/runnerd-shim" {
			continue
		}
		for _, dep := range p.Deps {
			first, _, _ := strings.Cut(dep, "/")
			standard := !strings.Contains(first, ".")
			small := strings.HasPrefix(dep, supervisor) || dep == "golang.org/x/sys/unix" || area(dep) == "linux" ||
				dep == module+"sandbox/diskquota" || dep == module+"internal/base/tcpend"
			// archive/tar brings in os/user, which is small without cgo.
			if !standard && !small || slices.Contains([]string{"net", "crypto/tls"}, dep) {
				t.Errorf("runnerd-shim depends on %s", dep)
			}
		}
		return
	}
	t.Fatal("cmd/runnerd-shim not found")
}

// The parts of the store import only the parts listed before them.
func TestStoreLayers(t *testing.T) {
	const prefix = module + "cas/internal/"
	layers := []string{"object", "fault", "chunking", "packindex", "packfile", "metadb", "watch"}
	for _, p := range packages(t) {
		name, inside := strings.CutPrefix(p.ImportPath, prefix)
		below := layers[:max(0, slices.Index(layers, name))]
		for _, dep := range p.Imports {
			if inside && area(dep) == "cas" && !slices.Contains(below, strings.TrimPrefix(dep, prefix)) {
				t.Errorf("%s imports %s; it may import only %v", p.ImportPath, dep, below)
			}
		}
	}
}

// Exported names are promises, so a package becomes importable only by a deliberate line in this list.
func TestNoNewImportablePackage(t *testing.T) {
	list, err := os.ReadFile("e2e/compat/testdata/packages.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range packages(t) {
		name := strings.TrimPrefix(p.ImportPath, module)
		importable := p.Name != "main" && len(p.GoFiles) > 0 && !strings.Contains("/"+name+"/", "/internal/")
		if importable && !slices.Contains(strings.Fields(string(list)), name) {
			t.Errorf("%s is a new importable package; move it under an internal/", name)
		}
	}
}

// Only package launch turns a policy into a sandbox, so that none bypasses the hooks.
func TestOneLaunchPath(t *testing.T) {
	const launch = module + "runnerd/internal/exec/launch"
	found := false
	for _, p := range packages(t) {
		if area(p.ImportPath) != "runnerd" {
			continue
		}
		for _, name := range p.GoFiles {
			ast.Inspect(parseSource(t, p.ImportPath, name), func(n ast.Node) bool {
				call, ok := n.(*ast.CallExpr)
				if !ok {
					return true
				}
				if fun := types.ExprString(call.Fun); fun == "supervisor.Start" || strings.HasSuffix(strings.ToLower(fun), "host.command") {
					if found = true; p.ImportPath != launch {
						t.Errorf("%s/%s calls %s; start sandboxes through %s", p.ImportPath, name, fun, launch)
					}
				}
				return true
			})
		}
	}
	if !found {
		t.Error("found no launch")
	}
}
