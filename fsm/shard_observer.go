package fsm

import (
	"cmp"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// entryObserver learns how far a shard is with an entry. A machine has no clock, so its observer takes the times.
type entryObserver interface {
	BeginEntry()
	BeginCommands()
	// EndCommand gets the specification and the number of steps of the command's instance, if it has one.
	EndCommand(cmd *statev1.Command, spec string, steps uint64)
	EndEntry(index uint64)
}

// observedShard is the handler for a shard with an observer.
type observedShard struct {
	shard    *Shard
	observer entryObserver
}

// Observe is for the server, which measures the work of a shard. It must be called before the shard applies entries.
// The observer must not call the shard, or keep a command.
func Observe(s *Shard, o entryObserver) { s.observed = &observedShard{s, o} }

func (s *observedShard) applyObserved(index uint64, data []byte) ([]Result, error) {
	s.observer.BeginEntry()
	defer s.observer.EndEntry(index)
	return s.shard.machine.applyEntry(index, data, s)
}

func (s *observedShard) begin(commands []*statev1.Command) {
	s.shard.beginEntry(commands)
	s.observer.BeginCommands()
}

func (s *observedShard) apply(cmd *statev1.Command) Result {
	res := s.shard.applyAndCount(cmd)
	key := cmp.Or(subjectOf(cmd), cmd.GetRefuseStep().GetStep().GetKey())
	// Shard.loadRecord would change the cache.
	if c := s.shard.records.cache[KeyOf(key)]; c != nil && c.open.instance() != nil {
		s.observer.EndCommand(cmd, c.open.live.spec.Name, c.open.live.seq)
	} else {
		s.observer.EndCommand(cmd, "", 0)
	}
	return res
}

func (s *observedShard) supports(cmd *statev1.Command) bool { return shardHandler{}.supports(cmd) }

func (s *observedShard) end() { s.shard.endEntry() }
