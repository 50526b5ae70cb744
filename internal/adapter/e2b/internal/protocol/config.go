package protocol

import (
	"net/http"
)

// Config is what the operator decides about sandboxes.
type Config struct {
	Network          string              `yaml:"network"`
	Runner           string              `yaml:"runner"`
	Domain           string              `yaml:"domain"`
	PublicPreviews   bool                `yaml:"public_previews"`
	ImageMetadataKey string              `yaml:"image_metadata_key"`
	Templates        map[string]Template `yaml:"templates"`
	// ReadyWait is the default of the metadata skerry.ready_wait, unless it is 0.
	ReadyWait uint16 `yaml:"ready_wait_seconds"`
	// LeaseNPU is the default of the metadata skerry.lease_npu.
	LeaseNPU uint32 `yaml:"lease_npu"`
	// Run is the value of the label ending.LabelRun, or "".
	Run string `yaml:"-"`
}

// Template says how a sandbox starts. The operator configures it, or an agent builds it.
type Template struct {
	// ID is the name that the SDKs are told. Empty means the requested one.
	ID string `yaml:"-"`
	// Build is the id of a build or snapshot, and empty for other templates.
	Build string `yaml:"-"`
	// Image is empty for the host's system.
	Image       string  `yaml:"image"`
	Environment string  `yaml:"environment"`
	CPUs        float64 `yaml:"cpus"`
	Memory      string  `yaml:"memory"`
	// User defaults to DefaultUser, and Workdir to that user's home.
	User    string `yaml:"user"`
	Workdir string `yaml:"workdir"`
	// Env has the variables of a snapshot of the host's system, which its instances do not apply.
	Env map[string]string `yaml:"-"`
	// Start runs in the background at each start, and Ready is repeated until it succeeds.
	Start string `yaml:"start"`
	Ready string `yaml:"ready"`
	// StartUser and StartDir replace User and Workdir for those two, unless they are empty.
	StartUser string `yaml:"-"`
	StartDir  string `yaml:"-"`
}

// BaseURL returns the listener's URL as the caller sees it.
func BaseURL(r *http.Request) string {
	if r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https" {
		return "https://" + r.Host
	}
	return "http://" + r.Host
}
