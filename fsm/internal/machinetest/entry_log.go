package machinetest

import (
	"bytes"
	"cmp"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Base is when the clocks of the tests begin.
var Base = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// EntryLog feeds a machine with entries, one index after another, as a Raft log does. A test may change all fields between entries.
type EntryLog struct {
	testing.TB
	// Machine applies the entries.
	Machine Machine
	// Index is the index of the last entry.
	Index uint64
	// Now is the time of the next entry.
	Now time.Time
	// Level is the feature level of the entries; 0 means the newest.
	Level uint32
}

// NewEntryLog returns a log whose first entry has the index 1 and the time Base.
func NewEntryLog(t testing.TB, m Machine) *EntryLog { return &EntryLog{TB: t, Machine: m, Now: Base} }

// Entry applies commands as one entry, which must be accepted. It returns a result for each command.
func (l *EntryLog) Entry(cmds ...*statev1.Command) []machine.Result {
	l.Helper()
	l.Index++
	results, err := l.Machine.Apply(l.Index, Marshal(l, &statev1.Entry{FeatureLevel: cmp.Or(l.Level, feature.Newest), TimeUnixNano: l.Now.UnixNano(), Commands: cmds}))
	if err != nil {
		l.Fatalf("entry %d: %v", l.Index, err)
	}
	if len(results) != len(cmds) {
		l.Fatalf("entry %d: %d results for %d commands", l.Index, len(results), len(cmds))
	}
	if checker, ok := l.Machine.(SelfChecker); ok {
		checker.CheckAfterEntry(l)
	}
	return results
}

// Do applies one command, which must not be refused, and returns the value of its result.
func (l *EntryLog) Do(cmd *statev1.Command) any {
	l.Helper()
	res := l.Entry(cmd)[0]
	if res.Err != nil {
		l.Fatalf("entry %d: %T refused: %v", l.Index, cmd.GetKind(), res.Err)
	}
	return res.Value
}

// Refused applies one command, which must be refused for the reason, and returns the refusal.
func (l *EntryLog) Refused(reason typesv1.Reason, cmd *statev1.Command) *refusal.Error {
	l.Helper()
	res := l.Entry(cmd)[0]
	if refusal.ReasonOf(AsErr(res)) != reason || res.Value != nil {
		l.Fatalf("entry %d: got %+v, want the reason %s", l.Index, res, reason)
	}
	return res.Err
}

// DoBesideSnapshot applies a command, which must not change a snapshot that is being written.
func (l *EntryLog) DoBesideSnapshot(cmd *statev1.Command) {
	l.Helper()
	want, view := Hash(l, l.Machine), l.Machine.Snapshot()
	defer view.Release()
	l.Do(cmd)
	if _, got, err := machine.HashOf(view); err != nil || got != want {
		l.Fatalf("the command has changed an earlier snapshot: %v", err)
	}
}

// ContinueIn goes on with another machine, which gets a snapshot.
func (l *EntryLog) ContinueIn(m Machine) {
	l.Helper()
	if err := m.Restore(bytes.NewReader(Dump(l, l.Machine))); err != nil || Hash(l, m) != Hash(l, l.Machine) {
		l.Fatalf("the snapshot does not restore the state: %v", err)
	}
	l.Machine = m
}

// Mentions counts how often a text occurs in a snapshot of the machine.
func (l *EntryLog) Mentions(text string) int { return bytes.Count(Dump(l, l.Machine), []byte(text)) }

// AsErr returns the refusal of a result as an error, which is nil if the command was not refused.
func AsErr(r machine.Result) error {
	if r.Err == nil {
		return nil
	}
	return r.Err
}

// Encode returns an entry of the newest feature level with a time and commands.
func Encode(t testing.TB, at time.Time, cmds ...*statev1.Command) []byte {
	t.Helper()
	data, err := proto.Marshal(&statev1.Entry{FeatureLevel: feature.Newest, TimeUnixNano: at.UnixNano(), Commands: cmds})
	if err != nil {
		t.Fatalf("encode an entry: %v", err)
	}
	return data
}

// Marshal returns the encoding of a message.
func Marshal(t testing.TB, m proto.Message) []byte {
	t.Helper()
	data, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return data
}
