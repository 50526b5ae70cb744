//go:build campaign

package slurm

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"syscall"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// Each episode checks one of a lent image's parts, so that first reads continue through the round.
	parts, partSize = 64, 160 << 10
	// damageMark starts the parts that the fault "damaged chunk" changes.
	damageMark = "a part for the damaged chunk"
)

// loanFaults hit the permanent runners while they load the round's image on demand from the storage runner.
func (c *campaign) loanFaults() []fault {
	return []fault{
		{name: "on demand, killed source", lent: true, cause: c.onBorrower(func(*permanent) {
			c.killStore()
			time.Sleep(5 * time.Second)
			c.startStore()
		})},
		{name: "on demand, damaged chunk", lent: true, cause: c.onBorrower(func(*permanent) {
			suitetest.DamageStore(c.t, c.home+"/store/cas", func(stored []byte) bool { return bytes.Contains(stored, []byte(damageMark+c.lentTag)) })
		})},
		{name: "on demand, full disk", lent: true, marks: []string{ending.HostDisk}, cause: c.onBorrower(func(r *permanent) {
			c.reload(r, "s/background_copy: false/background_copy: true/")
			c.root(fmt.Sprintf("cd %s/%s; fallocate -l 16G filler || true; sleep 10; rm filler", c.home, r.name))
		})},
		{name: "on demand, daemon restart", lent: true, cause: c.onBorrower(func(r *permanent) {
			r.kill()
			time.Sleep(5 * time.Second)
			c.startRunner(r)
		})},
	}
}

// lend gives an image to the storage runner. The other runners borrow until end is called.
func (c *campaign) lend(tag string) (end func()) {
	c.lentTag = tag
	for _, r := range c.runners {
		c.reload(r, "s/on_demand_min_bytes: 32M/on_demand_min_bytes: 0/; s/background_copy: true/background_copy: false/")
	}
	c.run("ann image pull --runner store " + c.registry.Host + "/" + tag)
	return func() {
		for _, r := range c.runners {
			c.reload(r, "s/on_demand_min_bytes: 0/on_demand_min_bytes: 32M/; s/background_copy: false/background_copy: true/")
		}
	}
}

func partFiles(tag string) (files []imagetest.File) {
	for n := range parts {
		data, name := make([]byte, partSize), fmt.Sprint("data/part", n)
		_, _ = rand.Read(data)
		if n%4 == 0 {
			copy(data, damageMark+tag)
		}
		files = append(files, imagetest.Text(name, 0o644, string(data)), imagetest.Text(name+".sum", 0o644, fmt.Sprintf("%x  /%s\n", sha256.Sum256(data), name)))
	}
	return append(files, imagetest.Text("data/check", 0o644, fmt.Sprintf("sha256sum -c /data/part$((SRANDOM %% %d)).sum >/dev/null", parts)))
}

func (c *campaign) reload(r *permanent, edit string) {
	c.run("sed -i '" + edit + "' " + r.name + ".yaml")
	c.check(r.process.Signal(syscall.SIGHUP))
}

func (c *campaign) onBorrower(f func(*permanent)) func() string {
	return c.onRunner(func(r *permanent) {
		list := &skerryv1.ListImagesResponse{}
		c.json("ann image list --json "+c.registry.Host+"/"+c.lentTag, list)
		if len(list.Images) != 1 || !slices.Contains(list.Images[0].IncompleteOn, r.name) {
			c.t.Errorf("%s does not load the image on demand: %v", r.name, list)
		}
		f(r)
	})
}
