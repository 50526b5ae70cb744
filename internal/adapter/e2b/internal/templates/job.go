package templates

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"time"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/panics"
	"skerry.internal/internal/pause"
)

// job runs one build, and keeps its record current.
type job struct {
	server      *server
	name        name
	agent       string
	recipe      recipe
	record      record
	recordImage string

	output buildLog
	// step is what is running, as in reason.
	step string
	// missing has the packages that E2B would add to the base image.
	missing []string
}

func (j *job) run(ctx context.Context) {
	work, cancel := context.WithCancel(ctx)
	defer cancel()
	done, own := make(chan *reason, 1), j.record
	go func() { done <- j.attempt(work, own) }()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case why := <-done:
			j.finish(ctx, why)
			return
		case <-tick.C:
		}
		if len(j.output.entries(false)) == len(j.record.Log) && time.Since(j.record.Updated) < lease/6 {
			continue
		}
		// After the lease, clients see the build as failed.
		if err := j.save(ctx); err != nil && time.Since(j.record.Updated) > lease {
			cancel()
			<-done
			j.finish(ctx, &reason{Message: "the build's progress could not be stored: " + protocol.Describe(err).Message})
			return
		}
	}
}

func (j *job) save(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, lease)
	defer cancel()
	j.record.Log = j.output.entries(j.record.Status != building)
	image, err := j.server.writeRecord(ctx, j.name, j.record, j.recordImage)
	if err == nil {
		j.recordImage, j.record.Updated = image.Id, time.Now()
	}
	return err
}

func (j *job) finish(ctx context.Context, why *reason) {
	if j.record.Status, j.record.Reason = ready, why; why != nil {
		why.Message = why.Message[:min(len(why.Message), 4*maxLine)]
		j.record.Status = failed
		j.output.say("error", why.Message)
	}
	err := j.save(ctx)
	for end := time.Now().Add(lease); err != nil && time.Now().Before(end) && pause.For(ctx, time.Second); {
		err = j.save(ctx)
	}
	if err != nil {
		j.server.log.WarnContext(ctx, "the result of a template's build was not stored", "agent", j.agent, "template", j.name, "status", j.record.Status, "err", err)
	}
}

// attempt returns why the build failed, or nil.
func (j *job) attempt(ctx context.Context, r record) (why *reason) {
	defer func() {
		if value := recover(); value != nil {
			panics.Report(j.server.log, "template build", value)
			why = &reason{"an internal error ended the build; report it to the operator", j.step}
		}
	}()
	if err := j.build(ctx, r); err != nil {
		return &reason{explain(err), j.step}
	}
	return nil
}

// explain replaces imagebuild's advice about flags.
func explain(err error) string {
	return strings.ReplaceAll(protocol.Describe(err).Message, "name a network policy with --network", "ask the operator to give the E2B listener a network policy")
}

func (j *job) build(ctx context.Context, r record) error {
	b := j.server.builder(&j.output)
	b.Shared, b.NoCache, b.Pull = j.server.stepsOf(j.agent), j.recipe.Force, j.recipe.Force
	j.step = "base"
	j.output.say("info", "FROM "+j.recipe.FromImage+j.recipe.FromTemplate)
	s, err := protocol.Retry(ctx, func(bool) (stage, error) { return j.base(ctx, b, &r.settings) })
	if err != nil {
		return err
	}
	for i, t := range j.recipe.Steps {
		j.step, b.NoCache = strconv.Itoa(i+1), b.NoCache || t.Force
		what := strings.Join(t.Args, " ")
		if strings.EqualFold(t.Type, "RUN") { // without its user
			what = t.arg(0)
		}
		title := fmt.Sprintf("[%d/%d] %s %s", i+1, len(j.recipe.Steps), t.Type, strings.TrimSpace(what))
		j.output.say("info", title)
		if err := retry(ctx, func() error { return s.apply(ctx, t) }); err != nil {
			return j.failure(title, err)
		}
	}
	return j.commit(ctx, s, r)
}

// commit stores the stage under the build's id, and moves the tags to it.
func (j *job) commit(ctx context.Context, s stage, r record) error {
	if j.step = "finalize"; j.recipe.Start != "" || j.recipe.Ready != "" {
		r.Start, r.Ready = j.recipe.commands()
		r.StartUser, r.StartDir = "", ""
	}
	const title = "Giving user access to /home/user, /usr/local and /code"
	j.output.say("info", title)
	if err := retry(ctx, func() error { return runSystem(ctx, s.Stage, "finalize") }); err != nil {
		return j.failure(title, err)
	}
	setLabel(s.Config, settingsLabel, r.settings)
	return retry(ctx, func() error {
		image, err := s.Cache(ctx, j.name.image(r.Build))
		if err != nil {
			return err
		}
		return j.server.assign(ctx, image.Id, j.name, r.Tags)
	})
}

// base begins the stage. A template passes on its user, working directory, variables and
// commands. Of an image's configuration, E2B keeps only the variables.
func (j *job) base(ctx context.Context, b *imagebuild.Builder, own *settings) (stage, error) {
	from, err := j.server.parent(ctx, j.recipe)
	if err != nil {
		return stage{}, err
	}
	if from.Image == "" {
		return stage{}, errors.New("the base template has no image, so nothing can be built on it; use from_image, or ask the operator to give that template an image")
	}
	s, err := b.From(ctx, from.Image)
	if err != nil {
		return stage{}, err
	}
	if from.Build == "" {
		j.recipe.Steps = j.recipe.keepWorkdir(s.Config.Workdir)
		for _, warning := range j.recipe.ignored(s.Config) {
			j.output.say("warn", warning)
		}
	}
	s.SudoUser, s.Config.User, s.Config.Workdir = protocol.DefaultUser, cmp.Or(from.User, protocol.DefaultUser), ""
	if from.Workdir != "" {
		s.Workdir(from.Workdir)
	}
	own.Start, own.Ready, own.Environment = from.Start, from.Ready, from.Environment
	own.StartUser, own.StartDir = cmp.Or(from.StartUser, s.Config.User), cmp.Or(from.StartDir, s.Config.Workdir, "~")
	return stage{s, b}, j.provision(ctx, stage{s, b}, from.Image)
}
