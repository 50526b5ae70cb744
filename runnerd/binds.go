package runnerd

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"skerry.internal/config"
	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/runnerd/internal/host/binds"
)

// Binds says which of their own directories the users of skerry docker can mount; see docs/guides/bind-mounts.md#allow-binds-on-a-shared-runner-admins.
type Binds struct {
	// Directories in which a bind's source must be, such as /home. With none, a root daemon allows no binds, and another
	// daemon allows its own user all.
	Trees []string `yaml:"trees"`
	// Further paths that no bind shows. data_dir and the files of credentials in this configuration are always hidden.
	Hide []string `yaml:"hide"`
	// First of 2^30 host IDs that nothing else uses. A root daemon gives each user 65,536 of them, which own what a
	// container's other users create in a bind. 0 means 2200000000.
	FirstID uint32 `yaml:"first_id"`
}

const defaultFirstBindID = 2_200_000_000

func (c Config) validateBinds() error {
	for key, paths := range map[string][]string{"trees": c.Binds.Trees, "hide": c.Binds.Hide} {
		if i := slices.IndexFunc(paths, func(name string) bool { return !filepath.IsAbs(name) }); i >= 0 {
			return &config.FieldError{Field: fmt.Sprintf("binds.%s[%d]", key, i), Problem: "is not an absolute path", Remedy: "give one, such as /home"}
		}
	}
	if c.Binds.FirstID != 0 && c.firstBindID() == 0 {
		return &config.FieldError{Field: "binds.first_id", Remedy: "use the default, 0",
			Problem: "must start 2^30 IDs between 65536 and 4294967294, outside agent_uids, the IDs of images, /etc/subuid and /etc/subgid"}
	}
	return nil
}

func (c Config) bindWarnings() (all []string) {
	for i, tree := range c.Binds.Trees {
		if _, err := os.Stat(tree); err != nil {
			all = append(all, fmt.Sprintf("binds.trees[%d]: %v; correct the path, or binds from there are copied", i, err))
		}
	}
	return all
}

// firstBindID returns 0 if the ids are taken.
func (c Config) firstBindID() int {
	first := uint64(cmp.Or(c.Binds.FirstID, defaultFirstBindID))
	images := UIDs{uint32(c.firstImageID()), cmp.Or(c.Images.IDCount, defaultIDCount)}
	if !c.idsAreFree(first, binds.IDCount) || images.overlaps(first, binds.IDCount) {
		return 0
	}
	return int(first)
}

func (c Config) bindSettings() binds.Settings {
	s := binds.Settings{Private: slices.Concat(hostbind.InConfig(c), c.Binds.Hide), FirstID: c.firstBindID()}
	for _, tree := range c.Binds.Trees {
		s.Trees = append(s.Trees, resolved(tree))
	}
	if len(s.Trees) == 0 && os.Getuid() != 0 {
		s.Trees = []string{"/"}
	}
	for _, v := range c.Volumes {
		if v.Writable {
			s.Volumes = append(s.Volumes, v.Path)
		}
	}
	return s
}
