package fsm

import (
	"time"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/oldids"
)

// This file decides whether a request with an old id is new. See "What is forgotten" in doc.go.

// forgotten reports whether a request with this id, which the window of its identifier does not hold, may have been applied and
// then forgotten. rec may be nil.
func (s *Shard) forgotten(key Key, rec *instanceRecord, id string) bool {
	ms, timed := requests.TimeOf(id)
	switch {
	case !timed:
		return false
	case ms == 0, rec != nil && rec.window.MayHaveForgotten(id, ms):
		return true
	case !s.retention.mayLack(ms, s.machine.now):
		return false
	case s.machine.level < feature.OldRequests, hasSubstitute(rec, id):
		return true
	}
	at, gone := ms*int64(time.Millisecond), &s.retention.gone
	if in := rec.instance(); in != nil && in.createdAt < at { // the identifier has had this window ever since
		return false
	}
	return at <= gone.Through || gone.Lists(goneHash(key), groupOf(key), at)
}

// mayLack reports whether a time in a request id, in Unix milliseconds, is so old that the shard need not remember the request.
func (r *requestRetention) mayLack(ms, now int64) bool {
	const milli = int64(time.Millisecond)
	return r.forgotten > 0 && ms <= r.forgotten/milli || now/milli-ms >= r.requestWindow().Milliseconds()
}

// hasSubstitute reports whether the Go client has sent a request under another id, after an earlier level had refused it for its age.
// r may be nil.
func hasSubstitute(r *instanceRecord, id string) bool {
	if r == nil {
		return false
	}
	_, found := r.window.Find(oldids.SubstituteID(id))
	return found
}

func goneHash(key Key) uint32 { return uint32(requests.HashOf(requests.Delete, key.Namespace, key.ID)) }

// rememberExpiredIDs notes the request ids that the shard forgets with a tombstone.
func (s *Shard) rememberExpiredIDs(r *instanceRecord) {
	if s.machine.level < feature.OldRequests {
		return
	}
	newest := lastRequestTime(r)
	if !r.positions.anyLocal() { // such a position also stands for requests that the window never held
		newest = min(newest, r.newestID())
	}
	s.retention.gone.Add(goneHash(r.key), newest, s.machine.now)
}

// rememberErasedIDs notes the request ids that an erasure is about to remove. It keeps only the group of the identifier. rec may be nil.
func (s *Shard) rememberErasedIDs(key Key, rec *instanceRecord) {
	if s.machine.level < feature.OldRequests {
		return
	}
	var newest, beforeReset int64
	if rec != nil {
		newest, beforeReset = rec.newestID(), s.idFromBeforeReset(rec)
		if rec.positions.anyLocal() {
			newest = max(newest, s.machine.now)
		}
	}
	for _, st := range s.heldBy(key).all() {
		ms, _ := requests.TimeOf(st.cmd.GetRequestId())
		newest = max(newest, min(ms, maxTime/int64(time.Millisecond))*int64(time.Millisecond))
	}
	newest = min(newest, s.machine.now+int64(maxFastClock))
	s.retention.gone.Add(groupOf(key), max(newest, beforeReset), s.machine.now)
}

// assumeForgotten is for the state of an earlier level or of a backup, which does not say whose requests it had forgotten by a time.
func (s *Shard) assumeForgotten(at int64) {
	r := &s.retention
	r.gone.Through = max(r.gone.Through, r.forgotten, at-int64(r.requestWindow()))
	for _, batch := range s.erasedBeginnings.batches {
		r.gone.Through = max(r.gone.Through, batch.GetTime())
	}
}

// unused reports whether the shard has never had an instance, and has taken over no state that may have had one.
func (s *Shard) unused() bool {
	inherits := s.splitHistory.origin != nil || s.restore.state != nil
	return !inherits && len(s.judge.specs) == 0 && s.judge.reports.Last() == 0
}
