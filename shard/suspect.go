package shard

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
)

// Failover lets a group replace a lost leader sooner than Raft alone would. All methods
// are called concurrently and must return soon after their context ends.
//
// # Why Raft's own timers are not enough
//
// A follower of hashicorp/raft checks for a lost leader at random moments, one to two
// heartbeat timeouts apart. So it may take up to three timeouts to notice the loss. It
// then asks for votes. The voters that have not checked yet refuse, because they still
// believe in the leader. So the follower that checks last determines when the election
// succeeds. With many groups on one node, the slowest group determines when all of them
// have a leader again. Two followers that check at the same moment split the votes, and
// wait again.
//
// # What a group does instead
//
// A follower that has heard nothing for Timing.Refused checks whether the leader's
// process is gone. The process counts as gone if its machine refuses connections to its
// address, or if the process was started again and answers that it does not lead. If the
// process is gone, or the follower has heard nothing for Timing.Silent, the follower asks
// the other voters whether they have lost the leader too. If a majority has, this
// follower included, the voter with the longest log in this majority begins an election,
// and the other voters wait. This works like a pre-vote, except that the voters also
// check whether the leader's process is gone. Raft decides the election by its own rules,
// as after a transfer of leadership: a wrong suspicion costs an election, never safety.
// Raft's own timers keep running.
//
// The same procedure starts a group that has no leader to lose, because the group is
// new or all its nodes were restarted. A majority that has not heard from a leader
// since its start begins an election, unless a node that answers knows of a leader.
type Failover interface {
	// AskLost calls Group.Lost on another node and returns its answer.
	AskLost(ctx context.Context, nodeID string, group uint32, leader string, term uint64) (Lost, error)
	// Gone reports whether it is certain that the node's process does not run at its
	// address.
	Gone(ctx context.Context, nodeID string) bool
	// Deliver passes a message to a group's Raft on this node as if a peer had sent it,
	// and returns Raft's answer.
	Deliver(ctx context.Context, group uint32, message any) (answer any, err error)
}

// Lost is a node's answer to a question about a leader.
type Lost struct {
	// Lost is set when the node has lost the leader: the leader has fallen silent, or the
	// node itself was the leader and no longer leads.
	Lost bool
	// LastTerm and LastIndex are those of the last entry of the node's log. They are 0
	// when the node cannot take over, whatever its log holds.
	LastTerm, LastIndex uint64
}

// Lost answers a voter that asks about the leader of a term. leader is empty when the
// voter does not know the leader.
func (g *Group) Lost(ctx context.Context, leader string, term uint64) Lost {
	answer := Lost{}
	answer.LastTerm, answer.LastIndex = g.lastEntry()
	switch {
	case g.ctx.Err() != nil || g.adapter.haltCause() != nil || g.mustNotVote():
		return Lost{}
	case leader == g.cfg.NodeID:
		answer.Lost = !g.raftLeads() || g.raft.CurrentTerm() != term
	default:
		// A node that has not heard from a leader may be in an earlier term: after a
		// bootstrap, only the node that wrote the first configuration has the term of the
		// bootstrap.
		own := g.raft.CurrentTerm()
		answer.Lost = (own == term || own < term && g.noLeaderSeen()) && g.leaderLost(ctx, leader)
		if answer.Lost {
			g.suspectWake.Set()
		}
	}
	return answer
}

// lastEntry returns the term and the index of the last entry of this node's log.
func (g *Group) lastEntry() (term, index uint64) {
	stats := g.raft.Stats()
	number := func(key string) uint64 {
		n, _ := strconv.ParseUint(stats[key], 10, 64)
		return n
	}
	term, index = number("last_log_term"), number("last_log_index")
	if snapshot := number("last_snapshot_index"); snapshot > index {
		return number("last_snapshot_term"), snapshot
	}
	return term, index
}

// silence returns for how long this node has not heard from a leader. Time before the
// group was opened does not count. It returns 0 when this node leads.
func (g *Group) silence() time.Duration {
	last := g.raft.LastContact()
	state := g.raft.State()
	if state == raft.Leader {
		g.led.Store(int64(time.Since(g.opened)))
	}
	if state != raft.Follower && state != raft.Candidate || g.adapter.haltCause() != nil {
		return 0
	}
	// A leader that stepped down did not hear from another leader while it led. That
	// time does not count.
	silence := time.Since(g.opened) - time.Duration(g.led.Load())
	if !last.IsZero() {
		silence = min(silence, time.Since(last))
	}
	return silence
}

// noLeaderSeen reports whether, since the group was opened, this node has not heard
// from a leader, has not led and has not given its vote. If there is a leader, this
// node does not know it.
func (g *Group) noLeaderSeen() bool {
	_, known := g.Leader()
	return !known && g.raft.LastContact().IsZero() && g.led.Load() == 0 && g.adapter.haltCause() == nil
}

