package ring

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/buraksezer/consistent"
)

const (
	// MaxMembers is the largest number of members that Place accepts.
	MaxMembers = 200
	// MaxShards is the largest number of shards that Place and NewSlotTable accept.
	MaxShards = 1024

	// virtualNodes is the number of places that each member has on the ring.
	virtualNodes = 20
	// loadFactor bounds the shards that the ring gives to one member: at most ceil(loadFactor *
	// shards / members). For every factor >= 1, this bound is at least 1 and the sum of the bounds
	// is at least the number of shards. So there is always room for a shard, and the library does
	// not panic for lack of it.
	loadFactor = 1.25
)

// ErrArgument is wrapped by every error about an invalid argument.
var ErrArgument = errors.New("ring: bad argument")

// Placement has the members of each shard. It is immutable: callers must not change the
// slices that it returns.
type Placement struct {
	members  []string
	replicas int
	shards   [][]string
}

// member is a member id with the method that the library consistent needs.
type member string

func (m member) String() string { return string(m) }

// Place puts shards 1..shards on the members, each on min(replicas,
// len(members)) of them. The order of members does not matter. There must be 1 to
// MaxMembers members with distinct ids that are not empty, 1 to MaxShards shards, and at
// least one replica. Otherwise the error wraps ErrArgument.
//
// The ring proposes the owner and the replica set of each shard. Place then balances the
// number of replicas on each member (see balanceHeld), and the number of owned shards
// within the replica sets (see balanceOwners).
func Place(members []string, shards, replicas int) (Placement, error) {
	sorted, err := checkMembers(members)
	if err != nil {
		return Placement{}, err
	}
	if shards < 1 || shards > MaxShards {
		return Placement{}, fmt.Errorf("%w: %d shards: want 1 to %d", ErrArgument, shards, MaxShards)
	}
	if replicas < 1 {
		return Placement{}, fmt.Errorf("%w: %d replicas: want at least 1", ErrArgument, replicas)
	}
	p := Placement{members: sorted, replicas: min(replicas, len(sorted)), shards: make([][]string, shards)}

	hash := newDistinctHash()
	ms := make([]consistent.Member, len(sorted))
	for i, id := range sorted {
		ms[i] = member(id)
		// The library hashes names in map order. Hash them here first, in sorted order,
		// so that the values do not depend on the map.
		hash.Sum64([]byte(id))
	}
	c := consistent.New(ms, consistent.Config{
		Hasher:            hash,
		PartitionCount:    shards,
		ReplicationFactor: virtualNodes,
		Load:              loadFactor,
	})
	// The library derives the replicas of a shard from its owner alone, but hashes and
	// sorts all names each time. So ask it only once for each owner.
	sets := make(map[string][]string, len(sorted))
	for i := range p.shards {
		owner := c.GetPartitionOwner(i).String()
		if sets[owner] == nil {
			closest, err := c.GetClosestNForPartition(i, p.replicas)
			if err != nil {
				return Placement{}, fmt.Errorf("ring: place shard %d of %d on %d members: %w", i+1, shards, len(sorted), err)
			}
			for _, m := range closest {
				sets[owner] = append(sets[owner], m.String())
			}
		}
		p.shards[i] = slices.Clone(sets[owner])
	}
	p.balanceHeld()
	p.balanceOwners()
	return p, nil
}

// checkMembers checks the member ids and returns them sorted.
func checkMembers(members []string) ([]string, error) {
	if len(members) < 1 || len(members) > MaxMembers {
		return nil, fmt.Errorf("%w: %d members: want 1 to %d", ErrArgument, len(members), MaxMembers)
	}
	sorted := slices.Clone(members)
	slices.Sort(sorted)
	for i, id := range sorted {
		if strings.TrimSpace(id) == "" {
			return nil, fmt.Errorf("%w: a member id is empty", ErrArgument)
		}
		if i > 0 && sorted[i-1] == id {
			return nil, fmt.Errorf("%w: member %q is named twice", ErrArgument, id)
		}
	}
	return sorted, nil
}

// Members returns the member ids, sorted.
func (p Placement) Members() []string { return p.members }

// Replicas returns the members of a shard, the owner first, and nil for a shard
// that does not exist.
func (p Placement) Replicas(shard uint32) []string {
	if shard < 1 || int(shard) > len(p.shards) {
		return nil
	}
	return p.shards[shard-1]
}

// Owner returns the member that should lead a shard, and "" for a shard that
// does not exist.
func (p Placement) Owner(shard uint32) string {
	if r := p.Replicas(shard); len(r) > 0 {
		return r[0]
	}
	return ""
}
