package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A shard that was recovered without its majority may lack the end of its log. Its state is then a backup that is in place already.
// The leader repeats the command Recover, and each one marks some instances. Until the last one, the shard is closed as while a
// restore loads.

// One command Recover looks at up to recoveredRecords records, and ends early once their histories have recoveredSteps steps.
const recoveredRecords, recoveredSteps = 1024, 8192

// shardRecovery applies the command Recover to a shard.
type shardRecovery struct {
	shard   *Shard
	judge   *judge
	entry   *entryInfo
	restore *restoreState
}

func (s *Shard) recoverer() shardRecovery {
	return shardRecovery{shard: s, judge: &s.judge, entry: &s.machine.entryInfo, restore: &s.restore}
}

func errRecovering() *Error {
	return Errorf(typesv1.Reason_REASON_UNAVAILABLE, "the shard was recovered, and is marking its instances: try again")
}

func refuseEarlyRecovery() Result {
	return refuse(typesv1.Reason_REASON_UNAVAILABLE, "the group has not reached feature level %d yet: try again", feature.Recovery)
}

func (r shardRecovery) applyRecover(c *statev1.Recover) Result {
	switch last := r.restore.recovery; {
	case r.entry.level < feature.Recovery:
		return refuseEarlyRecovery()
	case r.restore.loading:
		return Result{Err: errLoading()}
	case last == nil || last.GetId() != c.GetId():
		r.judge.reports.SkipLost(r.entry.now)
		r.recoverAfter(c.GetId(), Key{})
	case r.restore.recovering():
		r.recoverAfter(c.GetId(), KeyOf(last.GetMarkedThrough()))
	}
	return Result{}
}

// recoverAfter marks the next instances, and ends the recovery if they are the last ones.
func (r shardRecovery) recoverAfter(id int64, after Key) {
	steps := 0
	for i, key := range r.shard.records.keysAfter(after, recoveredRecords) {
		rec := r.shard.loadRecord(key)
		if in := rec.instance(); in != nil {
			steps += in.history.len()
		}
		marked := r.shard.missingSteps().recordRestored(rec)
		if marked {
			r.shard.storeRecord(rec)
		}
		if i+1 == recoveredRecords || steps >= recoveredSteps {
			r.restore.setRecovery(&statev1.Recovery{Id: id, MarkedThrough: key.Proto()})
			return
		}
	}
	r.restore.setRecovery(&statev1.Recovery{Id: id, Ended: r.entry.now})
	r.shard.holdAnew()
	r.judge.oldSteps.observeRestore(r.judge.oldSteps.pausedAt, r.entry.now)
	r.judge.soonestDeadline = 0
}

// keysAfter returns the identifiers of the first records after a key. It is for Apply: the cache does not change the result.
func (rc *recordCache) keysAfter(after Key, limit int) []Key {
	first := topList[Key]{limit: limit, compare: Key.Compare}
	for _, c := range slices.Concat(rc.changed, rc.touchedOnly()) {
		if c.exists() && c.key.Compare(after) > 0 {
			first.add(c.key)
		}
	}
	rc.must(rc.scanRecords(rc.store, appendRecordKey(nil, after), []byte{recordKind + 1}, func(key Key, _ []byte) bool {
		c := rc.cache[key]
		overridden := c != nil && (c.changed || c.touched)
		if key != after && !overridden {
			first.add(key)
		}
		return first.wants(key)
	}))
	return first.sorted()
}

// touchedOnly returns what the current entry has changed, and the list changed does not have yet.
func (rc *recordCache) touchedOnly() []*cacheEntry {
	return slices.DeleteFunc(slices.Clone(rc.touched), func(c *cacheEntry) bool { return c.changed })
}
