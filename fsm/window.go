package fsm

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

const (
	// MinRemembered is the number of request ids of an identifier that are remembered however old they are.
	MinRemembered = requests.MinRemembered
	// MaxRemembered bounds the memory for one busy identifier. If the id of a request carries a time that is not
	// later than that of a forgotten id, the shard answers OUTCOME_UNKNOWN. So a very late retry with such an id
	// may fail because of this bound, but the shard never applies it twice. Ids from fast clocks count one by one. A very late retry whose id carries no
	// time counts as a new request.
	MaxRemembered = requests.MaxRemembered
)

// maxFastClock is how far the clock of a client may be ahead. If it is ahead by no more than this, a tombstone
// remembers the client's requests until the shard would refuse them for their age.
const maxFastClock = 24 * time.Hour

// idFromBeforeReset returns the highest time in the request ids of an identifier if a restore has set the time of the log back, and
// 0 otherwise. The clocks of programs may have been as far ahead as the log was, which is more than maxFastClock allows for. The
// shard must remember such ids until it refuses them for their age.
func (s *Shard) idFromBeforeReset(r *instanceRecord) int64 {
	from := min(s.restore.state.GetSetBackFrom(), maxTime)
	if from == 0 {
		return 0
	}
	return min(r.newestID(), from+int64(maxFastClock))
}

// remember adds a request to the window of its identifier.
func (s *Shard) remember(w *requests.Window, e requests.Request) {
	w.Add(e, s.machine.now, s.retention.requestWindow(), s.machine.level >= feature.FastClocks)
}

// bodyOf returns the hashes of the body of a request, without and with the time of its event. From feature.Causes on,
// a repetition may have another event time: another replica of a program may repeat a report with the time of its
// own clock.
func (s *Shard) bodyOf(eventTime int64, hash func(time string) uint64) requests.Body {
	b := requests.Body{Timed: hash(strconv.FormatInt(eventTime, 10))}
	if b.Hash = b.Timed; eventTime != 0 && s.machine.level >= feature.Causes {
		b.Hash = hash("0")
	}
	return b
}

func (s *Shard) stepBody(c *statev1.Step) requests.Body {
	return s.bodyOf(c.GetEventTime(), func(time string) uint64 { return stepHash(c, time) })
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
