package effort

import "time"

const (
	// entryTime is the time that an entry has for costly instances, and once more for all others.
	entryTime = 50 * time.Millisecond
	// riskyOfOne bounds the risky commands of one instance in an entry. The bound for all instances begins at riskyAtFirst, and
	// doubles up to riskyAtMost while such commands turn out cheap.
	riskyOfOne   = 8
	riskyAtFirst = 12
	riskyAtMost  = 128
	// shortLife is the number of steps from which a meter remembers an instance. An entry has no more commands of an unknown
	// instance, since all of them may be late.
	shortLife = 12
	// fewestCommands is how many commands an entry may have, however slow they are.
	fewestCommands = 64
	// usualTransit is the longest time of replication for which these limits hold. Beyond it they grow in proportion, or a shard
	// with distant replicas would mostly wait.
	usualTransit = 20 * time.Millisecond
)

// Budget decides which commands the next entry of a shard gets. It belongs to the goroutine that proposes entries.
// A nil Budget has no limits.
type Budget struct {
	meter *Meter
	// transit is the time that an entry takes apart from its applying.
	transit time.Duration
	// riskyOfAll is the present bound for all instances.
	riskyOfAll int

	// The fields below are about the entry that is being filled.
	instances map[Instance]admitted
	costly    time.Duration
	risky     int
}

// admitted is what an entry has of one instance.
type admitted struct {
	profile
	known bool
	// unsure counts the commands that may turn out costly.
	unsure int
}

// NewBudget returns the budget for the shard of a meter, and nil without a meter.
func NewBudget(meter *Meter) *Budget {
	if meter == nil {
		return nil
	}
	return &Budget{meter: meter, riskyOfAll: riskyAtFirst, instances: map[Instance]admitted{}}
}

// Begin begins an entry that has room for so many commands, and returns how many the entry should get.
func (b *Budget) Begin(room int) int {
	if b == nil {
		return room
	}
	clear(b.instances)
	b.costly, b.risky = 0, 0
	affordable := scaled(b, int(entryTime/max(b.meter.pace().ordinary, time.Microsecond)))
	return min(room, max(affordable, fewestCommands))
}

// Admit adds a command to the entry, unless the command must wait for a later entry. It admits the first command of every entry.
func (b *Budget) Admit(cmd Command) bool {
	if b == nil || cmd.Instance == 0 {
		return true
	}
	in, repeated := b.instances[cmd.Instance]
	if !repeated {
		in.profile, in.known = b.meter.profileOf(cmd.Instance)
	}
	in.trail = in.then(cmd.order)
	risky := in.risky > 0 && (in.known || repeated)
	if risky || !in.known {
		in.unsure++
	}
	limit := shortLife
	if in.known {
		limit = riskyOfOne
	}
	switch {
	case in.unsure > scaled(b, limit):
		return false
	case in.isCostly():
		if b.costly >= scaled(b, entryTime) {
			return false
		}
		b.costly += in.cost
	case risky:
		if b.risky >= scaled(b, b.riskyOfAll) {
			return false
		}
		b.risky++
	}
	b.instances[cmd.Instance] = in
	return true
}

// End ends an entry, which took so long from its proposal until it was applied.
func (b *Budget) End(took time.Duration) {
	if b == nil {
		return
	}
	applying := b.meter.pace().lastEntry
	b.riskyOfAll = riskyAtFirst
	if applying < b.costly+scaled(b, entryTime) {
		b.riskyOfAll = min(max(2*b.risky, riskyAtFirst), riskyAtMost)
	}
	// The estimate rises slowly, so that a few slow writes to a disk do not lift the limits.
	b.transit = min(max(took-applying, 0), b.transit+usualTransit/4)
}

// scaled returns a limit for the budget's time of replication.
func scaled[T int | time.Duration](b *Budget, limit T) T {
	return T(float64(limit) * max(float64(b.transit)/float64(usualTransit), 1))
}
