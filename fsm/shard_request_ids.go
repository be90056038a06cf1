package fsm

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/spexio/spex/fsm/internal/judge"
	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/oldids"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// requestRetention has the cluster's settings that the shard follows, and the time of the newest request that the shard
// has forgotten because of these settings.
type requestRetention struct {
	// window is how long requests are remembered.
	window time.Duration
	// tombstones is how many tombstones the shard keeps; 0 means the default.
	tombstones uint64
	// forgotten is the newest time, in Unix nanoseconds, of requests that the shard has forgotten with their
	// tombstones. Before feature.ResetTime it only counts those that are within the window: the window has grown
	// since, or there were too many tombstones.
	forgotten int64
	// gone says whose requests the shard has forgotten, from feature.OldRequests on.
	gone oldids.DroppedWindows
}

func (r *requestRetention) requestWindow() time.Duration {
	if r.window == 0 {
		return DedupeWindow
	}
	return r.window
}

func (r *requestRetention) maxTombstones() int {
	if r.tombstones == 0 {
		return DefaultTombstones
	}
	return int(r.tombstones)
}

// mayLack reports whether a time in a request id, in Unix milliseconds, is so old that the shard need not remember the request.
func (r *requestRetention) mayLack(ms, now int64) bool {
	const milli = int64(time.Millisecond)
	return r.forgotten > 0 && ms <= r.forgotten/milli || now/milli-ms >= r.requestWindow().Milliseconds()
}

// forgetOutside counts every request as forgotten that is outside the window at a time. It is for a state that may not have
// noted which requests it forgot.
func (r *requestRetention) forgetOutside(now int64) {
	r.forgotten = max(r.forgotten, now-int64(r.requestWindow()))
}

// applyRetention adopts the settings of the cluster. If the request window becomes shorter, the shard forgets
// the requests outside it while it applies the next entries. If the window becomes longer, the shard cannot
// remember forgotten requests again, and continues to refuse them.
func (s *Shard) applyRetention(c *statev1.SetRetention) Result {
	set := Settings{ReportRetention: c.GetReports(), RequestWindow: time.Duration(c.GetRequestWindowNanos()), Tombstones: c.GetTombstones()}
	if err := set.Check(); err != nil {
		return Result{Err: err}
	}
	if s.machine.Level < feature.ResetTime {
		s.retention.forgetOutside(s.machine.Now)
	}
	s.retention.window, s.retention.tombstones = set.RequestWindow, set.Tombstones
	s.judge.Reports.Retain(set.ReportRetention)
	return Result{}
}

// Retention returns the settings that the shard follows. As in the command that set them, 0 stands for the
// default.
func (s *Shard) Retention() Settings {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return Settings{ReportRetention: s.judge.Reports.Numbers().Retention, RequestWindow: s.retention.window, Tombstones: s.retention.tombstones}
}

// Follows reports whether the shard has adopted the settings of the cluster.
func (s *Shard) Follows(cluster Settings) bool {
	cluster.SpecVersions, cluster.AutoSplit = 0, false
	cluster.TraceURL, cluster.SettleTime = "", 0
	return s.Retention() == cluster
}

// remember adds a request to the window of its identifier.
func (s *Shard) remember(w *requests.Window, e requests.Request) {
	w.Add(e, s.machine.Now, s.retention.requestWindow(), s.machine.Level >= feature.FastClocks)
}

// bodyOf returns the hashes of the body of a request, without and with the time of its event. From feature.Causes on,
// a repetition may have another event time: another replica of a program may repeat a report with the time of its
// own clock.
func (s *Shard) bodyOf(eventTime int64, hash func(time string) uint64) requests.Body {
	b := requests.Body{Timed: hash(strconv.FormatInt(eventTime, 10))}
	if b.Hash = b.Timed; eventTime != 0 && s.machine.Level >= feature.Causes {
		b.Hash = hash("0")
	}
	return b
}

func (s *Shard) stepBody(c *statev1.Step) requests.Body {
	return s.bodyOf(c.GetEventTime(), func(time string) uint64 { return stepHash(c, time) })
}

