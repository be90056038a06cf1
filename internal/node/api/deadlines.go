package api

import (
	"time"

	"github.com/spexio/spex/fsm"
)

// EntryTime returns the time for the next entry in the log of a shard: now, or the time of the last
// applied entry if that is later. The shard uses the time of the entry to decide which deadlines
// have passed.
func EntryTime(machine *fsm.Shard, now time.Time) time.Time {
	if log := machine.Time(); log.After(now) {
		return log
	}
	return now
}

// TookEffect reports whether the command for a deadline had an effect. value is the Value of the
// command's result.
func TookEffect(value any) bool {
	switch v := value.(type) {
	case *fsm.TimeoutResult:
		return v.Fired
	case *fsm.PruneResult:
		return v.Pruned
	case *fsm.EndHoldResult:
		return len(v.Took)+v.Lost+v.Stepless > 0
	}
	return false
}
