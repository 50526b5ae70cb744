package history

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type record = skerryv1.InstanceRecord

// merge returns the later version, with what only the other knows. current may be nil.
func merge(current, update *record) *record {
	if current == nil {
		return update
	}
	newer, older := current, update
	if compare(update, current) > 0 {
		newer, older = update, current
	}
	out := proto.CloneOf(newer)
	out.Replaced = out.Replaced || older.Replaced
	out.StartTimes = cmp.Or(out.StartTimes, older.StartTimes)
	out.Emulated = cmp.Or(out.Emulated, older.Emulated)
	out.EmulatedTimeouts, out.EmulatedKills = max(out.EmulatedTimeouts, older.EmulatedTimeouts), max(out.EmulatedKills, older.EmulatedKills)
	out.Suspicions = ending.MergeSuspicions(out.Suspicions, older.Suspicions...)
	if f := older.Fault; f != nil && (out.Fault == nil || f.Time.AsTime().Before(out.Fault.Time.AsTime())) {
		out.Fault = f
	}
	return out
}

// compare orders versions. A moved instance has an equal one, and so keeps the runner that ran it.
func compare(a, b *record) int { return a.Changed.AsTime().Compare(b.Changed.AsTime()) }

// successor returns the lowest version above that of r. A runner's next change is higher.
func successor(r *record) *timestamppb.Timestamp {
	return timestamppb.New(r.Changed.AsTime().Add(time.Nanosecond))
}

// fromRunner is merge for a runner's own record, which also replaces an assumed end.
func fromRunner(current, update *record) *record {
	if current != nil && compare(update, current) <= 0 && current.Assumed {
		update = proto.CloneOf(update)
		update.Changed = successor(current)
	}
	return merge(current, update)
}

// closed gives a record an end, unless it has one. It accepts nil.
func closed(r *record, now time.Time, cause, detail string) *record {
	if r == nil || r.Stopped != nil {
		return r
	}
	r = proto.CloneOf(r)
	r.Stopped, r.Changed, r.Assumed = timestamppb.New(now), successor(r), ending.IsFault(cause)
	r.EndOwner, r.EndCause, r.Detail = ending.Owner(cause), cause, detail
	return r
}

// faultOf also covers an assumed end, which is not stored as a fault because it can be undone.
func faultOf(r *record) *skerryv1.InstanceFault {
	if r.GetFault() == nil && r.GetAssumed() {
		return &skerryv1.InstanceFault{Cause: r.EndCause, Detail: r.Detail, Time: r.Stopped}
	}
	return r.GetFault()
}
