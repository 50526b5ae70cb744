package networks

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// outageCase has the scripts that run before and while the daemon is down. A request that waits ends the
// second with &. $URL is the site's, and $MAPPED the same by its address in the sandbox.
type outageCase struct {
	before, during string
	output         string
	// marked is a part of the fault's detail, or "".
	marked string
	// group is set if it needs the member db.
	group bool
	// idle says that it gets the suspicion of a broken idle connection.
	idle bool
}

const directly = `curl -s --noproxy '*' `

var outageCases = map[string]outageCase{
	"no request":         {before: `curl -s $URL`, during: `:`, output: "the page\n"},
	"member":             {group: true, during: `getent hosts db | cut -d. -f1-3; getent hosts 172.27.83.2 | grep -c host-of-db; getent hosts bd || echo unknown`, output: "172.27.83\n1\nunknown\n"},
	"denied anyway":      {during: `getent hosts other.example || echo denied; curl -s -m 1 http://other.example/ || echo denied`, output: "denied\ndenied\n"},
	"proxy waits":        {during: `curl -s $URL &`, output: "the page\n"},
	"lookup waits":       {during: directly + `$URL &`, output: "the page\n"},
	"direct waits":       {during: directly + `-H 'Host: site.example' $MAPPED &`, output: "the page\n"},
	"proxy gives up":     {during: `curl -s -m 1 $URL || echo failed`, output: "failed\n", marked: "a request through the proxy"},
	"lookup gives up":    {during: `timeout 1 getent hosts site.example || echo failed`, output: "failed\n", marked: "a lookup of site.example"},
	"direct gives up":    {during: directly + `-m 1 $MAPPED || echo failed`, output: "failed\n", marked: "a direct connection"},
	"connection is open": {before: `exec 3<>/dev/tcp/site.example/${URL##*:}; head -c 64 /dev/zero >&3; curl -s $URL`, during: `cat <&3 2>&- || :`, output: "the page\n", marked: "an open connection"},
	"connection is idle": {before: `exec 3<>/dev/tcp/site.example/${URL##*:}; sleep 8`, during: `cat <&3 2>&- || echo reset`, output: "reset\n", idle: true},
}

// script reports its steps with files in the workspace.
func (c outageCase) script(name, port string) string {
	return fmt.Sprintf(`cd /workspace; URL=http://site.example:%[1]s; MAPPED=http://$(getent ahostsv4 site.example | head -1 | cut -d' ' -f1):%[1]s
		%[3]s
		touch '%[2]s.ready'; until [ -e down ]; do sleep 0.2; done
		%[4]s
		touch '%[2]s.asked'; wait`, port, name, c.before, c.during)
}

func TestI12RequestsThatFailWithoutTheDaemonAreMarked(t *testing.T) {
	t.Parallel()
	for kind, start := range map[string]func(*testing.T, site) *devtest.Dev{
		"commands":  func(t *testing.T, s site) *devtest.Dev { return devtest.NewUnder(t, s.wrapper, s.args) },
		"instances": func(t *testing.T, s site) *devtest.Dev { return devtest.NewSingleIDDev(t, s.wrapper, s.args...) },
	} {
		t.Run(kind, func(t *testing.T) {
			s := newSite(t)
			config, err := os.ReadFile(s.args[1])
			if err != nil {
				t.Fatal(err)
			}
			devtest.WriteFile(t, s.args[1], string(config)+"slots: 32\n")
			o := outage{Machines: devtest.Machines{T: t, D: start(t, s)}, executions: map[string]string{}, instances: map[string]devtest.Machine{}}
			o.Token = o.D.Ready.Token
			o.begin(s, kind == "instances")
			o.await("ready")
			o.D.Kill()
			o.D.Signal("down")
			o.await("asked")
			o.D.Start()
			for name := range o.executions {
				o.check(name)
			}
		})
	}
}

// outage runs all cases during one.
type outage struct {
	devtest.Machines
	executions map[string]string
	instances  map[string]devtest.Machine
}

func (o outage) begin(s site, inInstances bool) {
	o.Client().Sh(o.T, "true") // it makes the workspace
	if inInstances {
		o.Start(&skerryv1.InstanceSpec{Group: "g", Hostname: "host-of-db", Aliases: []string{"db"}})
	}
	for name, c := range outageCases {
		options, spec := &skerryv1.RunOptions{Network: "direct", Concurrent: new(true)}, &skerryv1.InstanceSpec{Network: "direct", Workspace: true}
		if c.group {
			spec.Group = "g"
		}
		if inInstances {
			o.instances[name] = o.Start(spec)
			options = o.instances[name].Options()
		} else if c.group {
			continue
		}
		o.executions[name] = o.Client().Start(o.T, c.script(name, s.port), options).Id
	}
}

func (o outage) await(step string) {
	o.D.Eventually("all commands are "+step, func() bool {
		found, _ := filepath.Glob(filepath.Join(o.D.Dir, "data/runner/workspaces/*/tree/*."+step))
		return len(found) == len(o.executions)
	})
}

func (o outage) check(name string) {
	t, c := o.T, outageCases[name]
	e := o.Client().Wait(t, o.executions[name])
	if strings.Contains(e.Stdout.GetText(), "its daemon is restarting") { // a slow host has exceeded the proxy's wait
		c.output, c.marked = e.Stdout.GetText(), "the proxy"
	}
	if e.Stdout.GetText() != c.output {
		t.Errorf("%s: want the output %q in %v", name, c.output, e)
	}
	marked := e.Verdict.Owner == ending.Cluster && e.Verdict.Cause == ending.DaemonDown && e.State == skerryv1.StateFailed
	if marked != (c.marked != "") || !strings.Contains(e.Verdict.Detail, c.marked) || !marked && e.State != skerryv1.StateCompleted {
		t.Errorf("%s: want the mark %q: %s, %v", name, c.marked, e.State, e.Verdict)
	}
	if idle := slices.ContainsFunc(e.Verdict.Suspicions, func(s *skerryv1.Suspicion) bool { return s.Cause == ending.IdleConnection }); idle != c.idle {
		t.Errorf("%s: the suspicions are %v", name, e.Verdict.Suspicions)
	}
	if x, ok := o.instances[name]; ok {
		if fault := x.Get().Fault; (fault.GetCause() == ending.DaemonDown) != marked {
			t.Errorf("%s: the instance has the fault %v", name, fault)
		}
		x.RunTrue() // a later command is not to blame
	}
}
