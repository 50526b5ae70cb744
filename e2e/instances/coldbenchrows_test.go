//go:build bench

package instances

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"skerry.internal/e2e/internal/imagefamily"
)

// coldTable measures the rows of one user and one link.
type coldTable struct {
	imageBench
	site *coldSite
	link coldLink
	peer apptainerTimes
}

func (c coldTable) rows() {
	torch := coldJob{name: "torch", tag: imagefamily.Torch(0), task: torchTask}
	if coldWanted("print") {
		c.besideApptainer("print(42)", coldJob{name: "print", tag: torch.tag, task: printTask}, c.peer.print, 2)
	}
	if coldWanted("build") {
		c.build()
	}
	if coldWanted("torch", "extra") {
		first, later := c.besideApptainer("import torch", torch, c.peer.torch, 1)
		if coldWanted("extra") {
			c.extra(first, later)
		}
	}
	if coldWanted("run") {
		c.besideApptainer("import torch by run --image", coldJob{name: "run", tag: torch.tag, task: torchTask, noInstance: true}, c.peer.torch, 1)
	}
	if coldWanted("complete") {
		c.complete(torch)
	}
	if coldWanted("whole") {
		c.whole()
	}
	if coldWanted("crowd") {
		c.crowd(torch)
	}
}

// report prints a row. If theirs is 0, there is nothing to compare it with.
func (c coldTable) report(what string, ours coldResult, peer string, theirs, target float64) {
	line := fmt.Sprintf("ROW %s: %s: %.2f s, image_wait_ms %d", strings.Split(c.t.Name(), "/")[1], what, ours.seconds, ours.waitMs)
	if theirs > 0 {
		verdict := "met"
		if ours.seconds > target*theirs {
			verdict = "MISSED"
		}
		line += fmt.Sprintf("; %s %.2f s; %.2f x (target %g, %s)", peer, theirs, ours.seconds/theirs, target, verdict)
	}
	fmt.Println(line)
}

func bySeconds(a, b coldResult) int { return cmp.Compare(a.seconds, b.seconds) }

func medianResult(all []coldResult) coldResult {
	return slices.SortedFunc(slices.Values(all), bySeconds)[len(all)/2]
}

// once runs a job on an empty runner, which stays for the given time afterwards.
func (c coldTable) once(name string, job coldJob, token string, linger time.Duration) (result coldResult) {
	c.withReaders(job.name+"-"+name, 1, job.images, func(r coldReaders) {
		result = r.together(job, token)[0]
		time.Sleep(linger) // the runner reports its reads once a second
	})
	return result
}

// firstAndLater returns the medians of a new agent's start, and of its next start on another runner.
func (c coldTable) firstAndLater(job coldJob) (first, later coldResult) {
	var firsts, laters []coldResult
	for range *pullRounds {
		token := c.site.newAgent(c.t)
		firsts = append(firsts, c.once("first", job, token, *reportDelay))
		laters = append(laters, c.once("later", job, token, 0))
	}
	return medianResult(firsts), medianResult(laters)
}

func (c coldTable) besideApptainer(what string, job coldJob, theirs, target float64) (first, later coldResult) {
	first, later = c.firstAndLater(job)
	c.report(what+", first start ever", first, "Apptainer", theirs, target)
	c.report(what+", later start", later, "Apptainer", theirs, target)
	return first, later
}

func (c coldTable) extra(smallFirst, smallLater coldResult) {
	first, later := c.firstAndLater(coldJob{name: "extra", tag: imagefamily.Torch(*extraGiB), task: torchTask})
	what := fmt.Sprintf("import torch with %d GiB more", *extraGiB)
	c.report(what+", first start ever", first, "without", smallFirst.seconds, 1.2)
	c.report(what+", later start", later, "without", smallLater.seconds, 1.2)
}

// build compares a build and its first command with a plain start. It uses only the CLI, so SKERRY_BIN can have an earlier release.
func (c coldTable) build() {
	plain := coldJob{name: "plain", tag: imagefamily.Torch(0), task: printTask}
	built := coldJob{name: "built", tag: plain.tag, step: "echo 42 >/answer", task: coldTask{[]string{"python", "-c", "print(open('/answer').read())"}, "42"}}
	var plains, builts []coldResult
	for range *pullRounds {
		plains = append(plains, c.once("first", plain, c.site.newAgent(c.t), 0))
		builts = append(builts, c.once("first", built, c.site.newAgent(c.t), 0))
	}
	c.report("build with one RUN, and print(42)", medianResult(builts), "plain start", medianResult(plains).seconds, 2)
}

func (c coldTable) complete(job coldJob) {
	token := c.site.newAgent(c.t)
	c.withReaders("complete", 1, "", func(r coldReaders) {
		cold := r.together(job, token)[0]
		r.awaitComplete()
		cold.seconds = time.Since(cold.began).Seconds()
		c.report("until the image is copied and unpacked, once", cold, "", 0, 0)
		warm, err := r.run(r.names[0], job, token)
		r.check(err)
		c.report("import torch in a new instance after that, once", warm, "", 0, 0)
	})
}

func (c coldTable) whole() {
	onDemand := coldJob{name: "whole", tag: imagefamily.Torch(0), task: wholeTask}
	fullCopy := onDemand
	fullCopy.images = "on_demand: false"
	var ours, copied []coldResult
	for range *pullRounds {
		reference := c.once("copy", fullCopy, c.site.newAgent(c.t), 0)
		copied = append(copied, reference)
		onDemand.task.output = reference.output
		ours = append(ours, c.once("first", onDemand, c.site.newAgent(c.t), 0))
	}
	c.report("read every file (cksum "+onDemand.task.output+")", medianResult(ours), "full copy", medianResult(copied).seconds, 1.2)
}

// crowd has no background copies, which would need 4 GB for each runner. The runners share one link.
func (c coldTable) crowd(job coldJob) {
	var middle, slowest []coldResult
	for range *pullRounds {
		c.withReaders("crowd", *crowdSize, "background_copy: false", func(r coldReaders) {
			all := r.together(job, c.site.newAgent(r.t))
			middle = append(middle, medianResult(all))
			slowest = append(slowest, slices.MaxFunc(all, bySeconds))
		})
	}
	what := fmt.Sprintf("import torch on %d runners together, first start ever, background_copy=false", *crowdSize)
	c.report(what+", median", medianResult(middle), "", 0, 0)
	c.report(what+", slowest", medianResult(slowest), "", 0, 0)
}