// leaderLost reports whether this node has lost the leader. It may take as long as a
// check of the leader's process.
func (g *Group) leaderLost(ctx context.Context, leader string) bool {
	known, ok := g.Leader()
	if leader == "" {
		leader = known
	}
	if ok && known != leader {
		return false
	}
	if !ok && g.raft.State() == raft.Candidate {
		return true // Raft's own timers fired first
	}
	silence := g.silence()
	switch {
	case leader == "" && g.noLeaderSeen():
		return true
	case silence < g.cfg.Timing.Refused:
		return false
	case silence >= g.cfg.Timing.Silent:
		return true
	}
	return g.leaderGone(ctx, leader) && g.silence() >= silence
}

// leaderGone reports whether it is certain that a leader's process has ended or no longer
// leads.
func (g *Group) leaderGone(ctx context.Context, leader string) bool {
	if leader == "" || leader == g.cfg.NodeID {
		return false
	}
	if g.cfg.Failover.Gone(ctx, leader) {
		return true
	}
	answer, err := g.cfg.Failover.AskLost(ctx, leader, g.cfg.ID, leader, g.raft.CurrentTerm())
	return err == nil && answer.Lost
}

// suspectLoop checks the leader while this node follows.
func (g *Group) suspectLoop() {
	if g.cfg.Failover == nil {
		return
	}
	var s suspicion
	for g.awaitCheck(&s, g.checkLeader(&s)) {
	}
}

// awaitCheck waits until the next check of the leader is due: after d, when a vote is
// split, or when a voter asks about the leader. Only the first question in a term counts,
// for two reasons. Every node that checks the leader asks the other voters, so the nodes
// would wake each other again and again. And a voter that asks a second time has waited in
// vain for another voter to campaign, so it now campaigns itself. awaitCheck returns false
// when the group ends.
func (g *Group) awaitCheck(s *suspicion, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			return true
		case <-g.suspectWake:
			if !s.woken {
				s.woken = true
				return true
			}
		case <-g.ballots.wake:
			return true
		case <-g.ctx.Done():
			return false
		}
	}
}

// suspicion is what a node remembers between two checks of the leader.
type suspicion struct {
	// term is the term that the other fields belong to, and leader the last leader
	// known in it.
	term   uint64
	leader string
	// until is the time up to which this node leaves the election to the voter that should
	// campaign first. After that, this node campaigns itself.
	until time.Time
	// woken is set after a question of another voter has caused a check.
	woken bool
	// campaigned is when this node last campaigned, in any term. It is reset to zero when
	// this node hears from a leader again.
	campaigned time.Time
	// repeated is set when this node has campaigned again after a split vote. It is reset
	// together with campaigned.
	repeated bool
}

// checkLeader checks the leader once. It campaigns if the leader is lost and this node
// is the one that should campaign. It returns the time until the next check.
func (g *Group) checkLeader(s *suspicion) time.Duration {
	step := g.cfg.Timing.Refused
	silence, term := g.silence(), g.raft.CurrentTerm()
	if term != s.term {
		*s = suspicion{term: term, campaigned: s.campaigned, repeated: s.repeated}
	}
	if leader, known := g.Leader(); known {
		s.leader = leader
		if silence < step {
			*s = suspicion{term: term, leader: leader}
		}
	}
	// If this node is a candidate and s.leader is set, Raft's own timers fired before
	// this check, and the voters that still believe in that leader refuse their votes. So
	// only a candidate with an empty s.leader counts as waiting for votes. It waits in vain
	// once another candidate has them.
	split := g.ballots.split(term)
	voting := g.raft.State() == raft.Candidate && s.leader == "" && !split
	var voters []string
	if silence >= step {
		voters, _ = g.members()
	}
	if silence < step || voting || !slices.Contains(voters, g.cfg.NodeID) || g.mustNotVote() {
		// Wait until this node has not heard from a leader for Timing.Refused, but at
		// least a tenth of that time.
		return g.commonWait(max(step-silence, step/10))
	}
	if held := g.heldBack(s); held > 0 && (!split || s.repeated) {
		// Check again after Timing.Refused at the latest: the election may have produced
		// a leader that the group has lost since.
		return min(held, step)
	}
	ctx, cancel := context.WithTimeout(g.ctx, max(step, g.cfg.Timing.Heartbeat/2))
	defer cancel()
	if !g.leaderLost(ctx, s.leader) {
		return step/4 + rand.N(step/4)
	}
	lost := g.agreeingVoters(ctx, voters, s.leader, term)
	if len(lost)+1 < len(voters)/2+1 {
		return step/2 + rand.N(step/2)
	}
	before, votes := g.standing(lost, voters)
	if votes < len(voters)/2+1 {
		return step // a voter with a longer log must campaign
	}
	if before > 0 {
		if s.until.IsZero() {
			s.until = time.Now().Add(time.Duration(before) * step)
		}
		if rest := time.Until(s.until); rest > 0 {
			return rest
		}
	}
	if g.silence() < step || g.raft.CurrentTerm() != term {
		return step
	}
	s.campaigned, s.repeated = time.Now(), split
	level := slog.LevelInfo
	if s.leader == "" && !split {
		level = slog.LevelDebug // no leader was lost: the group starts
	}
	g.cfg.Logger.Log(ctx, level, "a majority hears no leader; this node campaigns", "leader", s.leader, "term", term, "silence", silence.Round(time.Millisecond), "agreeing", len(lost)+1)
	if err := g.campaign(ctx, term); err != nil {
		g.cfg.Logger.Warn("could not start an election", "error", err)
	}
	return step
}

