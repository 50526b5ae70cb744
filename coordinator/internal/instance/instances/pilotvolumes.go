package instances

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// pilotVolumeKind is the kind of the record that has a volume's name, and its pilot as the value.
const pilotVolumeKind = "pilot_volume"

// PilotVolumes keeps the pilot of each named volume in the replicated state, because a pilot can
// end together with the leader. Its volumes would then be replaced by empty ones.
//
// A record is written before a pilot can get the volume, and deleted only after the pilot has said
// that it does not have it. A record may so name a volume that does not exist, but none is missing.
type PilotVolumes struct {
	Store statestore.Store
	Links links.Directory
	Quota *auth.Quota
	// File is where releases up to c85bef22 kept the list.
	File   string
	Logger *slog.Logger

	// changing is held while a volume's record is compared with its pilot, or written.
	changing task.KeyLock
	// arriving counts the calls in flight that may create a volume.
	arriving task.Counter
}

func (v pilotVolume) String() string { return v.agent + "/" + v.name }

// scope is the agent's own, so that it cannot use up another's limit of records.
func (v pilotVolume) scope() string { return "volumes/" + v.agent }

func isRecordName(name string) bool {
	return name != "" && len(name) <= maxAnchorName && !strings.ContainsRune(name, 0)
}

// recordedPilot returns "" for a volume without a record. The pilot may have been removed.
func recordedPilot(view state.Reader, v pilotVolume) string {
	if !isRecordName(v.name) {
		return ""
	}
	for _, r := range view.Records(v.scope(), pilotVolumeKind, v.name, nil) {
		return string(r.GetValue())
	}
	return ""
}

// recordedVolumes returns the volumes that have a record, by pilot.
func recordedVolumes(view state.Reader) map[string][]pilotVolume {
	byPilot := map[string][]pilotVolume{}
	for _, r := range view.RecordsOfKind(pilotVolumeKind) {
		pilot := string(r.GetValue())
		byPilot[pilot] = append(byPilot[pilot], pilotVolume{r.GetAgent(), r.GetName()})
	}
	return byPilot
}

// expect must precede a call that may create volumes on a runner. done takes the call's error.
func (p *PilotVolumes) expect(ctx context.Context, to *links.Link, agent string, names ...string) (done func(error), _ error) {
	var volumes []pilotVolume
	done = func(err error) {
		for _, v := range volumes {
			if err == nil || inDoubt(err) {
				to.Census.AddVolume(v.agent, v.name)
			}
			p.arriving.Give(v.String())
		}
	}
	for _, name := range names {
		if instancerecord.IsCacheVolume(name) || !isRecordName(name) { // the runner refuses a bad name
			continue
		}
		v := pilotVolume{agent, name}
		p.arriving.Take(v.String(), math.MaxUint32)
		volumes = append(volumes, v)
		if err := p.recordArrival(ctx, v, to.Name); err != nil {
			for _, v := range volumes {
				p.arriving.Give(v.String())
			}
			return nil, err
		}
	}
	return done, nil
}

// admit returns an error if the caller's family has no room for the records of a start's new volumes on a pilot.
func (p *PilotVolumes) admit(ctx context.Context, runner string, names []string) error {
	view, caller := p.Store.Read(), auth.Caller(ctx)
	if view.Pilot(runner) == nil {
		return nil
	}
	for _, name := range names {
		v := pilotVolume{caller.Subject, name}
		if instancerecord.IsCacheVolume(name) || recordedPilot(view, v) != "" {
			continue
		}
		if err := p.Quota.MakeRoom(caller, v.record(runner)); err != nil {
			return err
		}
	}
	return nil
}

func (v pilotVolume) record(pilot string) *raftlogv1.Record {
	return &raftlogv1.Record{Scope: v.scope(), Kind: pilotVolumeKind, Name: v.name, Agent: v.agent, Value: []byte(pilot)}
}

// recordArrival does nothing for a runner that is no pilot.
func (p *PilotVolumes) recordArrival(ctx context.Context, v pilotVolume, runner string) error {
	if p.Store.Read().Pilot(runner) == nil {
		return nil
	}
	unlock, err := p.changing.Lock(ctx, v.String())
	if err != nil {
		return err
	}
	defer unlock()
	err = p.put(ctx, v, runner)
	if problem.Of(err).GetReason() == problem.OutcomeUnknown { // that is the record's outcome; nothing has started
		return problem.New(connect.CodeUnavailable, problem.NotLeader, "repeat the call", "the runner of %s could not be recorded", volumeKind{}.content(v.name)).Retry()
	}
	return err
}

