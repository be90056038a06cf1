package fsm

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/fsm/internal/recordstore"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/verdict/oldids"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// requestIDRetention says for how long a shard remembers request ids, and what it knows about those that it has forgotten. It follows the
// settings of the cluster. "What is forgotten" in doc.go has the reasons.
//
// Whatever the settings were in the past, a forgotten id that carries a time must not pass for a new one. Suppose that ids are remembered
// for an hour, and that at 11:00 the shard drops the tombstone of an order whose last request was at 10:00. It records that it has
// forgotten requests through 10:00. If the setting is then raised to a day, a retry from 09:59 is young enough to be remembered, but the
// shard still knows that it may have forgotten that request.
type requestIDRetention struct {
	// window is for how long the shard remembers request ids, and keeps tombstones; 0 means the default.
	window time.Duration
	// tombstones is how many tombstones the shard keeps; 0 means the default.
	tombstones uint64
	// forgottenThrough is the time of the newest request that the shard has forgotten by dropping its tombstone, in Unix nanoseconds. An
	// unknown request id from no later than that may be a retry. Below feature.ResetTime, a dropped tombstone moves this time only if it
	// goes early, because there are too many; a change of the settings moves it over all requests that have expired by then.
	forgottenThrough int64
	// droppedWindows says, from feature.OldRequests on, for which identifiers the shard has most recently forgotten request ids, by
	// dropping a tombstone or by an erasure. An old request id for any other identifier then need not be refused as a possible retry.
	droppedWindows oldids.DroppedWindows
}

// requestWindow returns how long requests are remembered: the setting, or its default.
func (r *requestIDRetention) requestWindow() time.Duration {
	if r.window == 0 {
		return settings.DedupeWindow
	}
	return r.window
}

// maxTombstones returns how many tombstones the shard keeps: the setting, or its default.
func (r *requestIDRetention) maxTombstones() int {
	if r.tombstones == 0 {
		return settings.DefaultTombstones
	}
	return int(r.tombstones)
}

// mayHaveExpired reports whether ms, the time in a request id in Unix milliseconds, is so old that the shard need not remember the request.
// now is in Unix nanoseconds.
func (r *requestIDRetention) mayHaveExpired(ms, now int64) bool {
	const milli = int64(time.Millisecond)
	return r.forgottenThrough > 0 && ms <= r.forgottenThrough/milli || now/milli-ms >= r.requestWindow().Milliseconds()
}

// forgetOutside assumes that the shard has forgotten every request that is too old to be remembered at the time now. It is for a state from
// before feature.ResetTime, which may not have recorded which requests it forgot.
func (r *requestIDRetention) forgetOutside(now int64) {
	r.forgottenThrough = max(r.forgottenThrough, now-int64(r.requestWindow()))
}

// applyRetention takes over the cluster's settings for how many reports and tombstones a shard keeps, and for how long it remembers request
// ids. If that time becomes shorter, the shard forgets the older requests while it applies the next log entries. If it becomes longer,
// forgotten requests do not come back, and the shard continues to refuse their retries.
func (s *Shard) applyRetention(c *statev1.SetRetention) machine.Result {
	set := settings.Settings{ReportRetention: c.GetReports(), RequestWindow: time.Duration(c.GetRequestWindowNanos()), Tombstones: c.GetTombstones()}
	if err := set.Check(); err != nil {
		return machine.Result{Err: err}
	}
	if s.machine.Level < feature.ResetTime {
		s.retention.forgetOutside(s.machine.Now)
	}
	s.retention.window, s.retention.tombstones = set.RequestWindow, set.Tombstones
	s.judge.Reports.Retain(set.ReportRetention)
	return machine.Result{}
}

// Retention returns the settings that the shard has taken over from the cluster: how many reports and tombstones it keeps, and for how long
// it remembers request ids. A value of 0 stands for the default.
func (s *Shard) Retention() settings.Settings {
	s.machine.Mu.RLock()
	defer s.machine.Mu.RUnlock()
	return settings.Settings{ReportRetention: s.judge.Reports.Numbers().Retention, RequestWindow: s.retention.window, Tombstones: s.retention.tombstones}
}

