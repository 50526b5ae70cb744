package devices

import (
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestStatusAndConsoleListEachWaitOnce(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", fmt.Sprintf(gangRunner, "")+"instances: {max: 2}\n", "one", "two")
	awaitFreeChips(a, "one", 2)
	awaitFreeChips(a, "two", 2)
	submit := func(agent string, o *skerryv1.RunOptions, waitsFor string) string {
		c, _ := a.Agent(agent)
		id := c.Start(t, "sleep 600", o).Id
		awaitWaiting(a, c, id, waitsFor)
		return id
	}
	submit("holder", &skerryv1.RunOptions{Runner: "two", Npu: 2}, "")
	awaitFreeChips(a, "two", 0)
	first := submit("ann", &skerryv1.RunOptions{Runner: "two", Npu: 1, Cpus: 0.5}, "devices")
	second := submit("ann", &skerryv1.RunOptions{Runner: "two"}, "holds the workspace")
	gang := submit("bob", gangOf(2, 2), "devices")

	_, token := a.Agent("cy")
	api := a.Machines(t, token).API()
	start := func(spec *skerryv1.InstanceSpec) *skerryv1.StartInstanceRequest {
		return &skerryv1.StartInstanceRequest{Runner: "two", Spec: spec, WaitMs: devtest.Millis(0)}
	}
	held := devtest.Succeed(t, api.StartInstance, start(&skerryv1.InstanceSpec{Npu: 2})).Instance.Id
	service := devtest.Succeed(t, api.StartInstance, start(&skerryv1.InstanceSpec{Main: &skerryv1.MainProcess{Cmd: []string{"true"}, Npu: 1}})).Instance
	a.Eventually("the main process is submitted", func() bool {
		service = devtest.Succeed(t, api.GetInstance, &skerryv1.GetInstanceRequest{InstanceId: service.Id}).Instance
		return service.MainExecution != ""
	})
	third := start(&skerryv1.InstanceSpec{})
	third.IdempotencyKey = "third"

	rows := []string{
		first + ` ann \S+ \d 1 chip, 0.5 CPUs two devices on two`,
		second + ` ann \S+ 1 1 slot two execution ` + first,
		gang + ` bob \S+ \S+ 2 chips on each of 2 runners one `,
		held + ` cy \S+ \S+ 2 chips two `,
		service.MainExecution + ` cy \S+ \d 1 chip two devices: `,
		`1 instance cy \S+ 1 1 place \S+ capacity: .*2 instances on runner two`,
	}
	console := a.Visitor(t, a.Ready.Token)
	views := map[string]func() string{
		"skerry status": func() string {
			out, _ := a.Operate("status")
			_, table, _ := strings.Cut(out, "WAITS FOR\n")
			return table
		},
		"the console": func() string {
			page := console.Want("queue?state=queued", http.StatusOK)
			_, table, _ := strings.Cut(page, "</thead>")
			table, _, _ = strings.Cut(table, "</table>")
			table = strings.NewReplacer("\n", " ", "<tr>", "\n").Replace(table)
			return html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(table, ""))
		},
	}
	for _, name := range []string{"skerry status", "the console"} {
		var table string
		a.Eventually(name+" lists the start", func() bool {
			devtest.Refuse(t, api.StartInstance, third, problem.LimitExceeded, "")
			table = strings.TrimSpace(regexp.MustCompile(` +`).ReplaceAllString(views[name](), " "))
			return strings.Contains(table, "1 instance ")
		})
		t.Logf("%s:\n%s", name, table)
		if got := strings.Count(table, "\n") + 1; got != len(rows) {
			t.Errorf("%s has %d rows, want %d", name, got, len(rows))
		}
		for _, row := range rows {
			if !regexp.MustCompile(row).MatchString(table) {
				t.Errorf("%s has no row like %q", name, row)
			}
		}
	}
}

func TestSyncNamesTheWaitingConcurrentCommands(t *testing.T) {
	t.Parallel()
	d, _ := devtest.NewNPUs(t, "1")
	c, token := d.Agent("ann")
	dir := t.TempDir()
	sync := func(text string, flags ...string) string {
		devtest.WriteFile(t, dir+"/train.py", text)
		return d.CommandAs(token, append([]string{"file", "sync", dir, ":project"}, flags...)...)
	}
	silent := func(when, out string) {
		if strings.Contains(out, "fork") {
			t.Errorf("a notice %s:\n%s", when, out)
		}
	}
	c.Start(t, "sleep 600", &skerryv1.RunOptions{Npu: 1, Concurrent: new(true)})
	d.AwaitChips(t, "h")
	d.Eventually("it runs", func() bool {
		return len(c.Listed(t, &skerryv1.ListExecutionsRequest{State: skerryv1.StateRunning})) == 1
	})
	silent("although nothing waits", sync("1"))

	waiting := c.Start(t, "true", &skerryv1.RunOptions{Npu: 1, Concurrent: new(true)})
	silent("although nothing has changed", sync("1"))
	silent("in a dry run", sync("22", "--dry-run"))
	devtest.WantInOrder(t, "the notice", sync("22"), "changed files: "+waiting.Id+"\n", "skerry agent fork NAME --workspace "+waiting.Workspace)
	fork := d.CommandAs(token, "agent", "fork", "trial", "--workspace", waiting.Workspace)
	if got := d.Client(fork).Read(t, "project/train.py"); got != "22" {
		t.Errorf("the suggested fork has %q", got)
	}

	var result struct{ WaitingExecutions []string }
	if out := sync("333", "--json"); json.Unmarshal([]byte(out), &result) != nil || fmt.Sprint(result.WaitingExecutions) != "["+waiting.Id+"]" {
		t.Errorf("got %s", out)
	}
}
