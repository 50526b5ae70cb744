package console

import (
	"context"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// deviceRowsPerPage keeps a page of 16-device hosts under 200 kB.
	deviceRowsPerPage = 20
	// runnerWait keeps one hung runner from delaying the whole map.
	runnerWait = 3 * time.Second
)

// deviceRow has one runner's devices, or why they are missing.
type deviceRow struct {
	Runner string
	List   *skerryv1.ListDevicesResponse
	Err    error
}

type devicesData struct {
	Rows []deviceRow
	Down []string
	Next string
}

func devicesPage(v *visit) (any, error) {
	list, err := call(v, v.api.runners.ListRunners, &skerryv1.ListRunnersRequest{})
	if err != nil {
		return nil, err
	}
	var d devicesData
	runners := slices.DeleteFunc(matching(v, list.Runners), func(r *skerryv1.Runner) bool {
		if r.State != skerryv1.RunnerUp {
			d.Down = append(d.Down, r.Name)
		}
		return len(r.Devices) == 0
	})
	if runners, d.Next, err = pageOf(v, runners, deviceRowsPerPage); err != nil {
		return nil, err
	}
	d.Rows = make([]deviceRow, len(runners))
	var calls sync.WaitGroup
	for i, r := range runners {
		calls.Go(func() { d.Rows[i] = devicesOf(v, r.Name) })
	}
	calls.Wait()
	return d, nil
}

func devicesOf(v *visit, runner string) deviceRow {
	ctx, cancel := context.WithTimeout(v.Context(), runnerWait)
	defer cancel()
	res, err := v.api.npu.ListDevices(ctx, connect.NewRequest(&skerryv1.ListDevicesRequest{Runner: runner}))
	if err != nil {
		return deviceRow{Runner: runner, Err: err}
	}
	return deviceRow{Runner: runner, List: res.Msg}
}
