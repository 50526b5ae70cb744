package containers

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/vendors"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ChipMode says who leases a container's chips.
type ChipMode string

const (
	// chipsAuto is chipsExec for --gpus or a CDI name with an idle main process, and otherwise chipsContainer.
	chipsAuto      ChipMode = "auto"
	chipsContainer ChipMode = "container"
	chipsExec      ChipMode = "exec"

	// chipsLabel replaces the listener's mode for one container.
	chipsLabel = "skerry.chips"
)

// ParseChipMode takes "" for auto.
func ParseChipMode(text string) (ChipMode, error) {
	mode := cmp.Or(ChipMode(text), chipsAuto)
	if mode != chipsAuto && mode != chipsContainer && mode != chipsExec {
		return "", fmt.Errorf("%.64q is not a mode; use container, exec or auto", text)
	}
	return mode, nil
}

// addChips follows mergeImage.
func (d *draft) addChips(imageEnv []string) error {
	asked, err := vendors.Parse(&d.HostConfig, d.Env, variables(imageEnv))
	if err != nil {
		return err
	}
	d.Chips, d.ChipKind, d.warnings = asked.Count, asked.Kind, append(d.warnings, asked.Warnings...)
	if d.ChipMode, err = ParseChipMode(cmp.Or(d.Config.Labels[chipsLabel], string(d.t.cfg.Chips))); err != nil {
		return invalid("the label %s: %v", chipsLabel, err)
	}
	switch {
	case d.Chips == 0 || d.ChipMode != chipsAuto:
	case asked.Kind != "" || !keepsAlive(d.argv()):
		d.ChipMode = chipsContainer
	default:
		d.logOnly("A container with --gpus and an idle main process has chips only during each exec. To choose, use skerry docker --chips, or the label %s.", chipsLabel)
	}
	return d.addLeaseGrant()
}

func (d *draft) addLeaseGrant() error {
	text := cmp.Or(d.Config.Labels[instanceio.LabelLeaseNPU], fmt.Sprint(d.t.cfg.LeaseNPU))
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return invalid("the label %s: %.64q is not a number of chips; use one such as 1", instanceio.LabelLeaseNPU, text)
	}
	d.LeaseChips = uint32(n)
	switch h := &d.HostConfig; {
	case n == 0:
	case d.Chips > 0 && d.ChipMode == chipsContainer:
		d.warn("The container holds its chips, so it has no skerry-lease; to lease them instead, give it the label %s=%s", chipsLabel, chipsExec)
	case len(h.Tmpfs) > 0 || slices.ContainsFunc(h.Mounts, func(m mount.Mount) bool { return m.Type == mount.TypeTmpfs }):
		d.warn("Each command of skerry-lease gets its own empty tmpfs; keep the files that it needs elsewhere, such as in a volume")
	}
	return nil
}

// getsDriver reports whether the container has the files of the runner's driver.
func (d *draft) getsDriver() bool { return d.Chips > 0 || d.LeaseChips > 0 }

// holdForShell gives the chips to a shell that a client attaches to before its first start. It is not idle.
func (r *record) holdForShell() {
	if r.ChipMode == chipsAuto && !r.Requested && r.attached > 0 && r.Config.AttachStdin {
		r.ChipMode = chipsContainer
	}
}

func (r *record) leasesPerExec() bool {
	return r.Chips > 0 && (r.ChipMode == chipsExec || r.ChipMode != chipsContainer && keepsAlive(r.argv()))
}

func (r *record) addChipsTo(s *skerryv1.InstanceSpec) {
	s.NpuKind = r.ChipKind
	switch {
	case r.ChipMode == chipsContainer:
		s.Npu = r.Chips
	case !r.leasesPerExec(): // an earlier release may have sent this spec already
		s.Main.Npu = r.Chips
	}
	if s.Npu == 0 {
		s.LeaseNpu = r.LeaseChips
	}
}

// lacksChips reports whether no runner or pool has the chips that a start has asked for.
func lacksChips(err error) bool {
	p := problem.Of(err)
	return p.GetReason() == problem.NoRunner && p.GetField() == "npu"
}

// explainChips gives such a refusal the words and the status that Docker has on a host without the devices.
func (r *record) explainChips(err error) error {
	if !lacksChips(err) {
		return err
	}
	why := strings.TrimPrefix(protocol.Message(err), "npu: ")
	switch h := r.HostConfig; {
	case len(h.DeviceRequests) > 0:
		why = fmt.Sprintf("could not select device driver %q with capabilities: %v: %s", h.DeviceRequests[0].Driver, h.DeviceRequests[0].Capabilities, why)
	case len(h.Devices) > 0:
		why = fmt.Sprintf("error gathering device information while adding custom device %q: no such file or directory: %s", h.Devices[0].PathOnHost, why)
	}
	return protocol.Errorf(http.StatusInternalServerError, "%s", why)
}

// forOlderRunner returns the request with which a runner that refused it served --gpus, or nil.
func forOlderRunner(req *skerryv1.StartInstanceRequest, refusal error) *skerryv1.StartInstanceRequest {
	p := problem.Of(refusal)
	if req.Spec.Npu == 0 || req.Spec.NpuKind != "" || p.GetReason() != problem.Unsupported || p.GetField() != "spec.npu" && p.GetField() != "filesOnly" {
		return nil
	}
	req = proto.CloneOf(req)
	req.Spec.Main.Npu, req.Spec.Npu, req.FilesOnly = req.Spec.Npu, 0, false
	return req
}

var idlePattern = lazyre.New(`(^|[ /])(sleep \S+|tail -[fF] /dev/null)$|^(\S+ (-- |-l?c )?)?(\S*/)?((ba)?sh|cat)$`)

// keepsAlive reports whether a main process only keeps its container running for execs.
func keepsAlive(argv []string) bool {
	command := strings.Join(argv, " ")
	return idlePattern.MatchString(command) && !strings.ContainsAny(command, ";&|\n")
}
