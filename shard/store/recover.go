package store

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// Reasons for which a group is not recovered. Test them with errors.Is.
var (
	// ErrNothingToRecover: this node is the group's only voter already, or the group
	// has no state on this node.
	ErrNothingToRecover = errors.New("there is nothing to recover")
	// ErrNotMember: this node is not in the group's configuration.
	ErrNotMember = errors.New("this node is not a member of the group")
)

// Recovery describes what Recover does, or would do: it makes this node the only voter
// of a group that has permanently lost the majority of its voters.
type Recovery struct {
	Group uint32
	// Voters and Nonvoters are the members of the configuration that is replaced.
	Voters, Nonvoters []string
	// LastIndex and LastTerm are those of this replica's last entry. If several replicas
	// survive, recover the replica with the highest LastTerm, and among equal terms the
	// replica with the highest LastIndex. That replica has every acknowledged entry that
	// any of the survivors has.
	LastIndex, LastTerm uint64
	// SnapshotIndex is the last index in the newest snapshot, 0 without one.
	SnapshotIndex uint64
	// Index and Term are those of the entry with the new configuration.
	Index, Term uint64
}

// Recover rewrites the configuration of a group whose majority is lost, so that this node
// alone decides for it. The group's raft must not run. Entries that only the lost voters
// had are lost. Entries of this replica's log that were never acknowledged may take
// effect. If dry is set, Recover changes nothing and only returns what it would do.
//
// The new configuration is an entry of a new term at the end of the log. Recover writes
// the term first. So a crash between the two writes changes nothing that matters, and
// Recover can be called again.
func (g *Group) Recover(dry bool) (*Recovery, error) {
	r, self, err := g.planRecovery()
	if err != nil || dry {
		return r, err
	}
	now := uint64(time.Now().UnixNano())
	if err := errors.Join(g.stable.SetUint64(recoveredKey, now), g.stable.SetUint64(unloggedKey, now), g.stable.SetUint64(raftTermKey, r.Term)); err != nil {
		return nil, fmt.Errorf("recover group %d: %w", g.id, err)
	}
	conf := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: self.ID, Address: self.Address}}}
	err = g.logs.StoreLog(&raft.Log{Index: r.Index, Term: r.Term, Type: raft.LogConfiguration,
		Data: raft.EncodeConfiguration(conf), AppendedAt: time.Now()})
	if err != nil {
		return nil, fmt.Errorf("recover group %d: %w", g.id, err)
	}
	return r, nil
}

// recoveredKey has the time of the last call of Recover. So has unloggedKey, until RecoveryLogged.
var recoveredKey, unloggedKey = []byte("SpexRecovered"), []byte("SpexRecoveryUnlogged")

// Recovered returns when this replica was last recovered, in Unix nanoseconds, or 0.
func (g *Group) Recovered() (int64, error) { return g.timeOf(recoveredKey) }

// UnloggedRecovery is like Recovered, but returns 0 once RecoveryLogged was called.
func (g *Group) UnloggedRecovery() (int64, error) { return g.timeOf(unloggedKey) }

// RecoveryLogged durably notes that the group's log has all that follows from the last recovery.
func (g *Group) RecoveryLogged() error { return g.stable.SetUint64(unloggedKey, 0) }

func (g *Group) timeOf(key []byte) (int64, error) {
	at, err := g.stable.GetUint64(key)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return 0, nil
	}
	return int64(at), err
}

func (g *Group) planRecovery() (*Recovery, raft.Server, error) {
	var self raft.Server
	if !g.HasState() {
		return nil, self, fmt.Errorf("group %d: %w: the group has no state on this node", g.id, ErrNothingToRecover)
	}
	conf, r, err := g.lastConfiguration()
	if err != nil {
		return nil, self, err
	}
	member := false
	for _, s := range conf.Servers {
		if string(s.ID) == g.store.opts.NodeID {
			self, member = s, true
		}
		if s.Suffrage == raft.Voter {
			r.Voters = append(r.Voters, string(s.ID))
		} else {
			r.Nonvoters = append(r.Nonvoters, string(s.ID))
		}
	}
	if !member {
		return r, self, fmt.Errorf("group %d: %w: the voters are %v", g.id, ErrNotMember, r.Voters)
	}
	if len(r.Voters) == 1 && self.Suffrage == raft.Voter {
		return r, self, fmt.Errorf("group %d: %w: this node is the only voter already", g.id, ErrNothingToRecover)
	}
	term, err := g.Term()
	if err != nil {
		return nil, self, err
	}
	r.Term, r.Index = max(term, r.LastTerm)+1, r.LastIndex+1
	return r, self, nil
}

// lastConfiguration returns the newest configuration, from the log or, if the log has
// none, from the snapshot.
func (g *Group) lastConfiguration() (conf raft.Configuration, r *Recovery, err error) {
	r = &Recovery{Group: g.id}
	list, err := g.snaps.List()
	if err != nil {
		return conf, nil, err
	}
	if len(list) > 0 {
		conf = list[0].Configuration
		r.SnapshotIndex, r.LastIndex, r.LastTerm = list[0].Index, list[0].Index, list[0].Term
	}
	err = g.log.be.scan(func(l *raft.Log) error {
		if l.Type == raft.LogConfiguration {
			conf = raft.DecodeConfiguration(l.Data)
		}
		r.LastIndex, r.LastTerm = max(r.LastIndex, l.Index), max(r.LastTerm, l.Term)
		return nil
	})
	return conf, r, err
}