func (s *Shard) initBody(c *statev1.InitInstance) requests.Body {
	// The version is left out: the node that receives the request fills it in, and a retry may get a newer one.
	return s.bodyOf(c.GetEventTime(), func(time string) uint64 {
		fields := []string{c.GetSpec(), c.GetInitialState(), time}
		for _, k := range slices.Sorted(maps.Keys(c.GetMeta())) {
			fields = append(fields, k, c.GetMeta()[k])
		}
		return requests.HashOf(requests.Init, fields...)
	})
}

// stepHash covers the fields that a retry must repeat.
func stepHash(c *statev1.Step, time string) uint64 {
	if hash, differs := observationHash(c, time); differs {
		return hash
	}
	if c.GetData() != "" {
		return requests.HashOf(requests.Step, c.GetAction(), c.GetToState(), time, c.GetData())
	}
	return requests.HashOf(requests.Step, c.GetAction(), c.GetToState(), time)
}

// observationHash is stepHash for a step that means something else than its action and state alone. The position is left out:
// a producer may have written one event twice.
func observationHash(c *statev1.Step, time string) (hash uint64, differs bool) {
	o := c.GetObservation()
	if o.GetFromState() == "" && o.GetMode() < statev1.Observation_MODE_BEGINS {
		return 0, false
	}
	mode := max(o.GetMode(), statev1.Observation_MODE_ADOPT)
	return requests.HashOf(requests.Observe, c.GetAction(), c.GetToState(), time, c.GetData(), o.GetFromState(), strconv.Itoa(int(mode))), true
}

// PutBehind makes a step fail unless before has stored the step before it, or if both have positions, unless before was
// read. level is the feature level of the cluster, at least LevelBehind.
func PutBehind(step, before *statev1.Step, level uint32) {
	if p := dedupePosition(before.GetObservation()); p != nil {
		step.Observation.Behind = p
		return
	}
	step.Behind = before.GetRequestId()
	if level >= LevelLookup {
		step.BehindHash = stepHash(before, "0")
	}
}

// This file decides whether a request with an old id is new. See "What is forgotten" in doc.go.

// forgotten reports whether a request with this id, which the window of its identifier does not hold, may have been applied and
// then forgotten. rec may be nil.
func (s *Shard) forgotten(key Key, rec *judge.InstanceRecord, id string) bool {
	ms, timed := requests.TimeOf(id)
	switch {
	case !timed:
		return false
	case ms == 0, rec != nil && rec.Window.MayHaveForgotten(id, ms):
		return true
	case !s.retention.mayLack(ms, s.machine.Now):
		return false
	case s.machine.Level < feature.OldRequests, hasSubstitute(rec, id):
		return true
	}
	at, gone := ms*int64(time.Millisecond), &s.retention.gone
	if in := rec.Instance(); in != nil && in.CreatedAt < at { // the identifier has had this window ever since
		return false
	}
	return at <= gone.Through || gone.Lists(goneHash(key), groupOf(key), at)
}

// hasSubstitute reports whether the Go client has sent a request under another id, after an earlier level had refused it for its age.
// r may be nil.
func hasSubstitute(r *judge.InstanceRecord, id string) bool {
	if r == nil {
		return false
	}
	_, found := r.Window.Find(oldids.SubstituteID(id))
	return found
}

// expire forgets overdue tombstones. For each entry it forgets a bounded number, so that no entry takes long, but
// more than the entry can create, so that no backlog remains. The queue may also have obsolete places, whose
// identifier was deleted again or has an instance again. These do not count towards the bound, because a restored
// replica does not have them.
func (s *Shard) expire(commands int) {
	for removed := 0; removed < 64+2*commands && !s.restore.loading; {
		e, ok := s.nextExpiredTombstone()
		if !ok {
			return
		}
		r := s.loadRecord(e.Key)
		if r == nil || r.Live != nil || recordstore.ExpiryOf(r) != e {
			s.records.Expired(e)
			continue
		}
		if r.Incarnation >= s.nextIncarnation() {
			// One entry has begun several instances with the identifier. The tombstone stays until the log index
			// is above its incarnation: otherwise the next instance could get the same incarnation.
			return
		}
		s.records.Expired(e)
		if newest := s.idFromBeforeReset(r); newest > e.At {
			r.DeletedAt = newest
			s.storeRecord(r)
			removed++
			continue
		}
		if s.machine.Level >= feature.ResetTime || !s.tooOld(e) {
			s.retention.forgotten = max(s.retention.forgotten, e.At)
		}
		s.highWaterMarks.keep(r.Key, 0, r.Positions.All(), s.machine.Level)
		s.rememberExpiredIDs(r)
		s.removeRecord(r)
		removed++
	}
}