// commonWait returns a wait of at least d that ends at a moment which the groups of this
// node share: to wake an idle process costs more than a check. While this node leads, a
// check finds nothing, and may come later.
func (g *Group) commonWait(d time.Duration) time.Duration {
	common := g.cfg.Timing.Refused / 16
	if g.raftLeads() {
		common = g.cfg.Timing.Refused
	}
	return d + common - time.Duration(time.Now().Add(d).UnixNano())%common
}

// heldBack returns how long this node must still wait before it campaigns again, if it
// has not heard from a leader since it last campaigned. If the nodes or the network are
// too slow for an election, further elections only add load. Then it is better to leave
// the election to Raft's own timers and their pre-votes.
func (g *Group) heldBack(s *suspicion) time.Duration {
	return 2*(g.cfg.Timing.Heartbeat+g.cfg.Timing.Election) - time.Since(s.campaigned)
}

// agreeingVoters asks the voters about the leader and returns the answers of those that
// have lost it too. If this node has not heard from a leader since the group was opened,
// there may be a leader that it does not know yet. Then the answers count only if all
// voters that answer have lost the leader: an unknown leader would be one of these
// voters, and would disagree.
func (g *Group) agreeingVoters(ctx context.Context, voters []string, leader string, term uint64) map[string]Lost {
	answers := g.askVoters(ctx, voters, leader, term)
	asked := len(answers)
	maps.DeleteFunc(answers, func(_ string, answer Lost) bool { return !answer.Lost })
	if len(answers) < asked && g.noLeaderSeen() {
		return nil
	}
	return answers
}

// askVoters asks all voters about the leader, except this node and the leader itself.
// It returns the answers that arrive before ctx ends.
func (g *Group) askVoters(ctx context.Context, voters []string, leader string, term uint64) map[string]Lost {
	type reply struct {
		voter  string
		answer Lost
		err    error
	}
	var asked int
	replies := make(chan reply, len(voters))
	for _, voter := range voters {
		if voter == g.cfg.NodeID || voter == leader {
			continue
		}
		if g.spawn(func() {
			answer, err := g.cfg.Failover.AskLost(ctx, voter, g.cfg.ID, leader, term)
			replies <- reply{voter, answer, err}
		}) {
			asked++
		}
	}
	answers := map[string]Lost{}
	for ; asked > 0; asked-- {
		select {
		case r := <-replies:
			if r.err == nil {
				answers[r.voter] = r.answer
			}
		case <-ctx.Done():
			return answers
		}
	}
	return answers
}

// standing compares this node with the voters that have lost the leader too. The result
// before is the number of voters that should campaign before this node: those with a
// longer log, and those with an equal log and an earlier rank. The result votes is the
// number of votes that this node can get, including its own.
func (g *Group) standing(others map[string]Lost, voters []string) (before, votes int) {
	order := slices.Sorted(slices.Values(voters))
	mine := Lost{}
	mine.LastTerm, mine.LastIndex = g.lastEntry()
	votes = 1
	for voter, theirs := range others {
		longer := cmp.Or(cmp.Compare(theirs.LastTerm, mine.LastTerm), cmp.Compare(theirs.LastIndex, mine.LastIndex))
		if longer <= 0 {
			votes++
		}
		if cmp.Or(longer, cmp.Compare(g.rank(order, g.cfg.NodeID), g.rank(order, voter))) > 0 {
			before++
		}
	}
	return before, votes
}

// rank returns the place of a voter in an order that differs between groups. So when a
// node fails, several nodes share the groups that it led.
func (g *Group) rank(order []string, voter string) int {
	return (slices.Index(order, voter) + int(g.cfg.ID)) % len(order)
}
