package rpc

import (
	"cmp"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/image/imagestore"
)

// settings are the fields of Config that Reconfigure changes.
type settings struct {
	Networks                                          Networks
	Volumes                                           []*skerryv1.Volume
	MaxResources                                      execution.Resources
	ForwardIdle, DefaultTimeout, MaxTimeout, MaxGrace time.Duration
}

// Reconfigure changes Networks, Volumes, MaxResources, ForwardIdle, MaxGrace and the timeouts
// for later calls. Calls to it must not overlap.
func (s *Services) Reconfigure(change func(*Config)) {
	next := *cmp.Or(s.reloaded.Load(), &s.cfg)
	change(&next)
	s.reloaded.Store(&next)
	if next.Images != nil {
		imagestore.Inventory{Store: next.Images}.Feed().Changed() // a reload can also change images.allow
	}
}

func (s *Services) current() settings {
	c := cmp.Or(s.reloaded.Load(), &s.cfg)
	return settings{c.Networks, c.Volumes, c.MaxResources, c.ForwardIdle, c.DefaultTimeout, c.MaxTimeout, c.MaxGrace}
}

// reportLife is how long a report of the settings is reused. A reload ends that early.
const reportLife = time.Second

func (s *Services) settingsReport(maxAge time.Duration) *skerryv1.SettingsReport {
	if s.cfg.SettingsReport == nil {
		return nil
	}
	return s.cfg.SettingsReport(maxAge)
}