// nextExpiredTombstone returns a tombstone that the shard may forget now.
func (s *Shard) nextExpiredTombstone() (e recordstore.TombstoneExpiry, ok bool) {
	if e, ok = s.records.FirstExpiry(false); ok && (s.tooOld(e) || s.tooMany(e)) {
		return e, true
	}
	e, ok = s.records.FirstExpiry(true)
	return e, ok && s.tooOld(e)
}

// tooOld reports whether the shard may forget a tombstone because of its age. By then the shard no longer needs the
// requests that the tombstone remembers. If the id of such a request carries a time, the shard would refuse a
// repetition as forgotten (but see lastRequest for fast clocks). If the id carries no time, the request is at
// least as old as the request window.
func (s *Shard) tooOld(e recordstore.TombstoneExpiry) bool {
	return e.At+int64(s.retention.requestWindow()) <= s.machine.Now
}

// tooMany reports whether the shard must forget a tombstone early because it has too many tombstones. It spares
// tombstones younger than MinRequestWindow: a request that is still on its way could need them.
func (s *Shard) tooMany(e recordstore.TombstoneExpiry) bool {
	return s.records.Len()-s.live > s.retention.maxTombstones() && e.At+int64(MinRequestWindow) <= s.machine.Now
}

// idFromBeforeReset returns the highest time in the request ids of an identifier if a restore has set the time of the log back, and
// 0 otherwise. The clocks of programs may have been as far ahead as the log was, which is more than MaxFastClock allows for. The
// shard must remember such ids until it refuses them for their age.
func (s *Shard) idFromBeforeReset(r *judge.InstanceRecord) int64 {
	from := min(s.restore.State.GetSetBackFrom(), machine.MaxTime)
	if from == 0 {
		return 0
	}
	return min(r.NewestID(), from+int64(recordstore.MaxFastClock))
}

// rememberExpiredIDs notes the request ids that the shard forgets with a tombstone.
func (s *Shard) rememberExpiredIDs(r *judge.InstanceRecord) {
	if s.machine.Level < feature.OldRequests {
		return
	}
	newest := recordstore.LastRequestTime(r)
	if !r.Positions.AnyLocal() { // such a position also stands for requests that the window never held
		newest = min(newest, r.NewestID())
	}
	s.retention.gone.Add(goneHash(r.Key), newest, s.machine.Now)
}

// rememberErasedIDs notes the request ids that an erasure is about to remove. It keeps only the group of the identifier. rec may be nil.
func (s *Shard) rememberErasedIDs(key Key, rec *judge.InstanceRecord) {
	if s.machine.Level < feature.OldRequests {
		return
	}
	var newest, beforeReset int64
	if rec != nil {
		newest, beforeReset = rec.NewestID(), s.idFromBeforeReset(rec)
		if rec.Positions.AnyLocal() {
			newest = max(newest, s.machine.Now)
		}
	}
	for _, st := range s.heldBy(key).all() {
		ms, _ := requests.TimeOf(st.cmd.GetRequestId())
		newest = max(newest, min(ms, machine.MaxTime/int64(time.Millisecond))*int64(time.Millisecond))
	}
	newest = min(newest, s.machine.Now+int64(recordstore.MaxFastClock))
	s.retention.gone.Add(groupOf(key), max(newest, beforeReset), s.machine.Now)
}

func goneHash(key Key) uint32 { return uint32(requests.HashOf(requests.Delete, key.Namespace, key.ID)) }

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
	inherits := s.splitHistory.origin != nil || s.restore.State != nil
	return !inherits && len(s.judge.Specs) == 0 && s.judge.Reports.Last() == 0
}