// Follows reports whether the shard has taken over the given settings of the cluster. It disregards those that shards do not use.
func (s *Shard) Follows(cluster settings.Settings) bool {
	cluster.SpecVersions, cluster.AutoSplit = 0, false
	cluster.TraceURL, cluster.SettleTime = "", 0
	return s.Retention() == cluster
}

// rememberRequest adds an applied request to w, the request window of its identifier. The window may forget old requests in turn.
func (s *Shard) rememberRequest(w *requests.Window, e requests.Request) {
	w.Add(e, s.machine.Now, s.retention.requestWindow(), s.machine.Level >= feature.FastClocks)
}

// bodyHashes returns the hashes of a request's contents, by which a retry is told from another request with the same id. The function hash
// computes one, given the event time in decimal, or "0" for none. From feature.Causes on, a retry may have another event time, since
// another replica of a program may send the same step with the time of its own clock. The result then has one hash without the time, and
// one with it, as earlier levels stored it.
func (s *Shard) bodyHashes(eventTime int64, hash func(time string) uint64) requests.Body {
	b := requests.Body{Timed: hash(strconv.FormatInt(eventTime, 10))}
	if b.Hash = b.Timed; eventTime != 0 && s.machine.Level >= feature.Causes {
		b.Hash = hash("0")
	}
	return b
}

// stepBody returns the hashes of a step's contents. A request with the same id counts as a retry only if they match.
func (s *Shard) stepBody(c *statev1.Step) requests.Body {
	return s.bodyHashes(c.GetEventTime(), func(time string) uint64 { return stepHash(c, time) })
}

// initBody returns the hashes of the contents of a request that begins an instance. A request with the same id counts as a retry only if
// they match.
func (s *Shard) initBody(c *statev1.InitInstance) requests.Body {
	// The hash leaves out the specification's version: the node that receives the request fills it in, and a retry may get a newer one.
	return s.bodyHashes(c.GetEventTime(), func(time string) uint64 {
		fields := []string{c.GetSpec(), c.GetInitialState(), time}
		for _, k := range slices.Sorted(maps.Keys(c.GetMeta())) {
			fields = append(fields, k, c.GetMeta()[k])
		}
		return requests.HashOf(requests.Init, fields...)
	})
}

// stepHash returns the hash of the fields that a retry of a step must repeat. time is the event time in decimal, or "0" to leave it out.
func stepHash(c *statev1.Step, time string) uint64 {
	if hash, differs := observationHash(c, time); differs {
		return hash
	}
	if c.GetData() != "" {
		return requests.HashOf(requests.Step, c.GetAction(), c.GetToState(), time, c.GetData())
	}
	return requests.HashOf(requests.Step, c.GetAction(), c.GetToState(), time)
}

// observationHash returns the hash by which the retry of an observation is recognised, if the observation says more than an action and a
// state: it names an old state, or has a mode such as snapshot or resync. differs is false for any other step, which is hashed like a plain
// one. The hash leaves out the position in the source, since a producer may have written one event twice.
func observationHash(c *statev1.Step, time string) (hash uint64, differs bool) {
	o := c.GetObservation()
	if o.GetFromState() == "" && o.GetMode() < statev1.Observation_MODE_BEGINS {
		return 0, false
	}
	mode, from := max(o.GetMode(), statev1.Observation_MODE_ADOPT), o.GetFromState()
	if o.GetReading().GetWholeHistory() { // the first copy may be from a release that sent no old state with such a record
		from = ""
	}
	return requests.HashOf(requests.Observe, c.GetAction(), c.GetToState(), time, c.GetData(), from, strconv.Itoa(int(mode))), true
}

// PutBehind keeps two consecutive steps of a batch in order. It changes the later command, the parameter step, so that it fails unless the
// earlier command, the parameter before, has stored the last step of the instance. If both have positions in a source, the later one fails
// unless the position of the earlier one was read. level is the feature level of the cluster, at least LevelBehind.
func PutBehind(step, before *statev1.Step, level uint32) {
	if p := positions.ForDedupe(before.GetObservation()); p != nil {
		step.Observation.Behind = p
		return
	}
	step.Behind = before.GetRequestId()
	if level >= feature.Lookup {
		step.BehindHash = stepHash(before, "0")
	}
}

