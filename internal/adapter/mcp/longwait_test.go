package mcp

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// slowBuild is an environment whose build of 213 packages ends at a time.
type slowBuild struct {
	Environments
	ends  time.Time
	waits []uint32
}

func (b *slowBuild) await(ms uint32) *skerryv1.EnvironmentRevision {
	b.waits = append(b.waits, ms)
	time.Sleep(min(time.Duration(ms)*time.Millisecond, time.Until(b.ends)))
	r := &skerryv1.EnvironmentRevision{Id: "rev_1", State: "building", PackagesAsked: []string{"conda-forge::Package_7>=1"}}
	if time.Now().Before(b.ends) {
		return r
	}
	r.State, r.PackageCount = "ready", 213
	for i := range r.PackageCount {
		r.Packages = append(r.Packages, &skerryv1.EnvironmentPackage{Name: fmt.Sprintf("package-%d", i), Version: "1.0", Manager: "conda"})
	}
	return r
}

func (b *slowBuild) InstallPackages(_ context.Context, r *connect.Request[skerryv1.InstallPackagesRequest]) (*connect.Response[skerryv1.InstallPackagesResponse], error) {
	return answer(&skerryv1.InstallPackagesResponse{Revision: b.await(r.Msg.GetWaitMs())}, nil)
}

func (b *slowBuild) GetRevision(_ context.Context, r *connect.Request[skerryv1.GetRevisionRequest]) (*connect.Response[skerryv1.GetRevisionResponse], error) {
	return answer(&skerryv1.GetRevisionResponse{Revision: b.await(r.Msg.GetWaitMs())}, nil)
}

// call returns the text and the structured result together.
func (b *slowBuild) call(t *testing.T, name, arguments string) string {
	t.Helper()
	i := slices.IndexFunc(environmentTools, func(x tool) bool { return x.name == name })
	r, err := environmentTools[i].handler.run(t.Context(), Clients{Environments: b}, []byte(arguments))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(r.text, "") + string(r.structured)
}

func TestOneCallWaitsForALongBuild(t *testing.T) {
	for _, c := range []struct {
		tool, arguments, state string
		waits                  []uint32
	}{
		{"environment_install", `{"environmentId":"e"}`, "building", []uint32{30000, 20000}},
		{"environment_install", `{"environmentId":"e","wait_ms":0}`, "building", []uint32{0}},
		{"environment_install", `{"environmentId":"e","wait_ms":600000}`, "ready", []uint32{30000, 30000, 30000, 30000}},
		{"environment_history", `{"revision_id":"rev_1","wait_ms":70000}`, "building", []uint32{30000, 30000, 10000}},
		{"environment_history", `{"revision_id":"rev_1","wait_ms":600000}`, "ready", []uint32{30000, 30000, 30000, 30000}},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := &slowBuild{ends: time.Now().Add(100 * time.Second)}
			got := b.call(t, c.tool, c.arguments)
			if !strings.Contains(got, "rev_1  "+c.state) || !slices.Equal(b.waits, c.waits) {
				t.Errorf("%s %s: waits %v, %.200s", c.tool, c.arguments, b.waits, got)
			}
		})
	}
}

func TestPackagesAreListedOnlyOnRequest(t *testing.T) {
	b := &slowBuild{}
	for tool, arguments := range map[string]string{"environment_install": `{"environmentId":"e"}`, "environment_history": `{"revision_id":"rev_1","wait_ms":5}`} {
		got := b.call(t, tool, arguments)
		if !strings.Contains(got, "package-7 1.0") || !strings.Contains(got, "to list all 213 packages") || strings.Contains(got, "package-8") {
			t.Errorf("%s: %.1000s", tool, got)
		}
	}
	if got := b.call(t, "environment_history", `{"revision_id":"rev_1"}`); strings.Count(got, " 1.0 (conda)\n") != 213 {
		t.Errorf("the list is incomplete: %.1000s", got)
	}
}

// The API returns at once here, which must not become a busy loop.
func TestALongWaitMakesABoundedNumberOfCalls(t *testing.T) {
	calls := 0
	f := &fake{t: t, get: func(*skerryv1.GetExecutionRequest) (*skerryv1.Execution, error) {
		calls++
		return running(""), nil
	}}
	connected(t, f, Config{}, nil).good("execution_status", `{"execution_id":"ex_1","wait_ms":3600000}`)
	if calls != 120 {
		t.Errorf("%d calls", calls)
	}
}

func TestAWaitForAnInstanceEndsAtItsGoal(t *testing.T) {
	for _, c := range []struct {
		state, until string
		waits        bool
	}{
		{skerryv1.InstanceStarting, "", true}, {skerryv1.InstanceRunning, "", false}, {skerryv1.InstanceRunning, "healthy", false},
		{skerryv1.InstanceRunning, "stopped", true}, {skerryv1.InstanceStopped, "stopped", false}, {skerryv1.InstanceFailed, "stopped", false},
	} {
		if got := awaitedText(&skerryv1.Instance{State: c.state}, c.until); (got != "") != c.waits {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
