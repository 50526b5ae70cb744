package templates

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/telemetry/panics"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// job runs one build, and keeps its record current.
type job struct {
	server *server
	name   name
	agent  string
	tags   []string
	recipe recipe
	record *imagebuild.Record

	// step is what is running, as in reason.
	step string
	// missing has the packages that E2B would add to the base image.
	missing []string
}

// run stops the steps if the record is lost, because clients then see the build as failed.
func (j *job) run(ctx context.Context, own settings) {
	work, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := j.record.Keep(ctx, cancel)
	result := j.attempt(work, own)
	stop()
	if lost := context.Cause(work); lost != nil && result.Error != "" {
		result = &skerryv1.BuildResult{Error: "the build's progress could not be stored: " + protocol.Describe(lost).Message}
	}
	if err := j.record.Finish(ctx, result); err != nil && !noRecord(err) {
		j.server.log.WarnContext(ctx, "the result of a template's build was not stored", "agent", j.agent, "template", j.name, "build", j.record.ID, "err", err)
	}
}

func (j *job) attempt(ctx context.Context, own settings) (result *skerryv1.BuildResult) {
	defer func() {
		if value := recover(); value != nil {
			panics.Report(j.server.log, "template build", value)
			result = &skerryv1.BuildResult{Error: "an internal error ended the build; report it to the operator", Step: j.step}
		}
	}()
	b := j.server.builder(&j.record.Log)
	image, err := j.build(ctx, b, own)
	if err != nil {
		j.reportFault(ctx, err)
		return &skerryv1.BuildResult{Error: explain(err), Step: j.step, Emulated: b.Emulated()}
	}
	return &skerryv1.BuildResult{ImageId: image.Id, Emulated: b.Emulated()}
}

func (j *job) labels() map[string]string {
	return instanceio.FitLabels(instanceio.RunLabels(j.server.cfg.Run), map[string]string{ending.LabelName: "build " + string(j.name)})
}

// reportFault adds a build that the cluster kept from running to the history. Its task gets no sandbox to mark.
func (j *job) reportFault(ctx context.Context, cause error) {
	fault := instanceio.FaultOfStart(cause)
	if fault == nil || ctx.Err() != nil {
		return
	}
	req := &skerryv1.ReportInstanceFaultRequest{IdempotencyKey: "build." + j.record.ID, Labels: j.labels(), Cause: fault.Cause, Detail: fault.Detail}
	if _, err := instanceio.Call(ctx, j.server.api.History.ReportInstanceFault, req); err != nil {
		j.server.log.WarnContext(ctx, "fault of the cluster not added to the history", "template", j.name, "err", err)
	}
}

// explain replaces imagebuild's advice about flags.
func explain(err error) string {
	return strings.ReplaceAll(protocol.Describe(err).Message, "name a network policy with --network", "ask the operator to give the E2B listener a network policy")
}

func (j *job) build(ctx context.Context, b *imagebuild.Builder, own settings) (*skerryv1.Image, error) {
	b.Shared, b.NoCache, b.Pull = j.server.stepsOf(j.agent), j.recipe.Force, j.recipe.Force
	b.Labels = j.labels()
	j.step = "base"
	j.record.Info("FROM " + j.recipe.FromImage + j.recipe.FromTemplate)
	s, err := instanceio.Retry(ctx, func(bool) (stage, error) { return j.base(ctx, b, &own) })
	if err != nil {
		return nil, err
	}
	for i, t := range j.recipe.Steps {
		j.step, b.NoCache = strconv.Itoa(i+1), b.NoCache || t.Force
		what := strings.Join(t.Args, " ")
		if strings.EqualFold(t.Type, "RUN") { // without its user
			what = t.arg(0)
		}
		title := fmt.Sprintf("[%d/%d] %s %s", i+1, len(j.recipe.Steps), t.Type, strings.TrimSpace(what))
		j.record.Info(title)
		if err := retry(ctx, func() error { return s.apply(ctx, t) }); err != nil {
			return nil, j.failure(title, err)
		}
	}
	return j.commit(ctx, s, own)
}

// commit stores the stage under the build's id, and moves the tags to it.
func (j *job) commit(ctx context.Context, s stage, own settings) (*skerryv1.Image, error) {
	if j.step = "finalize"; j.recipe.Start != "" || j.recipe.Ready != "" {
		own.Start, own.Ready = j.recipe.commands()
		own.StartUser, own.StartDir = "", ""
	}
	const title = "Giving user access to /home/user, /usr/local and /code"
	j.record.Info(title)
	if err := retry(ctx, func() error { return runSystem(ctx, s.Stage, "finalize") }); err != nil {
		return nil, j.failure(title, err)
	}
	setLabel(s.Config, settingsLabel, own)
	return instanceio.Retry(ctx, func(bool) (*skerryv1.Image, error) {
		image, err := s.Cache(ctx, j.name.image(own.Build))
		if err != nil {
			return nil, err
		}
		return image, j.server.assign(ctx, image.Id, j.name, j.tags)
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
			j.record.Warn(warning)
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
