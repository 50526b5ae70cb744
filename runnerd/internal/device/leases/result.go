package leases

import (
	"errors"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/apiretry"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/lease"
	"skerry.internal/internal/linux/linuxsignal"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// refusal lets the caller repeat its request if the cause will pass. A paused one does so when it continues.
func refusal(err error) lease.Reply {
	text := err.Error()
	if e, ok := errors.AsType[*connect.Error](err); ok {
		text = e.Message()
	}
	if apiretry.Repeatable(err) || problem.Of(err).GetReason() == problem.InstanceNotRunning {
		return lease.Reply{Waiting: "the cluster: " + text}
	}
	return lease.Reply{End: &lease.End{Code: lease.CodeFailed, Text: text}}
}

// result has the command's status only if it ended by itself, and the cluster did not spoil it (I12).
func result(v *skerryv1.Verdict, stage lease.Stage) lease.Reply {
	end := lease.End{Code: lease.CodeFailed}
	switch kind := v.GetKind(); {
	case stage == lease.Queue && kind == skerryv1.VerdictExited && v.GetExitCode() == lease.CodeNoDevice:
		return lease.Reply{Expired: true}
	case ending.Notice(v) != "":
		end.Text = "the command was " + ending.Notice(v)
	case stage == lease.Queue:
		end.Text = "the command did not start (" + kind + ")"
	case kind == skerryv1.VerdictExited:
		end.Code = int(v.GetExitCode())
	case kind == skerryv1.VerdictSignaled:
		end.Signal = linuxsignal.Number(v.GetSignal())
	case kind == skerryv1.VerdictTimedOut: // its hint names a field of the API
		return lease.Reply{End: &lease.End{Code: lease.CodeKilled, Text: v.GetDetail() + "; to allow more, use --timeout"}}
	default:
		end.Code, end.Text = lease.CodeKilled, "the command was stopped ("+kind+")"
	}
	parts := slices.DeleteFunc([]string{end.Text, v.GetDetail(), v.GetHint()}, func(text string) bool { return text == "" })
	end.Text = strings.Join(parts, "; ")
	return lease.Reply{End: &end}
}
