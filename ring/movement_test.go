package ring

import "slices"

// Move is what changes for one shard between two placements.
type Move struct {
	Shard uint32
	// Add and Remove are the members that gain and lose a replica, sorted.
	Add, Remove []string
	// From and To are the owners before and after. They are equal when only
	// replicas change, and "" where the shard does not exist.
	From, To string
}

// Movement returns the changes from one placement to another, in order of shard id. It
// leaves out shards without a change. The placements may have different members and
// different numbers of shards.
func Movement(from, to Placement) []Move {
	var moves []Move
	for i := range max(from.NumShards(), to.NumShards()) {
		shard := uint32(i + 1)
		before, after := from.Replicas(shard), to.Replicas(shard)
		m := Move{
			Shard:  shard,
			Add:    without(after, before),
			Remove: without(before, after),
			From:   from.Owner(shard),
			To:     to.Owner(shard),
		}
		if len(m.Add) > 0 || len(m.Remove) > 0 || m.From != m.To {
			moves = append(moves, m)
		}
	}
	return moves
}

// without returns the members of a that are not in b, sorted.
func without(a, b []string) []string {
	var out []string
	for _, id := range a {
		if !slices.Contains(b, id) {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out
}

// NumShards returns the number of shards; their ids are 1..NumShards().
func (p Placement) NumShards() int { return len(p.shards) }

// NumReplicas returns how many members hold each shard: the requested number, or the
// number of members if that is smaller.
func (p Placement) NumReplicas() int { return p.replicas }

// Load has the number of shards that a member owns, and the number that it holds, owned
// ones included.
type Load struct {
	Member string
	Owned  int
	Held   int
}

// Loads returns the load of every member, in order of member id.
func (p Placement) Loads() []Load {
	at := make(map[string]int, len(p.members))
	loads := make([]Load, len(p.members))
	for i, id := range p.members {
		at[id] = i
		loads[i].Member = id
	}
	for _, replicas := range p.shards {
		for j, id := range replicas {
			loads[at[id]].Held++
			if j == 0 {
				loads[at[id]].Owned++
			}
		}
	}
	return loads
}

// Skew returns the difference between the highest and the lowest number of shards that a
// member owns, and the same difference for the shards that members hold.
func (p Placement) Skew() (owned, held int) {
	loads := p.Loads()
	if len(loads) == 0 {
		return 0, 0
	}
	lo, hi := loads[0], loads[0]
	for _, l := range loads[1:] {
		lo.Owned, hi.Owned = min(lo.Owned, l.Owned), max(hi.Owned, l.Owned)
		lo.Held, hi.Held = min(lo.Held, l.Held), max(hi.Held, l.Held)
	}
	return hi.Owned - lo.Owned, hi.Held - lo.Held
}
