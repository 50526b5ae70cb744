package npu

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// dies is a driver whose tool reads only whole cards, and only in sandboxes. It checks
// the rule that one sandbox at a time has a chip open.
type dies struct {
	*host
	t *testing.T

	guard sync.Mutex
	open  map[DeviceID]string
	alarm map[DeviceID]bool
	cards int
}

func (d *dies) Scan(context.Context) (Scan, error) { return Scan{Devices: slices.Clone(d.chips)}, nil }

func (d *dies) Needs(devices []Device) (needs Needs, _ error) {
	for _, dev := range devices {
		needs.Visible = append(needs.Visible, dev.ID)
	}
	return needs, nil
}

func (d *dies) Probe(dev Device) Probe {
	card := Probe{Read: func([]byte) Readings { return Readings{MemoryUsed: new(int64)} }, Judge: func(int, []byte) *Fault {
		d.guard.Lock()
		defer d.guard.Unlock()
		d.cards++
		if d.alarm[dev.ID] {
			return &Fault{Reason: ReasonUnhealthy}
		}
		return nil
	}}
	return Probe{Read: func([]byte) Readings { return Readings{} }, Judge: func(int, []byte) *Fault { return nil }, WholeCard: &card}
}

func (d *dies) use(who string, ids []DeviceID, length time.Duration) {
	for _, user := range []string{who, ""} {
		d.guard.Lock()
		for _, id := range ids {
			if user != "" && d.open[id] != "" {
				d.t.Errorf("%s opened %s, which %s has", who, id, d.open[id])
			}
			d.open[id] = user
		}
		d.guard.Unlock()
		if user != "" {
			time.Sleep(length) // simulated time
		}
	}
}

func onDies(t *testing.T, test func(*testing.T, *dies, *Keeper)) {
	synctest.Test(t, func(t *testing.T) {
		d := &dies{host: newHost(4), t: t, open: map[DeviceID]string{}, alarm: map[DeviceID]bool{}}
		k, err := NewKeeper(t.Context(), KeeperConfig{FreshFor: 10 * time.Second}, []Driver{d}, &memory{open: map[string]Grant{}}, func(_ context.Context, run Driver, dev Device) *Fault {
			needs, _ := run.Needs([]Device{dev})
			d.use("a probe", needs.Visible, time.Second)
			return run.Probe(dev).Judge(0, nil)
		}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		k.Start(func(string) bool { return true })
		defer k.Close()
		test(t, d, k)
	})
}

func TestI8ProbesOfACardLeaveLeasesAlone(t *testing.T) {
	for seed := range uint64(20) {
		onDies(t, func(t *testing.T, d *dies, k *Keeper) {
			var agents sync.WaitGroup
			for agent := range uint64(4) {
				agents.Go(func() {
					random := rand.New(rand.NewPCG(seed, agent))
					for n := range 20 {
						time.Sleep(time.Duration(random.IntN(15000)) * time.Millisecond) // simulated time
						id := fmt.Sprint(agent, "-", n)
						g, err := k.Acquire(t.Context(), request(id, 1+random.IntN(2)))
						if err != nil {
							t.Error(err)
							return
						}
						needs, _ := d.Needs(g.Devices)
						d.use(id, needs.Visible, time.Duration(random.IntN(5000))*time.Millisecond)
						_, _ = k.Conclude(t.Context(), id, Outcome(random.IntN(3)))
						k.Release(id)
					}
				})
			}
			agents.Wait()
			k.Close()
			if d.cards < 20 {
				t.Errorf("seed %d: only %d probes had a whole card", seed, d.cards)
			}
		})
	}
}

func TestAlarmOfADieOutlastsALeaseOfTheOther(t *testing.T) {
	onDies(t, func(t *testing.T, d *dies, k *Keeper) {
		d.guard.Lock()
		d.alarm["t0"] = true
		d.guard.Unlock()
		time.Sleep(time.Minute) // simulated time
		if g, err := k.Acquire(t.Context(), request("x", 3)); err != nil || g.Devices[0].ID != "t1" {
			t.Fatal(g, err)
		}
		time.Sleep(time.Hour) // simulated time
		if state := k.Devices()[0].State; state != StateWithdrawn {
			t.Errorf("the die is %s", state)
		}
	})
}
