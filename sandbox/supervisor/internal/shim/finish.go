package shim

import (
	"strings"
	"time"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// pipeLimit bounds the wait for the pipes' end once every process is dead. It
// only ever passes if something outside the sandbox got hold of a pipe.
const pipeLimit = 2 * time.Second

// drain takes the last output. held means that something may still hold the pipes.
func (p *process) drain(held bool) {
	if p.pump != nil && !p.pump.finish(held) {
		p.notes = append(p.notes, "an output pipe was still held open after the end of all processes")
	}
}

// verdict returns that of a command. It names a kill for memory that did not end the command,
// because a process pool may wait for its lost worker.
func (p *process) verdict(usage wire.Usage) wire.Exit {
	exit := p.out.verdict()
	exit.Usage = usage
	if p.out.oomKills.All > 0 && exit.Kind != wire.KindOOMKilled {
		p.notes = append(p.notes, oomKilled(p.out.oomKills).Detail)
	}
	return exit
}

// record completes a verdict and writes it. By now no process of the command is alive.
func (p *process) record(exit wire.Exit) error {
	p.network.close()
	p.holder.end(exit)
	exit.Started, exit.Ended, exit.LeftoverProcesses = p.started, p.ended, p.out.leftover
	exit.HostMemory, exit.InitPID = p.out.oomKills.Host > 0, p.identity.Init.PID
	if p.input != nil {
		p.input.shut()
		exit.InputBytes = p.input.total
	}
	if p.log != nil {
		if err := p.log.Close(); err != nil {
			p.notes = append(p.notes, "part of the output could not be kept: "+err.Error())
		}
		exit.Log = p.log.Snapshot()
	}
	exit.Detail = joinDetail(exit.Detail, p.notes)
	p.server.close()
	return execdir.WriteExit(p.dir, exit, p.exitFile)
}

// result follows record. Its Exit is empty if the start failed before there was a file for it.
func (p *process) result() wire.Result {
	r := wire.Result{Exit: p.exitFile.Published()}
	if p.log != nil {
		r.Frames = p.log.Short()
	}
	return r
}

func joinDetail(detail string, notes []string) string {
	if detail != "" {
		notes = append([]string{detail}, notes...)
	}
	return strings.Join(notes, "; ")
}