// mayHaveForgottenID reports whether a request whose id is not in the request window of its identifier may have been applied and then
// forgotten. If not, the request is new. An id without a time always counts as new. rec may be nil. "What is forgotten" in doc.go has the
// reasons.
func (s *Shard) mayHaveForgottenID(key machine.Key, rec *judge.InstanceRecord, id string) bool {
	ms, timed := requests.TimeOf(id)
	switch {
	case !timed:
		return false
	case ms == 0, rec != nil && rec.Window.MayHaveForgotten(id, ms):
		return true
	case !s.retention.mayHaveExpired(ms, s.machine.Now):
		return false
	case s.machine.Level < feature.OldRequests, hasSubstituteID(rec, id):
		return true
	}
	at, dropped := ms*int64(time.Millisecond), &s.retention.droppedWindows
	// Since the live instance began, no tombstone of its identifier can have been dropped. So a request id from after that is new.
	if in := rec.Instance(); in != nil && in.CreatedAt < at {
		return false
	}
	return at <= dropped.Through || dropped.Lists(droppedWindowHash(key), groupOf(key), at)
}

// hasSubstituteID reports whether the request window of r has the substitute of a request id: a second id that is derived from the first.
// The Go client sends a request again under the substitute after an earlier feature level has refused the first id for its age. r may be
// nil.
func hasSubstituteID(r *judge.InstanceRecord, id string) bool {
	if r == nil {
		return false
	}
	_, found := r.Window.Find(oldids.SubstituteID(id))
	return found
}

// expireTombstones removes the tombstones that are too old or too many, at the start of a log entry with the given number of commands. It
// removes a bounded number, so that no entry takes long, but more than the entry can create, so that no backlog remains.
//
// The queue of tombstones may also have obsolete items, whose identifier was deleted again or has an instance again. These do not count
// towards the bound, because a replica that was restored from a snapshot does not have them.
func (s *Shard) expireTombstones(commands int) {
	for removed := 0; removed < 64+2*commands && !s.restore.loading; {
		e, ok := s.nextExpiredTombstone()
		if !ok {
			return
		}
		r := s.loadRecord(e.Key)
		if r == nil || r.Live != nil || recordstore.ExpiryOf(r) != e {
			s.records.RemoveExpiry(e)
			continue
		}
		if r.Incarnation >= s.nextIncarnation() {
			// A tombstone can have so high an incarnation if one log entry has begun several instances with its identifier. It stays until
			// the log index is above its incarnation: otherwise the next instance could get the same incarnation.
			return
		}
		s.records.RemoveExpiry(e)
		if newest := s.newestIDBeforeReset(r); newest > e.At {
			r.DeletedAt = newest
			s.storeRecord(r)
			removed++
			continue
		}
		if s.machine.Level >= feature.ResetTime || !s.isOutsideWindow(e) {
			s.retention.forgottenThrough = max(s.retention.forgottenThrough, e.At)
		}
		s.highWaterMarks.absorb(r.Key, 0, r.Positions.All(), s.machine.Level)
		s.rememberExpiredIDs(r)
		s.removeRecord(r)
		removed++
	}
}

// nextExpiredTombstone returns a tombstone that the shard may remove now, because it is too old or the shard has too many; ok is false if
// there is none. A tombstone with a local position, or with request ids that carry no time, goes only for its age, since nothing else would
// recognise retries of its requests.
func (s *Shard) nextExpiredTombstone() (e recordstore.TombstoneExpiry, ok bool) {
	if e, ok = s.records.FirstExpiry(false); ok && (s.isOutsideWindow(e) || s.mustExpireEarly(e)) {
		return e, true
	}
	e, ok = s.records.FirstExpiry(true)
	return e, ok && s.isOutsideWindow(e)
}

// isOutsideWindow reports whether a tombstone is older than the time for which the shard remembers request ids, so that it is no longer
// needed. If the id of one of its requests carries a time, a retry is from then on refused as forgotten, even if the client's clock was
// fast (recordstore.LastRequestTime). If the id carries no time, the request has been remembered for as long as was promised.
func (s *Shard) isOutsideWindow(e recordstore.TombstoneExpiry) bool {
	return e.At+int64(s.retention.requestWindow()) <= s.machine.Now
}

