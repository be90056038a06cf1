package machine

import (
	"fmt"
	"math"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/decode"
	"github.com/spexio/spex/fsm/stage"
	"github.com/spexio/spex/fsm/unknown"
	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// EntryLoop applies Raft log entries for a shard or the catalog, each of which has one. It holds the machine's lock, its clock, and the
// other state that both have. It handles the commands that both know, and passes all others to the machine.
//
// Invariant: the index only grows, the time never runs backwards, and an entry that this build does not know in full changes nothing.
// Readers see the state between two entries, never within one. For example, if entry 7 has the time 10:01, and entry 8, from a new leader
// with a slow clock, has 10:00 and the commands pay and ship, then both are applied at 10:01 under one hold of the lock, and each gets its
// own Result.
type EntryLoop struct {
	// Mu guards every field of the machine that has this loop. Apply and Restore hold it for writing. Snapshot also holds it for writing,
	// but only briefly, because copying a copy-on-write tree also changes the original.
	Mu sync.RWMutex
	EntryInfo

	// NewestLedTerm is the newest term whose Lead command was applied.
	NewestLedTerm uint64
	// Stage collects the chunks of payloads that are too large for one log entry.
	Stage       stage.Stage
	LastErasure ErasureMark
	// Decoder belongs to the goroutine that calls Apply.
	Decoder decode.Decoder
}

// EntryInfo has the index, time and feature level of the log entry that is being applied or, between entries, of the last one.
type EntryInfo struct {
	// Index is the log index of the last entry; it only grows.
	Index uint64
	// Now is the time of the last entry in Unix nanoseconds; it never decreases.
	Now int64
	// Level is the feature level of the entry that is being applied. The machine must not use a feature that is
	// newer than this level: a replica of an older release applies the same entry and would reach another state.
	// From feature.Lookup on, the level of a shard never falls, and is part of its state.
	Level uint32
}

// MaxTime bounds the clock of a machine, so that adding any of its durations to
// a time cannot overflow.
const MaxTime = math.MaxInt64 / 2

// commandHandler is the part of applying a log entry that differs between a shard and the catalog.
type commandHandler interface {
	// Supports reports whether a command belongs to the machine. ApplyEntry does not call it for the commands
	// that every machine has.
	Supports(*statev1.Command) bool
	// ApplyEntry calls Begin once it has accepted an entry, then Apply for each of the machine's own commands, and then End. It holds the
	// lock for writing meanwhile.
	Begin([]*statev1.Command)
	Apply(*statev1.Command) Result
	End()
}

// ApplyEntry decodes the data of a log entry and applies its commands one by one. It refuses the whole entry if
// there is a part of it that this build does not know. An error means that the entry changed nothing and that
// the replica must stop: if it skipped the entry, it would diverge.
func (l *EntryLoop) ApplyEntry(index uint64, data []byte, h commandHandler) ([]Result, error) {
	entry, err := DecodeEntry(&l.Decoder, data, h)
	if err != nil {
		return nil, fmt.Errorf("entry %d: %w", index, err)
	}
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if index <= l.Index {
		return nil, fmt.Errorf("entry %d arrives although entry %d is already applied", index, l.Index)
	}
	now := max(l.Now, min(entry.GetTimeUnixNano(), MaxTime))
	if err := l.Stage.CheckPayloads(entry.GetCommands(), now); err != nil {
		return nil, fmt.Errorf("entry %d: %w", index, err)
	}
	l.Index, l.Now, l.Level = index, now, entry.GetFeatureLevel()
	l.Stage.Expire(now)
	h.Begin(entry.GetCommands())
	results := make([]Result, len(entry.GetCommands()))
	for i, cmd := range entry.GetCommands() {
		switch kind := cmd.GetKind().(type) {
		case *statev1.Command_Lead:
			l.NewestLedTerm = max(l.NewestLedTerm, kind.Lead.GetTerm())
		case *statev1.Command_StageChunk:
			results[i].Err = l.Stage.Add(kind.StageChunk, l.Now)
		default:
			results[i] = h.Apply(cmd)
		}
	}
	h.End()
	return results, nil
}

// Applied returns the log index of the last applied entry.
func (l *EntryLoop) Applied() uint64 {
	l.Mu.RLock()
	defer l.Mu.RUnlock()
	return l.Index
}

// Time returns the time of the last applied entry. Apply uses no other clock.
func (l *EntryLoop) Time() time.Time {
	l.Mu.RLock()
	defer l.Mu.RUnlock()
	return time.Unix(0, l.Now)
}

// LedTerm returns the newest Raft term whose Lead command was applied. A leader proposes that command when it takes office.
func (l *EntryLoop) LedTerm() uint64 {
	l.Mu.RLock()
	defer l.Mu.RUnlock()
	return l.NewestLedTerm
}

// Erased returns the newest erasure that the machine has applied, and the last log entry that may name something erased.
func (l *EntryLoop) Erased() ErasureMark {
	l.Mu.RLock()
	defer l.Mu.RUnlock()
	return l.LastErasure
}

// DecodeEntry decodes an entry and checks that this build knows every command in it in full. The entry and its messages
// are valid until the next call.
func DecodeEntry(d *decode.Decoder, data []byte, h commandHandler) (*statev1.Entry, error) {
	if entry := DecodeQuickly(d, data, h); entry != nil {
		return entry, nil
	}
	return DecodeGenerated(data, h)
}

// DecodeQuickly decodes a log entry with the hand-written decoder d, which makes little garbage. It returns nil for an entry that is
// unusual or invalid, which the caller must then pass to DecodeGenerated.
func DecodeQuickly(d *decode.Decoder, data []byte, h commandHandler) *statev1.Entry {
	entry := d.Decode(data)
	if entry == nil || entry.GetFeatureLevel() > feature.Newest {
		return nil
	}
	for _, cmd := range entry.GetCommands() {
		if !belongsToMachine(cmd, h) {
			return nil
		}
	}
	return entry
}

// DecodeGenerated decodes a log entry with the generated protobuf code, and checks that this build and this machine know all of it. Its
// errors name what is wrong with the entry.
func DecodeGenerated(data []byte, h commandHandler) (*statev1.Entry, error) {
	entry := &statev1.Entry{}
	if err := proto.Unmarshal(data, entry); err != nil {
		return nil, fmt.Errorf("decode: %w", err)
	}
	if level := entry.GetFeatureLevel(); level > feature.Newest {
		return nil, fmt.Errorf("feature level %d is newer than this build's %d: upgrade the node", level, feature.Newest)
	}
	if len(entry.ProtoReflect().GetUnknown()) > 0 {
		return nil, fmt.Errorf("the entry has fields that this build does not know: upgrade the node")
	}
	for i, cmd := range entry.GetCommands() {
		if cmd.GetKind() == nil {
			return nil, fmt.Errorf("command %d is of a kind that this build does not know: upgrade the node", i)
		}
		if what := unknown.In(cmd.ProtoReflect()); what != "" {
			return nil, fmt.Errorf("command %d (%T) has %s that this build does not know: upgrade the node", i, cmd.GetKind(), what)
		}
		if !belongsToMachine(cmd, h) {
			return nil, fmt.Errorf("command %d (%T) does not belong to this kind of group", i, cmd.GetKind())
		}
	}
	return entry, nil
}

// belongsToMachine reports whether a command may be in a log of the machine.
func belongsToMachine(cmd *statev1.Command, h commandHandler) bool {
	switch cmd.GetKind().(type) {
	case *statev1.Command_Lead, *statev1.Command_StageChunk:
		return true
	}
	return h.Supports(cmd)
}
