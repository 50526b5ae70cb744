//go:build long

package slurm

import (
	"strconv"
	"testing"

	"skerry.internal/e2e/internal/releasetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// releaseWithPools is a commit of e2e/compat/testdata/releases.
const releaseWithPools = "1f05f35a9ac5ae7872322e3f2b185c95a2e6a40f"

// These are the steps of docs/operate/upgrade.md. The user's bin has links to a release's directory.
func TestSlurmFaultUpgradeWithRunningPilots(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		install        string
		replacesQueued bool
	}{
		"new directory": {"ln -sf " + binDir + "/* bin/", true},
		"in place":      {"install -m 755 " + binDir + "/* old/", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := releasedSite(t)
			execution := s.run("ann sh --background 'echo before >file; until test -e go; do sleep 0.1; done; echo after >>file'")
			s.await("ann file cat --live file | grep before")
			instance := s.run("ann instance start --timeout 10m")
			s.run("ann sh --instance " + instance + " 'echo kept >~/note'")
			running, queued := s.runningAndQueued()

			s.run(c.install)
			s.killCoordinator()
			s.startCoordinator()
			s.killStore()
			s.startStore()
			s.await("ann sh --concurrent 'cat file' | grep before") // the old provisioner and pilot with new daemons
			s.killProvisioner()
			s.provision()
			if c.replacesQueued {
				s.ended(queued.Name, "OUTDATED")
			}
			s.execution(execution, skerryv1.StateRunning)
			s.want("ann sh --instance "+instance+" 'cat ~/note'", "kept")
			s.want("ann sh --instance $(ann instance start --timeout 10m) 'echo new'", "new")
			s.run("ann sh --concurrent 'touch go'")
			s.succeeded(execution)
			stillRunning, nowQueued := s.runningAndQueued()
			if stillRunning.Name != running.Name || (nowQueued.Name != queued.Name) != c.replacesQueued {
				t.Fatalf("the pilots %s and %s became %s and %s", running.Name, queued.Name, stillRunning.Name, nowQueued.Name)
			}

			s.run("skerry pool stop " + running.Name + "; ann instance stop $(ann instance list | grep -o 'in_[a-z0-9]*')")
			s.ended(running.Name, "CANCELLED")
			s.want("ann sh --wait 4m 'cat file'", "before\nafter")
			s.await("ann instance resume " + instance)
			s.want("ann sh --instance "+instance+" 'cat ~/note'", "kept")
			s.run("cmp " + binDir + "/runnerd /proc/" + strconv.Itoa(s.daemon()) + "/exe")
		})
	}
}

// releasedSite runs the programs of releaseWithPools. Its pool wants two pilots, and the node has room for one.
func releasedSite(t *testing.T) *site {
	c := newCluster(t, "")
	c.root("install -d " + c.home + "/{old,bin}; install -m 755 " + releasetest.Binaries(t, "../..", releaseWithPools) + "/{skerry,skerry-dev,coordinator,runnerd*} " + c.home + "/old")
	c.root("chown -R " + strconv.Itoa(c.uid) + " " + c.home)
	c.run("ln -s ~/old/* bin/")
	s := siteOf(c)
	s.configure(lasting + ", cpus: 3, memory: 4G, min: 2, max: 2")
	s.provision()
	return s
}

func (s *site) runningAndQueued() (running, queued *skerryv1.Pilot) {
	s.t.Helper()
	s.untilPool("a running and a queued pilot", func(pool *skerryv1.Pool) bool {
		byState := map[string]*skerryv1.Pilot{}
		for _, p := range pool.Pilots {
			byState[p.Job.GetState()] = p
		}
		running, queued = byState["RUNNING"], byState["PENDING"]
		return running != nil && queued != nil
	})
	return running, queued
}
