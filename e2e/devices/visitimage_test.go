package devices

import (
	"fmt"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// twoRegistries are those of r1 and r2. Both runners know theirs by the address of r1's, and only r1 needs credentials.
type twoRegistries struct{ home, visited imagetest.Registry }

func newTwoRegistries(t *testing.T) twoRegistries {
	return twoRegistries{imagetest.StartRegistry(t, true), imagetest.StartRegistry(t, false)}
}

func (r twoRegistries) visitedConfig() string {
	return fmt.Sprintf("images: {allow: [%q], registries: {%q: {plain_http: true, mirrors: [%q]}, %[3]q: {plain_http: true}}}\n",
		r.home.Host+"/*", r.home.Host, r.visited.Host)
}

// push gives a tag another image in each registry, whose file /origin has the runner's name.
func (r twoRegistries) push(t *testing.T, tag string) string {
	r.visited.Push(t, tag, imagetest.Bash(t).With(t, imagetest.Text("origin", 0o644, "r2 "+tag+"\n")))
	return r.home.Push(t, tag, imagetest.Bash(t).With(t, imagetest.Text("origin", 0o644, "r1 "+tag+"\n")))
}

const printOrigin = `read -r line </origin; echo "$line"`

//skerry:test slow exempt=cold: it gives each runner its own registry
func TestTheHomePullsTheImageOfAVisitingCommand(t *testing.T) {
	registries := newTwoRegistries(t)
	s := newSite(t, "", chips(1, "")+registries.home.Config(), chips(1, "")+registries.visitedConfig())
	ann, token := s.agentWithToken("ann", "r1")
	s.hold("r1", 1)
	first := registries.push(t, "first:1")
	s.wantRun(ann, ann.Start(t, printOrigin, &skerryv1.RunOptions{Npu: 1, Image: first}), "r2", "r1 first:1\n")

	job := s.stay(ann)
	beside := &skerryv1.RunOptions{Image: registries.push(t, "beside:1"), Concurrent: new(true)}
	s.wantRun(ann, ann.Start(t, printOrigin, beside), "r2", "r1 beside:1\n")
	joined := &skerryv1.RunOptions{Image: registries.push(t, "joined:1"), Join: job.Id}
	s.wantRun(ann, ann.Start(t, printOrigin, joined), "r2", "r1 joined:1\n")

	s.Machines(t, token).Start(&skerryv1.InstanceSpec{Image: registries.push(t, "instance:1")}).Prints(printOrigin, "r1 instance:1\n")
	pulled := registries.push(t, "pulled:1")
	devtest.Succeed(t, rpc.NewImageServiceClient(s.Connection(token)).PullImage, &skerryv1.PullImageRequest{Reference: pulled})
	s.wantRun(ann, ann.Start(t, printOrigin, &skerryv1.RunOptions{Image: pulled, Concurrent: new(true)}), "r2", "r1 pulled:1\n")

	// The visited runner's registry is no substitute for the home's.
	registries.visited.Push(t, "missing:1", imagetest.Bash(t))
	s.wantRefusal(ann, &skerryv1.RunOptions{Image: registries.home.Host + "/missing:1", Concurrent: new(true), Background: true}, "does not have the image")
}

//skerry:test slow exempt=cold: it gives each runner its own registry
func TestTheVisitedRunnerPullsIfTheHomeCannotRunTheCommand(t *testing.T) {
	registries := newTwoRegistries(t)
	s := newSite(t, "", chips(0, "")+registries.home.Config(), chips(1, "")+registries.visitedConfig())
	ann := s.agentOn("ann", "r1")
	s.wantRun(ann, ann.Start(t, printOrigin, &skerryv1.RunOptions{Npu: 1, Image: registries.push(t, "box:1")}), "r2", "r2 box:1\n")
}

//skerry:test slow exempt=cold: it gives each runner its own registry
func TestTheHomesPullDelaysOnlyItsOwnCommand(t *testing.T) {
	registries := newTwoRegistries(t)
	s := newSite(t, "", chips(1, "")+registries.home.Config(), chips(2, "")+registries.visitedConfig())
	ann := s.agentOn("ann", "r1")
	s.hold("r1", 1)
	image := registries.push(t, "slow:1")
	job := s.stay(ann)

	resume := registries.home.Pause()
	cancelled := ann.Start(t, "echo ran >marker", &skerryv1.RunOptions{Image: image, Concurrent: new(true), Background: true})
	s.awaitReason(ann, cancelled.Id, "image: pulling "+image)
	ordered := ann.Start(t, printOrigin, &skerryv1.RunOptions{Npu: 1, Image: image, Background: true})
	s.awaitReason(ann, ordered.Id, "image: pulling "+image)
	next := ann.Start(t, "test ! -e marker && echo no marker", &skerryv1.RunOptions{Background: true})
	s.awaitReason(ann, next.Id, "execution "+ordered.Id)

	s.wantRun(ann, ann.Start(t, "echo joined", &skerryv1.RunOptions{Join: job.Id}), "r2", "joined\n")
	s.wantRun(ann, ann.Start(t, "echo last chip", &skerryv1.RunOptions{Npu: 1, Concurrent: new(true)}), "r2", "last chip\n")
	s.Cancel(ann.Client, cancelled.Id)
	if e := ann.Get(t, cancelled.Id); e.State != skerryv1.StateCancelled {
		t.Errorf("the command was not cancelled during the pull: %v", e)
	}

	resume()
	s.wantRun(ann, ordered, "r2", "r1 slow:1\n")
	s.wantRun(ann, next, "r2", "no marker\n")

	missing := &skerryv1.RunOptions{Image: registries.home.Host + "/missing:1", Join: job.Id, Background: true}
	registries.visited.Push(t, "missing:1", imagetest.Bash(t))
	resume = registries.home.Pause() // or the submission itself could get the error
	failed := ann.Start(t, "true", missing)
	resume()
	if e := ann.Wait(t, failed.Id); !strings.Contains(e.GetVerdict().GetDetail(), "does not have the image") {
		t.Errorf("the command did not end with the pull's error: %v", e)
	}
}

//skerry:test slow exempt=cold: it gives each runner its own registry
func TestAVisitorGetsTheAnswerOfItsHomesRegistry(t *testing.T) {
	registries := newTwoRegistries(t)
	s := newSite(t, "", chips(1, "")+registries.home.Config(), chips(1, "")+registries.visitedConfig())
	ann := s.agentOn("ann", "r1")
	s.hold("r1", 1)
	withImage := func(tag string) *skerryv1.RunOptions {
		return &skerryv1.RunOptions{Npu: 1, Image: registries.home.Host + "/" + tag, Background: true}
	}
	s.wantRefusal(ann, withImage("missing:1"), "does not have the image")

	registries.home.Stop()
	s.awaitReason(ann, ann.Start(t, "true", withImage("down:1")).Id, "image: retrying, because")
}
