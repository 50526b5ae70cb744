package admin

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/everybody"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAdminListsEndedExecutions(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "r1", "r2")
	ann, _ := a.Agent("ann")
	bob, _ := a.Agent("bob")
	ann.WantOutput(t, "true", &skerryv1.RunOptions{Runner: "r1"}, "")
	var failed []string
	for range 10 {
		failed = append(failed, ann.Wait(t, ann.Start(t, "echo secret; exit 3", &skerryv1.RunOptions{Runner: "r1"}).Id).Id)
		failed = append(failed, bob.Wait(t, bob.Start(t, "exit 3", &skerryv1.RunOptions{Runner: "r2"}).Id).Id)
	}
	missing := devtest.Succeed(t, bob.Executions.RunCommand, &skerryv1.RunCommandRequest{Program: "secret"}).Execution
	failed = append(failed, bob.Wait(t, missing.Id).Id)
	slices.Sort(failed)
	slices.Reverse(failed)
	cancelled := ann.Start(t, "sleep 600", devtest.Background())
	a.Cancel(ann, cancelled.Id)

	var listed []string
	for req := (&skerryv1.ListExecutionsRequest{Everybody: true, State: "failed", Limit: 4}); len(listed) == 0 || req.PageToken != ""; {
		res := devtest.Succeed(t, a.CA.Executions.ListExecutions, req)
		if len(res.Executions) == 0 || strings.Contains(res.String(), "secret") {
			t.Fatalf("after %d: %v", len(listed), res)
		}
		for _, e := range res.Executions {
			listed = append(listed, e.Id)
		}
		req.PageToken = res.NextPageToken
	}
	if !slices.Equal(listed, failed) {
		t.Errorf("listed %v, want %v", listed, failed)
	}
	for state, want := range map[string]int{"failed": 21, "completed": 1, "cancelled": 1, "unknown": 0, "running": 0, "queued": 0} {
		if out, err := a.Operate("exec", "list", "--everybody", "--state", state); err != nil || strings.Count(out, "\nex_") != want || strings.Contains(out, "skerry:") {
			t.Errorf("%s: %v, want %d in:\n%s", state, err, want, out)
		}
	}
	if out, _ := a.Operate("exec", "list", "--everybody", "--state", "failed", "--runner", "r2"); len(regexp.MustCompile(`failed +exited 3 +bob +r2`).FindAllString(out, -1)) != 10 || strings.Contains(out, "ann") {
		t.Errorf("those of r2:\n%s", out)
	}
	if out, _ := a.Operate("exec", "list", "--everybody"); !strings.Contains(out, "only queued and running") || strings.Contains(out, "ex_") {
		t.Errorf("without a state:\n%s", out)
	}
	devtest.Refuse(t, bob.Executions.ListExecutions, &skerryv1.ListExecutionsRequest{Everybody: true, State: "failed"}, problem.PermissionDenied, "admin")
	a.Refuses("coordinator is too old", "exec", "list", "--everybody", "--state", "failed", "--endpoint", asOldCoordinator(t, a.Ready.Endpoint))

	console := a.Visitor(t, a.Ready.Token)
	console.Want("queue?state=failed", http.StatusOK, failed[0], failed[20], "exit code 3")
	console.Want("queue", http.StatusOK, ">unfinished</a>")
	checkDiskBar(t, console)

	a.Nodes["r2"].Kill()
	if out, err := a.Operate("exec", "list", "--everybody", "--state", "failed"); err != nil || !strings.Contains(out, "partial list; these runners are unreachable or too old to report: r2") {
		t.Errorf("without r2: %v\n%s", err, out)
	}
}

// asOldCoordinator returns an endpoint whose responses lack the mark of a list of ended executions.
func asOldCoordinator(t *testing.T, endpoint string) string {
	target, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ModifyResponse = func(res *http.Response) error {
		res.Header.Del(everybody.HeaderEnded)
		return nil
	}
	server := httptest.NewUnstartedServer(proxy)
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	return server.URL
}

// checkDiskBar expects the bar to show the used part, like that of the memory. Other tests change
// the free space, so it compares the bar with the text beside it.
func checkDiskBar(t *testing.T, console devtest.Visitor) {
	page := console.Want("runners/r1", http.StatusOK)
	m := regexp.MustCompile(`<dt>Disk<dd><meter max="(\d+)" value="(\d+)"></meter> ([\d.]+) ([KMGT])iB free`).FindStringSubmatch(page)
	if m == nil {
		t.Fatalf("no disk bar:\n%s", page)
	}
	number := func(text string) float64 {
		n, _ := strconv.ParseFloat(text, 64)
		return n
	}
	unit := float64(int64(1) << (10 * (1 + strings.Index("KMGT", m[4]))))
	if empty := (number(m[1]) - number(m[2])) / unit; empty < number(m[3])-1 || empty > number(m[3])+1 {
		t.Errorf("the empty part of the bar is %.1f: %s", empty, m[0])
	}
}
