package effort

import (
	"cmp"
	"hash/maphash"

	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/timeline"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

var hashSeed = maphash.MakeSeed()

// Instance is the hash of an instance's key, and 0 for no instance. Two instances with one hash merely share their turns.
type Instance uint64

func instanceOf(key machine.Key) Instance { return Instance(maphash.Comparable(hashSeed, key) | 1) }

// Command is what a budget must know about a command.
type Command struct {
	// Instance is 0 for a command that never waits for a later entry.
	Instance Instance
	order    order
}

// order is the evidence for the place of a command in a history.
type order struct {
	eventTime        int64
	version, process uint64
	// thread is 0 if the step may have raced with any other step, even one of its process.
	thread uint64
	// doubtful is set if the command may have the history judged again, whatever came before it.
	doubtful bool
	// free is set for a step of a named process, whose time alone gives it its place.
	free bool
}

// MayOvertake reports whether a step has happened before one of another process that waits already. If both wait, the earlier one is
// cheaper first.
func (c Command) MayOvertake(waiting Command) bool {
	a, b := c.order, waiting.order
	return a.free && b.free && a.process != b.process && a.eventTime < b.eventTime
}

// Describe returns the Command of cmd, and keeps nothing of cmd.
func Describe(cmd *statev1.Command) Command {
	key := keyOf(cmd)
	if key == nil {
		return Command{}
	}
	return Command{instanceOf(machine.KeyOf(key)), orderOf(cmd)}
}

// keyOf returns the instance of a command that must not overtake the steps of that instance, and nil for any other command.
// A verdict is about a stored step, and keeps its place among the changes of its model.
func keyOf(cmd *statev1.Command) *statev1.Key {
	if step := cmd.GetStep(); step != nil {
		return step.GetKey()
	}
	return cmp.Or(
		cmd.GetInitInstance().GetKey(), cmd.GetMockInstance().GetKey(), cmd.GetDeleteInstance().GetKey(), cmd.GetEndHold().GetKey(), cmd.GetMarkLostCommit().GetKey(),
		cmd.GetRefuseStep().GetStep().GetKey(), cmd.GetFireTimeout().GetStep().GetKey(), cmd.GetPruneInstance().GetStep().GetKey())
}

func orderOf(cmd *statev1.Command) order {
	step := cmd.GetStep()
	if step == nil {
		return order{doubtful: cmd.GetRefuseStep() != nil || cmd.GetFireTimeout() != nil || cmd.GetEndHold() != nil}
	}
	sender := provenance.Stamp(step.GetStamp()).Fields()
	o := order{eventTime: step.GetEventTime(), version: step.GetVersion(), doubtful: step.GetDoubtMillis() != 0}
	o.process = maphash.Comparable(hashSeed, [...]string{sender.Service, sender.Replica, provenance.WithoutThread(sender.Process)})
	position := step.GetObservation().GetPosition()
	if position != nil && !position.GetGlobal() {
		o.version = position.GetMajor()
	}
	if position != nil || provenance.NamesThread(sender.Process) {
		o.thread = o.process ^ maphash.String(hashSeed, sender.Process)
	}
	hasFixedPlace := step.GetExpectedSeq() != 0 || step.GetBehind() != "" || position != nil
	o.free = sender.Replica != "" && o.eventTime != 0 && !o.doubtful && !hasFixedPlace
	return o
}

// plainlyFollows reports whether nothing suggests another order for two commands of an instance.
func (o order) plainlyFollows(before order) bool {
	switch {
	case o.doubtful, o.version < before.version:
		return false
	case o.eventTime == 0:
		return true
	case o.eventTime <= before.eventTime:
		return false
	}
	return o.thread != 0 && o.thread == before.thread || !timeline.Close(before.eventTime, o.eventTime)
}

// trail follows the order of one instance's commands.
type trail struct {
	last order
	// risky is for how many commands a replay can still reach one whose order was not plain.
	risky int
}

// then returns the trail after one more command.
func (t trail) then(next order) trail {
	t.risky = max(t.risky-1, 0)
	if !next.plainlyFollows(t.last) {
		t.risky = judge.MaxReplayed
	}
	if next.eventTime == 0 {
		next.eventTime, next.thread = t.last.eventTime, t.last.thread
	}
	t.last = next
	return t
}
