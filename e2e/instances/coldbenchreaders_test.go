//go:build bench

package instances

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type coldJob struct {
	name, tag  string
	task       coldTask
	noInstance bool
	step       string // if set, the task runs in an image that is first built with this RUN
	images     string // keys of the runner's configuration
}

type coldResult struct {
	began   time.Time
	seconds float64
	waitMs  uint64 // from the execution's record
	output  string
}

// coldReaders are new runners without access to the registry.
type coldReaders struct {
	imageBench
	site    *coldSite
	names   []string
	daemons []*devtest.Dev
}

// withReaders runs a subtest, whose runners leave the cluster when it ends.
func (c coldTable) withReaders(name string, count int, images string, use func(coldReaders)) {
	c.part(name, func(b imageBench) {
		r := coldReaders{imageBench: b, site: c.site}
		v, id := b.newVolume(), fmt.Sprint(b.uid)
		b.t.Cleanup(func() { c.site.removeReaders(b.t) })
		wrapper := slices.Concat(c.link.enter, devtest.WithFUSE(), []string{"setpriv", "--reuid", id, "--regid", id, "--clear-groups"})
		for i := range count {
			runner := uniqueColdName("reader")
			config := fmt.Sprintf("metrics_listen: \"\"\npeer: {listen: \"%s:%d\"}\nimages: {%s}", c.link.address, firstReaderPort+i, images)
			r.names = append(r.names, runner)
			r.daemons = append(r.daemons, c.site.join(v, wrapper, runner, config))
		}
		syscall.Sync()
		use(r)
	})
	if c.t.Failed() {
		c.t.FailNow()
	}
}

// together runs a job on all runners concurrently.
func (r coldReaders) together(job coldJob, token string) []coldResult {
	if *imageProfiles != "" {
		profiled := imageCluster{imageBench: r.imageBench, runners: r.daemons}
		defer profiled.profile(path.Base(r.t.Name()))()
	}
	results, errs := make([]coldResult, len(r.names)), make([]error, len(r.names))
	var jobs sync.WaitGroup
	for i, runner := range r.names {
		jobs.Go(func() { results[i], errs[i] = r.run(runner, job, token) })
	}
	jobs.Wait()
	r.check(errors.Join(errs...))
	return results
}

func (r coldReaders) run(runner string, job coldJob, token string) (result coldResult, err error) {
	image := r.reference(job.tag)
	result.began = time.Now()
	if job.step != "" {
		if image, err = r.build(runner, image, job.step, token); err != nil {
			return result, err
		}
		r.t.Logf("the image is built after %.2f s", time.Since(result.began).Seconds())
	}
	where := []string{"--runner", runner, "--image", image}
	if !job.noInstance {
		id, err := r.site.skerry(token, append([]string{"instance", "start"}, where...)...)
		if err != nil {
			return result, err
		}
		r.t.Cleanup(func() {
			_, err := r.site.skerry(token, "instance", "delete", id)
			r.check(err)
		})
		r.t.Logf("the instance runs after %.2f s", time.Since(result.began).Seconds())
		where = []string{"--instance", id}
	}
	result.output, err = r.site.skerry(token, slices.Concat([]string{"run", "--wait", "30m"}, where, []string{"--"}, job.task.argv)...)
	result.seconds = time.Since(result.began).Seconds()
	if err := job.task.verify(result.output, err); err != nil {
		return result, err
	}
	result.waitMs, err = r.lastWait(runner, token)
	r.t.Logf("the result is there after %.2f s, image_wait_ms %d", result.seconds, result.waitMs)
	return result, err
}

func (r coldReaders) build(runner, base, step, token string) (image string, _ error) {
	dir := r.t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), fmt.Appendf(nil, "FROM %s\nRUN %s\n", base, step), 0o644); err != nil {
		return "", err
	}
	_, err := r.site.skerry(token, "image", "build", "--runner", runner, "--tag", "task", dir)
	return "task", err
}

// lastWait reads the record of an agent's latest execution on a runner.
func (r coldReaders) lastWait(runner, token string) (uint64, error) {
	config := r.site.admin
	config.Token = token
	api, err := client.New(config)
	if err != nil {
		return 0, err
	}
	defer api.Close()
	list, err := api.Executions.ListExecutions(r.t.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{Runner: runner, Limit: 1}))
	if err != nil {
		return 0, err
	}
	if len(list.Msg.Executions) == 0 {
		return 0, fmt.Errorf("%s has no execution", runner)
	}
	return list.Msg.Executions[0].GetUsage().GetImageWaitMs(), nil
}

func (r coldReaders) awaitComplete() {
	for deadline := time.Now().Add(10 * time.Minute); time.Now().Before(deadline); time.Sleep(200 * time.Millisecond) { // rarely, so that it does not slow the copy
		if outcomes, _ := filepath.Glob(filepath.Join(r.daemons[0].Dir, "images", "*", "*.index", "outcome.json")); len(outcomes) > 0 {
			return
		}
	}
	r.t.Fatal("the image was not unpacked")
}