// mustExpireEarly reports whether the shard must remove a tombstone before its time because it has too many. It spares tombstones of the
// last minutes (MinRequestWindow): a request that is still on its way could need them.
func (s *Shard) mustExpireEarly(e recordstore.TombstoneExpiry) bool {
	return s.records.Len()-s.liveCount > s.retention.maxTombstones() && e.At+int64(settings.MinRequestWindow) <= s.machine.Now
}

// newestIDBeforeReset returns the highest time in the request ids of an identifier, in Unix nanoseconds, if a restore has set the time of
// the Raft log back, and 0 otherwise. The clocks of programs may have been as far ahead as the log was, which can be more than the day that
// tombstones allow for fast clocks (recordstore.MaxFastClock). The shard must remember such ids until it refuses them for their age.
func (s *Shard) newestIDBeforeReset(r *judge.InstanceRecord) int64 {
	from := min(s.restore.State.GetSetBackFrom(), machine.MaxTime)
	if from == 0 {
		return 0
	}
	return min(r.NewestIDTime(), from+int64(recordstore.MaxFastClock))
}

// rememberExpiredIDs records that the request window of the tombstone r is about to be dropped: it keeps a hash of the identifier and the
// newest time in its ids, so that a late retry is refused.
func (s *Shard) rememberExpiredIDs(r *judge.InstanceRecord) {
	if s.machine.Level < feature.OldRequests {
		return
	}
	newest := recordstore.LastRequestTime(r)
	// A local position also recognises retries of requests whose ids the request window never held, so these ids are no bound then.
	if !r.Positions.AnyLocal() {
		newest = min(newest, r.NewestIDTime())
	}
	s.retention.droppedWindows.Add(droppedWindowHash(r.Key), newest, s.machine.Now)
}

// rememberErasedIDs records the newest time in the request ids that the erasure of an identifier is about to remove, those of held steps
// included, so that a late retry is refused. So that nothing points to the erased identifier, the time is kept for a whole group of
// identifiers, one of 4,096. rec is the identifier's record, and may be nil.
func (s *Shard) rememberErasedIDs(key machine.Key, rec *judge.InstanceRecord) {
	if s.machine.Level < feature.OldRequests {
		return
	}
	var newest, beforeReset int64
	if rec != nil {
		newest, beforeReset = rec.NewestIDTime(), s.newestIDBeforeReset(rec)
		if rec.Positions.AnyLocal() {
			newest = max(newest, s.machine.Now)
		}
	}
	for _, st := range s.heldStepsOf(key).all() {
		ms, _ := requests.TimeOf(st.cmd.GetRequestId())
		newest = max(newest, min(ms, machine.MaxTime/int64(time.Millisecond))*int64(time.Millisecond))
	}
	newest = min(newest, s.machine.Now+int64(recordstore.MaxFastClock))
	s.retention.droppedWindows.Add(groupOf(key), max(newest, beforeReset), s.machine.Now)
}

// droppedWindowHash returns the hash by which the shard remembers that it has dropped the request ids of an identifier together with its
// tombstone (oldids.DroppedWindows).
func droppedWindowHash(key machine.Key) uint32 {
	return uint32(requests.HashOf(requests.Delete, key.Namespace, key.ID))
}

// assumeForgotten makes the shard refuse, for every identifier, the unknown request ids that it may have forgotten by the time in the
// parameter at. It is for the state of an earlier feature level or of a backup, which does not say whose requests were forgotten.
func (s *Shard) assumeForgotten(at int64) {
	r := &s.retention
	r.droppedWindows.Through = max(r.droppedWindows.Through, r.forgottenThrough, at-int64(r.requestWindow()))
	for _, batch := range s.erasedInitRequests.batches {
		r.droppedWindows.Through = max(r.droppedWindows.Through, batch.GetTime())
	}
}

// neverHadInstance reports whether the shard has never had an instance, and has taken over no state that may have had one, as it does in a
// split or a restore.
func (s *Shard) neverHadInstance() bool {
	inherits := s.pastSplits.origin != nil || s.restore.State != nil
	return !inherits && len(s.judge.Specs) == 0 && s.judge.Reports.Last() == 0
}
