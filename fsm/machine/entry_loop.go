package machine

import (
	"fmt"
	"math"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// EntryLoop applies Raft log entries for a shard or the catalog, each of which has one. It holds the machine's lock, its clock, and the
// other state that both have. It handles the two commands that both know, which announce a new leader and upload a part of a large payload,
// and passes all others to the machine.
//
// Invariant: the index only grows, the time never runs backwards, and an entry that this build does not know in full changes nothing.
// Readers see the state between two entries, never within one. For example, if entry 7 has the time 10:01, and entry 8, from a new leader
// with a slow clock, has 10:00 and the commands pay and ship, then both are applied at 10:01 under one hold of the lock, and each gets its
// own Result.
type EntryLoop struct {
	// Mu guards every field of the shard or catalog that has this loop. It is held for writing to apply a log entry and to restore a
	// snapshot. Taking a snapshot also holds it for writing, but only briefly, because copying a copy-on-write tree also changes the
	// original.
	Mu sync.RWMutex
	EntryInfo

	// NewestLedTerm is the newest Raft term whose leader has announced itself in the applied part of the log, with the command Lead.
	NewestLedTerm uint64
	// Stage collects the chunks of an upload, such as a big model, that is too large for one log entry, until a command uses it.
	Stage       Stage
	LastErasure ErasureMark
	// Decoder decodes log entries, and reuses its memory for each. Only the goroutine that applies entries may use it.
	Decoder EntryDecoder
}

// EntryInfo has the index, time and feature level of the log entry that is being applied or, between entries, of the last one.
type EntryInfo struct {
	// Index is the index of the log entry that is being applied, or else of the last applied one. It only grows.
	Index uint64
	// Now is the machine's clock: the time of the current or last applied log entry, in Unix nanoseconds. It never decreases.
	Now int64
	// Level is the feature level of the log entry that is being applied. The machine must not use a feature that is newer than this level:
	// a replica of an older release applies the same entry and would reach another state. From the level feature.Lookup on, the level of a
	// shard never falls, and is part of its state.
	Level uint32
}

// MaxTime is the latest time, in Unix nanoseconds, that the clock of a machine can show. It is low enough that adding a timeout or another
// duration to the clock cannot overflow.
const MaxTime = math.MaxInt64 / 2

// commandHandler is the part of applying a log entry that differs between a shard and the catalog.
type commandHandler interface {
	// Supports reports whether a command is of a kind that this machine, a shard or the catalog, applies. It is not asked about the
	// commands that the entry loop handles for both.
	Supports(*statev1.Command) bool
	// Begin is called with all commands of a log entry once the entry is accepted, then Apply for each of the machine's own commands, and
	// then End. The caller, EntryLoop.ApplyEntry, holds the machine's lock for writing meanwhile.
	Begin([]*statev1.Command)
	Apply(*statev1.Command) Result
	End()
}

// ApplyEntry decodes the data of a log entry, applies its commands one by one through h, and returns a result for each. It refuses the
// whole entry if there is a part of it that this build does not know. An error means that the entry changed nothing and that the replica
// must stop: if it skipped the entry, it would diverge.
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

// Applied returns the index of the last log entry that the machine has applied.
func (l *EntryLoop) Applied() uint64 {
	l.Mu.RLock()
	defer l.Mu.RUnlock()
	return l.Index
}

// Time returns the machine's clock: the time of the last log entry that it has applied. Applying an entry uses no other clock.
func (l *EntryLoop) Time() time.Time {
	l.Mu.RLock()
	defer l.Mu.RUnlock()
	return time.Unix(0, l.Now)
}

// LedTerm returns the newest Raft term whose leader has announced itself in the applied part of the log. A leader does so with the command
// Lead when its term begins, and may serve requests once it has applied that command.
func (l *EntryLoop) LedTerm() uint64 {
	l.Mu.RLock()
	defer l.Mu.RUnlock()
	return l.NewestLedTerm
}

// Erased returns the number of the newest erasure (the removal of instances and every mention of them) that the machine has applied, and
// the index of the last log entry that may still name an erased instance.
func (l *EntryLoop) Erased() ErasureMark {
	l.Mu.RLock()
	defer l.Mu.RUnlock()
	return l.LastErasure
}

// DecodeEntry decodes a log entry, and checks that this build knows every command in it in full, and that the machine of h supports it. The
// decoder d reuses its memory, so the entry and its messages are valid only until the next call with d.
func DecodeEntry(d *EntryDecoder, data []byte, h commandHandler) (*statev1.Entry, error) {
	if entry := DecodeQuickly(d, data, h); entry != nil {
		return entry, nil
	}
	return DecodeGenerated(data, h)
}

// DecodeQuickly decodes a log entry with the hand-written decoder d, which makes little garbage. It returns nil for an entry that is
// unusual or invalid. The caller must then fall back on the generated protobuf code (DecodeGenerated).
func DecodeQuickly(d *EntryDecoder, data []byte, h commandHandler) *statev1.Entry {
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
		if what := unknownIn(cmd.ProtoReflect()); what != "" {
			return nil, fmt.Errorf("command %d (%T) has %s that this build does not know: upgrade the node", i, cmd.GetKind(), what)
		}
		if !belongsToMachine(cmd, h) {
			return nil, fmt.Errorf("command %d (%T) does not belong to this kind of group", i, cmd.GetKind())
		}
	}
	return entry, nil
}

// belongsToMachine reports whether a command may be in the log of the shard or catalog whose handler is h: either h supports it, or it is
// one of the commands that all machines have.
func belongsToMachine(cmd *statev1.Command, h commandHandler) bool {
	switch cmd.GetKind().(type) {
	case *statev1.Command_Lead, *statev1.Command_StageChunk:
		return true
	}
	return h.Supports(cmd)
}
