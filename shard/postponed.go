package shard

import (
	"slices"

	"github.com/spexio/spex/internal/node/effort"
)

// postponed has the commands that have left the lanes of their callers, and for which the budget of an entry did not suffice.
// Their instances take turns. No command overtakes a postponed one of its instance, except in a backlog; see placeOf.
// The queue's mutex guards it.
type postponed struct {
	of map[effort.Instance][]item
	// turns has the keys of that map in the order of their turns.
	turns []effort.Instance
	// commands counts the items, including abandoned ones.
	commands int
}

// effort returns what a budget must know about the command.
func (it item) effort() effort.Command {
	if it.call.efforts == nil {
		return effort.Command{}
	}
	return it.call.efforts[it.pos]
}

// has reports whether the instance of a command has postponed commands.
func (p *postponed) has(cmd effort.Command) bool { return p.of[cmd.Instance] != nil }

// exchange returns the commands of an entry: postponed ones, as far as there is room, and then fresh ones. It postpones the fresh
// ones that must wait.
func (p *postponed) exchange(fresh []item, room share, budget *effort.Budget) []item {
	batch := p.take(room, budget)
	if batch == nil {
		batch = fresh[:0]
	}
	for _, it := range fresh {
		cmd := it.effort()
		if !p.has(cmd) && budget.Admit(cmd) {
			batch = append(batch, it)
		} else {
			p.add(it)
		}
	}
	return batch
}

func (p *postponed) add(it item) {
	cmd := it.effort()
	if p.of == nil {
		p.of = map[effort.Instance][]item{}
	}
	if !p.has(cmd) {
		p.turns = append(p.turns, cmd.Instance)
	}
	waiting := p.of[cmd.Instance]
	p.of[cmd.Instance] = slices.Insert(waiting, placeOf(it, waiting), it)
	p.commands++
}

// backlog is how many commands of an instance must wait before their steps are sorted. Until then, their arrival is evidence.
const backlog = 16

// placeOf returns the place of a command among those of its instance that wait. In a backlog, the steps of concurrent calls go by
// their times. Otherwise each wait would make steps later, later steps would cost more, and the backlog would never end.
func placeOf(it item, waiting []item) int {
	place, cmd := len(waiting), it.effort()
	for len(waiting) >= backlog && place > 0 && waiting[place-1].call != it.call && cmd.MayOvertake(waiting[place-1].effort()) {
		place--
	}
	return place
}

// take removes one command of each instance in turn, until no more fit. It drops abandoned ones.
func (p *postponed) take(room share, budget *effort.Budget) (batch []item) {
	turns := p.turns
	p.turns = nil
	for ; len(turns) > 0; turns = turns[1:] {
		instance := turns[0]
		items := p.of[instance]
		if it := items[0]; !it.call.abandoned {
			size := commandSize(it.data)
			if room.commands <= 0 || size > room.bytes || !budget.Admit(it.effort()) {
				p.turns = append(p.turns, instance)
				continue
			}
			room = share{room.commands - 1, room.bytes - size}
			batch = append(batch, it)
		}
		items[0] = item{}
		p.commands--
		if len(items) == 1 {
			delete(p.of, instance)
			continue
		}
		p.of[instance] = items[1:]
		turns = append(turns, instance)
	}
	return batch
}

// refuses reports whether a call must not add to the postponed commands, since they fill half of a queue with this limit.
// The other half is for other instances, also those of the same caller.
func (p *postponed) refuses(c *call, limit int) bool {
	return c.caller != "" && p.commands >= limit/2 && slices.ContainsFunc(c.efforts, p.has)
}

// removeAll returns all commands, and forgets them.
func (p *postponed) removeAll() (all []item) {
	for _, instance := range p.turns {
		all = append(all, p.of[instance]...)
	}
	*p = postponed{}
	return all
}
