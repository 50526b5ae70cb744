package instancestate

import (
	"cmp"
	"encoding/json"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/linux/layer"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/runnerd/internal/instance/healthcheck"
)

// Record is the whole state of an instance. It is read-only once an instance has it.
type Record struct {
	Status *skerryv1.Instance `json:"-"`
	Launch live.Launch        `json:"launch"`
	Main   Main               `json:"main,omitzero"`
	// Chips are those that its own sandbox holds. Launch.Devices has the latest run's lease.
	Chips Chips `json:"chips,omitzero"`
	// Check is nil without a health check.
	Check *healthcheck.Check `json:"check,omitempty"`
	// Request is the hash of the request that the idempotency key belongs to.
	Request []byte `json:"request,omitempty"`
	Epoch   uint64 `json:"epoch,omitempty"`
	// ResumeKey is the latest idempotency key of a resume.
	ResumeKey string `json:"resume_key,omitempty"`
	// LeaseToken is the id of the token for which its processes lease devices.
	LeaseToken string `json:"lease_token,omitempty"`
	// Group is the id of its group, or "". Volumes names the volume of each scratch mount. With those, neither changes.
	Group   string   `json:"group,omitempty"`
	Volumes []string `json:"volumes,omitempty"`
	// LastNumber is the one that it had in an earlier group, and gets again if that is free.
	LastNumber uint8 `json:"last_number,omitempty"`
	// HadProxy is set if the latest run had a policy before a Connect, and so can use the proxy.
	HadProxy bool `json:"had_proxy,omitempty"`
	// Named has the named volume of each further mount in InstanceSandbox.Scratch. It does not change either.
	Named  []string `json:"named,omitempty"`
	Copies Copies   `json:"copies,omitzero"`
	// Created is set once the layer exists.
	Created bool `json:"created,omitempty"`
	// FirstRun is set from then until that run has ended.
	FirstRun bool `json:"first_run,omitempty"`
	// Preparing is set from the beginning of a run until Spawning. Any files of a supervisor are then an earlier run's.
	Preparing bool `json:"preparing,omitempty"`
	// Base is the hidden image with the files that the instance brought from another runner.
	Base string `json:"base,omitempty"`
	// Brought is their size. Quotas count it as an image's, so only Public adds it to the layer's.
	Brought uint64 `json:"brought,omitempty"`
	// DiskLimit, unless 0, replaces the runner's limit.
	DiskLimit int64 `json:"disk_limit,omitempty"`
	// Copied is what a copy of the image takes. It counts against neither the limit nor a quota.
	Copied Size `json:"copied,omitzero"`
	// Allowed is what an instance that was stopped for its size may have when it is resumed.
	Allowed Size `json:"allowed,omitzero"`
	// StoppedBy is the cause of the cluster's request to stop the latest run, for a daemon that finds only the verdict.
	StoppedBy string `json:"stopped_by,omitempty"`
	// HadEmulatedCommand is set once one other than the main process has ended. It is stored with the next change.
	HadEmulatedCommand bool `json:"had_emulated_command,omitempty"`
	// HadCommand is set once a command of the latest run, other than the main process, has ended.
	HadCommand bool `json:"had_command,omitempty"`
	// Deleting hides an instance whose files are being removed.
	Deleting bool `json:"deleting,omitempty"`

	// The journal does not store these. retryAt is when Tick may act again.
	Run     Run `json:"-"`
	retryAt time.Time
}

// Run is the part of a record that lasts from one start to the next stop.
type Run struct {
	// First is set if the instance has never had a supervisor before this one.
	First bool
	// Accepting is set once the sandbox accepts commands.
	Accepting bool
	// Releasing is set while the release of a held main process is being saved.
	Releasing bool
	// Freezing is set during a pause or a snapshot, and Freezes counts those.
	Freezing bool
	Freezes  int
	// Renewal is the argument of SetDeadline.
	Renewal time.Duration
	// Fault is the cause of this run's first fault, or "".
	Fault string
	// Stop is the first request to stop, or nil.
	Stop  *supervised.Stop
	watch stopwatch
	// End is nil until the sandbox has exited.
	End *End
}

// stored is the format in the journal.
type stored struct {
	// Encoded is the skerryv1.Instance.
	Encoded []byte `json:"status"`
	Record
}

// Encode returns what the journal stores.
func (r *Record) Encode() ([]byte, error) {
	status, err := proto.Marshal(r.Status)
	if err != nil {
		return nil, err
	}
	return json.Marshal(stored{status, *r})
}

// Decode reverses Encode.
func Decode(body []byte) (*Record, error) {
	s := stored{Record: Record{Status: &skerryv1.Instance{}}}
	if err := json.Unmarshal(body, &s); err != nil {
		return nil, err
	}
	return &s.Record, proto.Unmarshal(s.Encoded, s.Status)
}

// Public returns a copy of the status, as callers see it.
func (r *Record) Public() *skerryv1.Instance {
	status := proto.CloneOf(r.Status)
	status.DiskBytes += r.Brought
	if r.Live() && r.HasPolicy() && !r.Launch.Direct {
		status.ProxyOnly = cmp.Or(status.ProxyOnly, "an older version of Skerry started the instance; stop and resume it")
	}
	return status
}

// Is reports whether the instance has a state.
func (r *Record) Is(state string) bool { return r.Status.State == state }

// Live reports whether the instance has a sandbox, or is about to.
func (r *Record) Live() bool {
	return r.Is(skerryv1.InstanceStarting) || r.Is(skerryv1.InstanceRunning) || r.Is(skerryv1.InstancePaused)
}

// MayHaveSupervisor reports whether a new daemon must look for the supervisor of a live instance.
func (r *Record) MayHaveSupervisor() bool { return r.Created && !r.Preparing }

// Continues reports whether it is live, and no stop was requested.
func (r *Record) Continues() bool { return r.Live() && r.Run.Stop == nil }

// Stored reports whether a storage runner keeps it. It then has no layer, mounts or group, and its files are in Base.
func (r *Record) Stored() bool { return r.Status.FromPool != "" }

// HasPolicy reports whether it has a network policy that uses the gateway.
func (r *Record) HasPolicy() bool {
	return r.Launch.Network != "" && r.Launch.Network != skerryv1.NetworkNone && !r.Launch.HostNetwork
}

// ImageID returns the image below the writable layer, or "".
func (r *Record) ImageID() string { return cmp.Or(r.Base, r.Status.ImageId) }

// Root is the zero value until the image is known.
func (r *Record) Root() layer.Root { return r.Launch.Instance.Sandbox.Root }
