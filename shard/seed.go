package shard

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/spexio/spex/internal/node/diskstate"
)

// Seed lets a group begin with the state that its machine has on disk, which must be durable: as if these voters had
// committed a log up to index. It does nothing if the stores have a log or a snapshot, so it may be repeated.
func Seed(s Stores, index uint64, voters []string) error {
	last, err := s.Logs.LastIndex()
	if err != nil || last != 0 {
		return err
	}
	if list, err := s.Snapshots.List(); err != nil || len(list) != 0 {
		return err
	}
	term, err := stableUint64(s.Stable, currentTermKey)
	if err == nil && term < bootstrapTerm {
		err = s.Stable.SetUint64(currentTermKey, bootstrapTerm)
	}
	if err != nil {
		return err
	}
	meta := &raft.SnapshotMeta{Index: index, Term: bootstrapTerm, ConfigurationIndex: index}
	for _, id := range voters {
		meta.Configuration.Servers = append(meta.Configuration.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	return writeSnapshot(s.Snapshots, meta, bytes.NewReader(diskstate.Marker(index)))
}

// skipLostEntries lets the log of a group's only voter continue after its state. The state may have entries that the log
// has lost through damage at its end, or never had when the voter was recovered. Other voters get these entries from
// their leader. The only voter would write new ones in their place, and skip them.
func skipLostEntries(cfg Config) error {
	applied := cfg.Machine.Applied()
	if cfg.Stores.State == nil || applied == 0 {
		return nil
	}
	meta := &raft.SnapshotMeta{}
	list, err := cfg.Stores.Snapshots.List()
	if len(list) > 0 {
		*meta = *list[0]
	}
	last, lastErr := cfg.Stores.Logs.LastIndex()
	if err = errors.Join(err, lastErr); err != nil || applied <= meta.Index || applied < last {
		return err
	}
	var entry raft.Log
	for index := last; index > meta.Index && entry.Type != raft.LogConfiguration; index-- {
		if err := cfg.Stores.Logs.GetLog(index, &entry); err != nil || index == applied && entry.Type == raft.LogCommand {
			return err
		}
	}
	if entry.Type == raft.LogConfiguration {
		meta.Configuration = raft.DecodeConfiguration(entry.Data)
	}
	voters := slices.DeleteFunc(meta.Configuration.Clone().Servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	if len(voters) != 1 || string(voters[0].ID) != cfg.NodeID {
		return nil
	}
	cfg.Logger.Warn("the state on disk has entries that the log lacks: the log continues after them", "state", applied, "log", last)
	meta.Index, meta.ConfigurationIndex = applied, applied
	if meta.Term, err = stableUint64(cfg.Stores.Stable, currentTermKey); err != nil {
		return err
	}
	var state io.WriterTo = bytes.NewReader(diskstate.Marker(applied))
	if cfg.Stores.State.Marker() == nil {
		view := cfg.Machine.Snapshot()
		defer view.Release()
		state = view
	}
	if err := writeSnapshot(cfg.Stores.Snapshots, meta, state); err != nil || last == 0 {
		return err
	}
	return cfg.Stores.Logs.DeleteRange(1, last)
}

// writeSnapshot stores the snapshot that meta describes, without Raft.
func writeSnapshot(to raft.SnapshotStore, meta *raft.SnapshotMeta, state io.WriterTo) error {
	sink, err := to.Create(raft.SnapshotVersionMax, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, idsAsAddresses{})
	if err != nil {
		return err
	}
	if _, err := state.WriteTo(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// idsAsAddresses is as much of a transport as a store of snapshots uses.
type idsAsAddresses struct{ raft.Transport }

// EncodePeer implements raft.Transport.
func (idsAsAddresses) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte {
	return []byte(addr)
}
