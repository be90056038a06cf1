package judge

import (
	"time"

	"github.com/spexio/spex/internal/verdict/timeline"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The changes that Debezium reads from one database arrive through a topic for each table, and their times may not tell their order. So a
// change brings its place in the database's log. Commands have one from feature.LogPlaces on.

func timelinePlace(p *typesv1.LogPlace) timeline.LogPlace {
	return timeline.LogPlace{Log: p.GetLog(), Major: p.GetMajor(), Minor: p.GetMinor()}
}

// CommitOf returns what a reading says about the commit of its step, which happened at the given time. r may be nil.
func CommitOf(r *typesv1.Reading, happened int64) timeline.Commit {
	return timeline.Commit{Database: shortChecksum(r.GetDatabase()), Time: happened, Place: timelinePlace(r.GetLogPlace())}
}

// commit is CommitOf for a stored step.
func (st *Step) commit() timeline.Commit {
	return timeline.Commit{Database: st.Database, Time: st.Happened(), Place: timelinePlace(st.Extra.GetLogPlace())}
}

// logLeavesOpen reports whether two steps are changes whose order only the log of their database could prove, and their places do not:
// one has none, they are in different logs, or their times contradict the places.
func (st *Step) logLeavesOpen(o *Step) bool {
	eitherTells := st.Extra.GetLogPlace() != nil || o.Extra.GetLogPlace() != nil
	if !eitherTells || !st.needsLogPlace() || !o.needsLogPlace() {
		return false
	}
	a, b := st.commit(), o.commit()
	if a.Place.Log != 0 && b.Place.Log != 0 {
		if _, known := a.CompareInLog(b); known || a.Database != b.Database {
			return false
		}
		if a.Place.Log == b.Place.Log {
			return true
		}
	}
	return max(a.Time-b.Time, b.Time-a.Time) <= timeline.MaxCommitDelay
}

// needsLogPlace reports whether the step is a change whose time is not known to be that of its commit. Below feature.LogPlaces, all that
// shows this is a whole second from one of several streams which each prove their own order.
func (st *Step) needsLogPlace() bool {
	if st.Extra.GetLogPlace() != nil {
		return true
	}
	ofOrderedStream := st.Extra.GetStream() != 0 && st.Source != 0 && st.Database == 0
	return ofOrderedStream && st.Happened()%int64(time.Second) == 0
}

// commitDelay returns how long after its time a change may have been committed. A whole second may be that in which its statement began,
// and the commit then lies between that and the arrival, of which the clock may be a second behind. The result is 0 for other steps.
func (st *Step) commitDelay() int64 {
	if st.Extra.GetLogPlace() == nil || st.Happened()%int64(time.Second) != 0 {
		return 0
	}
	return min(max(st.arrived()-st.Happened(), 0)+int64(time.Second), timeline.MaxCommitDelay)
}

// mayHaveWaitedFor reports whether the step is a change that may have been committed after o, which has a later time and no place in a log.
func (st *Step) mayHaveWaitedFor(o *Step) bool {
	delay := st.commitDelay()
	if delay == 0 || o.Extra.GetLogPlace() != nil {
		return false
	}
	return st.Happened() <= o.Happened() && o.Happened() <= st.Happened()+delay
}

// commitsLeaveOpen reports whether the order of two steps is not proved, since one is a change whose time may not be that of its commit.
func (st *Step) commitsLeaveOpen(o *Step) bool {
	if st.Extra.GetLogPlace() == nil && o.Extra.GetLogPlace() == nil {
		return false
	}
	return st.logLeavesOpen(o) || st.mayHaveWaitedFor(o) || o.mayHaveWaitedFor(st)
}

// CommittedBefore reports whether the requested step and the stored step st are changes of one database, and the requested one is from an
// earlier transaction.
func (req *StepRequest) CommittedBefore(st *Step) bool {
	next := Step{StepPayload: req.StepPayload, OrderEvidence: req.OrderEvidence}
	if req.Database == 0 || req.Database != st.Database {
		return false
	}
	return req.Precedes(st) && !next.sameTransaction(st) && !next.logLeavesOpen(st)
}
