package devtest

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	Payload     = 8 << 20
	MakePayload = "head -c 8388608 /dev/urandom > big"
	// CollectOften also shortens the pause between two collections.
	CollectOften = "store: {collect_every: 1s}\n"
)

// Operate runs the CLI as an admin, without a terminal.
func (a *Apart) Operate(args ...string) (string, error) {
	cmd := exec.CommandContext(a.T.Context(), filepath.Join(BinDir, "skerry"), args...)
	cmd.Env = []string{"HOME=" + a.Dir, "SKERRY_ENDPOINT=" + a.Ready.Endpoint, "SKERRY_TOKEN=" + a.Ready.Token}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// OperateJSON runs a command that must succeed and decodes its response.
func OperateJSON[T any, P interface {
	*T
	proto.Message
}](a *Apart, args ...string) P {
	a.T.Helper()
	res := P(new(T))
	out, err := a.Operate(append(args, "--json")...)
	if err == nil {
		err = protojson.Unmarshal([]byte(out), res)
	}
	if err != nil {
		a.T.Fatalf("skerry %v: %v\n%s", args, err, out)
	}
	return res
}

func (a *Apart) Refuses(want string, args ...string) {
	a.T.Helper()
	if out, err := a.Operate(args...); err == nil || !strings.Contains(out, want) {
		a.T.Fatalf("skerry %v: %v, want %q in:\n%s", args, err, want, out)
	}
}

func (a *Apart) Deletions() []*skerryv1.Deletion {
	return OperateJSON[skerryv1.ListDeletionsResponse](a, "deletion", "list").Deletions
}

func (a *Apart) AwaitDeletions() {
	a.T.Helper()
	a.Eventually("deletions finish", func() bool { return len(a.Deletions()) == 0 })
}

// Stored sums the files below a directory, except the store's reserve and the journal.
func (a *Apart) Stored(dir string) (sum int64) {
	_ = filepath.WalkDir(filepath.Join(a.Dir, dir), func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && !strings.Contains(e.Name(), "reserve") && !strings.HasPrefix(e.Name(), "journal.db") {
			if info, err := e.Info(); err == nil {
				sum += info.Size()
			}
		}
		return nil
	})
	return sum
}

func (a *Apart) Entries(dir string) (names []string) {
	all, _ := os.ReadDir(filepath.Join(a.Dir, dir))
	for _, e := range all {
		names = append(names, e.Name())
	}
	return names
}

func NewApartWith(t *testing.T, coordinator, runner string, names ...string) *Apart {
	a := NewApart(t, coordinator)
	a.More = map[string]string{}
	for _, name := range names {
		a.More[name] = runner
		a.Node(name)
	}
	for _, name := range names {
		a.Up(name)
	}
	return a
}

// Apart is a coordinator and runners as processes of their own.
type Apart struct {
	*Dev
	T     *testing.T
	Dir   string
	api   string
	Head  *Process
	Nodes map[string]*Process
	More  map[string]string // configuration of runners by name
	CA    *Client           // as admin

	// gatedApart is set under a condition.
	gatedApart *gatedApart
}

func NewApart(t *testing.T, more string, names ...string) *Apart {
	t.Helper()
	a := startCoordinator(t, more)
	a.applyCondition()
	a.CA = a.Client(a.Ready.Token)
	for _, name := range names {
		a.Node(name)
	}
	for _, name := range names {
		a.Up(name)
	}
	return a
}

// startCoordinator returns when the coordinator has written its admin's token.
func startCoordinator(t *testing.T, more string) *Apart {
	t.Helper()
	a := &Apart{Dev: &Dev{T: t}, T: t, Dir: t.TempDir(), api: FreePort(t), Nodes: map[string]*Process{}}
	if err := os.Chmod(a.Dir, 0o755); err != nil {
		t.Fatal(err)
	}
	a.Ready.Endpoint = "http://" + a.api
	a.Head = &Process{T: t, Name: "coordinator", Args: []string{"--config", WriteFile(t, a.Dir+"/coordinator.yaml",
		fmt.Sprintf("data_dir: %s/head\nlisten: %s\nmetrics_listen: \"\"\nlog: {level: debug}\n%s", a.Dir, a.api, more))}}
	a.Head.env = visitsEnv(a.Dir)
	t.Cleanup(a.end)
	a.Head.Start()
	a.Eventually("the admin token", func() bool {
		b, err := os.ReadFile(a.Dir + "/head/admin.token")
		a.Ready.Token = strings.TrimSpace(string(b))
		return err == nil
	})
	return a
}

func (a *Apart) end() {
	all := []*Process{a.Head}
	for _, p := range a.Nodes {
		all = append(all, p)
	}
	for _, p := range all {
		if p.Cmd != nil {
			p.Kill()
		}
		if a.T.Failed() {
			a.T.Logf("%s said:\n%.20000s", strings.Join(p.Args, " "), p.Log.String())
		}
	}
	a.RemoveData(a.Dir)
}

// Node starts a runner, optionally through a wrapper.
func (a *Apart) Node(name string, wrapper ...string) {
	a.T.Helper()
	var secret string
	a.Eventually("the coordinator answers", func() bool {
		res, err := a.CA.Tokens.CreateToken(a.T.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Role: "runner", Subject: name}))
		if err == nil {
			secret = res.Msg.Secret
		}
		return err == nil
	})
	a.Nodes[name] = &Process{T: a.T, Name: "runnerd", Wrapper: wrapper, Args: []string{"--config", WriteFile(a.T, a.Dir+"/"+name+".yaml",
		fmt.Sprintf("data_dir: %[1]s/%[2]s\nname: %[2]s\ncoordinators: [http://%[3]s]\ntoken_file: %[4]s\nmetrics_listen: \"\"\nlog: {level: debug}\n%[5]s", a.Dir, name, a.api,
			WriteFile(a.T, a.Dir+"/"+name+".token", secret), a.More[name]))}}
	a.gatedApart.adopt(name, a.Nodes[name])
	a.Nodes[name].Start()
}

func (a *Apart) Up(name string) {
	a.T.Helper()
	a.Eventually("runner "+name+" is up", func() bool {
		list, err := a.CA.Runners.ListRunners(a.T.Context(), connect.NewRequest(&skerryv1.ListRunnersRequest{}))
		if err != nil {
			return false
		}
		for _, r := range list.Msg.Runners {
			if r.Name == name && r.State == "up" {
				return true
			}
		}
		return false
	})
}