// put deletes the record if pilot is "". It needs changing.
func (p *PilotVolumes) put(ctx context.Context, v pilotVolume, pilot string) error {
	if recordedPilot(p.Store.Read(), v) == pilot {
		return nil
	}
	_, err := p.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_PutRecord{PutRecord: &raftlogv1.PutRecord{Record: v.record(pilot)}}})
	return err
}

// Run is a leader's task. It makes the records agree with the pilots.
func (p *PilotVolumes) Run(ctx context.Context) {
	jobs := &task.Pool{Size: links.MaxConcurrent}
	defer jobs.Wait()
	if err := p.adoptFile(ctx); err != nil && ctx.Err() == nil {
		p.Logger.WarnContext(ctx, "list of the pilots' named volumes not adopted", "file", p.File, "error", err)
	}
	task.Every(ctx, time.Second, func() {
		for pilot, volumes := range p.differences() {
			jobs.Go(pilot, func() (err error) {
				for _, v := range volumes {
					err = errors.Join(err, p.reconcile(ctx, v, pilot))
				}
				return err
			})
		}
	})
}

// differences returns, by pilot, the volumes that have a record or are in its report, but not both.
// It leaves out the pilots that cannot be asked, and includes those that were removed.
func (p *PilotVolumes) differences() map[string][]pilotVolume {
	view := p.Store.Read()
	reported, differing := map[string]map[pilotVolume]bool{}, map[string][]pilotVolume{}
	for _, l := range p.Links.All() {
		if view.Pilot(l.Name) == nil || l.Census.Report() == nil {
			continue
		}
		reported[l.Name] = map[pilotVolume]bool{}
		for _, v := range volumesOf(l.Census.Report()) {
			reported[l.Name][v] = true
			if recordedPilot(view, v) == "" {
				differing[l.Name] = append(differing[l.Name], v)
			}
		}
	}
	for pilot, volumes := range recordedVolumes(view) {
		for _, v := range volumes {
			if view.Pilot(pilot) == nil || reported[pilot] != nil && !reported[pilot][v] {
				differing[pilot] = append(differing[pilot], v)
			}
		}
	}
	return differing
}

// reconcile asks the pilot, because its report can be old.
func (p *PilotVolumes) reconcile(ctx context.Context, v pilotVolume, pilot string) error {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	unlock, err := p.changing.Lock(ctx, v.String())
	if err != nil {
		return err
	}
	defer unlock()
	recorded := recordedPilot(p.Store.Read(), v)
	if p.arriving.Of(v.String()) > 0 || recorded != "" && recorded != pilot {
		return nil
	}
	if p.Store.Read().Pilot(pilot) == nil {
		return p.put(ctx, v, "")
	}
	l := p.Links.Get(pilot)
	if l == nil {
		return nil
	}
	req := connect.NewRequest(&skerryv1.ListNamedVolumesRequest{Name: v.name})
	req.Header().Set(skerryv1.HeaderAgent, v.agent)
	res, err := l.NamedVolumes.ListNamedVolumes(ctx, req)
	if err != nil {
		return err
	}
	if len(res.Msg.GetVolumes()) == 0 {
		return p.put(ctx, v, "")
	}
	return p.put(ctx, v, pilot)
}

// adoptFile turns File into records, and removes it.
func (p *PilotVolumes) adoptFile(ctx context.Context) error {
	unlock, err := p.changing.Lock(ctx, "")
	if err != nil {
		return err
	}
	defer unlock()
	data, err := os.ReadFile(p.File)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var byPilot map[string]map[string]time.Time
	_ = json.Unmarshal(data, &byPilot) // those releases also read a damaged file as an empty one
	for pilot, volumes := range byPilot {
		for key := range volumes {
			agent, name, _ := strings.Cut(key, "/")
			v := pilotVolume{agent, name}
			if !isRecordName(name) || recordedPilot(p.Store.Read(), v) != "" {
				continue
			}
			if err := p.recordArrival(ctx, v, pilot); err != nil {
				return err
			}
		}
	}
	return os.Remove(p.File)
}
