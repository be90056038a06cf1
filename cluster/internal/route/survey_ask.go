package route

import (
	"context"
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/wire/callctx"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/shard"
	"github.com/spexio/spex/shard/store"
)

// This file asks the nodes of a cluster about their replicas, and reads from the responses who leads a group, who is behind,
// and why nobody leads.

// Surveyor asks the nodes of a cluster for their status. It is safe for concurrent use.
type Surveyor struct {
	// ID is this node.
	ID string
	// Catalog is its replica of the catalog, and CatalogVoters lists the voters of that group.
	Catalog       *catalog.Catalog
	CatalogVoters func() []string
	// Local responds for this node, and Remote asks another one.
	Local  func(context.Context, *peerv1.StatusRequest) *peerv1.StatusResponse
	Remote func(ctx context.Context, to string, req *peerv1.StatusRequest) (*peerv1.StatusResponse, error)
}

// ReplicaKey names the replica of a group on a node.
type ReplicaKey struct {
	Node  string
	Group uint32
}

// Replicas has what nodes have said about their replicas.
type Replicas map[ReplicaKey]*peerv1.GroupStatus

// Of returns what a node has said about its replica of a group, or nil.
func (r Replicas) Of(node string, group uint32) *peerv1.GroupStatus {
	return r[ReplicaKey{node, group}]
}

// NewestLeader returns which of the nodes leads a group, by the statuses that they sent: the
// one that leads in the highest term and has applied the first command of that term. It
// returns "" and nil if no node reports that it leads.
func NewestLeader(group uint32, nodes []string, said Replicas) (id string, lead *peerv1.GroupStatus) {
	for _, node := range nodes {
		if s := said[ReplicaKey{node, group}]; s.GetLeading() && (lead == nil || s.GetTerm() > lead.GetTerm()) {
			id, lead = node, s
		}
	}
	return id, lead
}

// Follows reports whether a replica follows the given leader, by the status that it sent.
func Follows(s *peerv1.GroupStatus, leader string, lead *peerv1.GroupStatus) bool {
	return s.GetLeader() == leader && s.GetTerm() == lead.GetTerm()
}

// Leader asks the members of a group which of them leads it. It waits for members that
// do not answer only until a majority of the voters is known to follow one leader.
func (a *Surveyor) Leader(ctx context.Context, group uint32) (id string, lead *peerv1.GroupStatus) {
	members := a.Catalog.Placement(group).GetReplicas()
	if group == store.CatalogGroup {
		members = a.CatalogVoters()
	}
	ctx, cancel := context.WithTimeout(ctx, SurveyPatience)
	defer cancel()
	said := a.Members(ctx, group, members, func(said Replicas) bool {
		id, lead := NewestLeader(group, members, said)
		following := 0
		for _, v := range lead.GetVoters() {
			if v == id || Follows(said[ReplicaKey{v, group}], id, lead) {
				following++
			}
		}
		return following > len(lead.GetVoters())/2
	})
	return NewestLeader(group, members, said)
}

// Members asks the members of a group concurrently for its status, until all have
// answered, ctx ends, or the function enough returns true. The result has no entry for a
// member that had not answered by then, and nil for a member that answered but has no
// replica.
func (a *Surveyor) Members(ctx context.Context, group uint32, members []string, enough func(said Replicas) bool) Replicas {
	var work panics.Group
	defer work.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		from string
		resp *peerv1.StatusResponse
	}
	answers := make(chan answer, len(members))
	for _, m := range members {
		work.Go(func() {
			got := answer{from: m}
			defer func() { answers <- got }() // also after a panic
			got.resp = a.Node(ctx, m, &peerv1.StatusRequest{Groups: []uint32{group}})
		})
	}
	said := Replicas{}
	for range members {
		a := <-answers
		if a.resp == nil {
			continue
		}
		key := ReplicaKey{a.from, group}
		said[key] = nil
		for _, g := range a.resp.GetGroups() {
			if g.GetGroup() == group {
				said[key] = g
			}
		}
		if enough(said) {
			break
		}
	}
	return said
}

// Node returns the status of a node, which may be this one, or nil if it does not answer.
func (a *Surveyor) Node(ctx context.Context, id string, req *peerv1.StatusRequest) *peerv1.StatusResponse {
	if id == a.ID {
		return a.Local(ctx, req)
	}
	resp, err := a.Remote(ctx, id, req)
	if err != nil {
		return nil
	}
	return resp
}

// StateRefused is the state of a replica that could not be opened.
const StateRefused = "refused"

// SurveyPatience is how long a status waits for a node that does not answer.
const SurveyPatience = 2 * time.Second

// patienceOf returns how long a status waits for the nodes. The hash of a large state can
// take long, so a status with hashes waits for nearly all of the caller's time. The rest
// is enough for the caller to get the answers of the other nodes before its deadline.
func patienceOf(ctx context.Context, hash bool) time.Duration {
	if !hash {
		return SurveyPatience
	}
	return max(callctx.Share(ctx, 9, 10, 5*SurveyPatience), SurveyPatience)
}

// All asks the nodes for their status. The answers are in the order of the nodes, with
// nil for a node that did not answer.
func (a *Surveyor) All(ctx context.Context, nodes []*statev1.Node, hash bool) []*peerv1.StatusResponse {
	ctx, cancel := context.WithTimeout(ctx, patienceOf(ctx, hash))
	defer cancel()
	answers := make([]*peerv1.StatusResponse, len(nodes))
	var work panics.Group
	for i, node := range nodes {
		work.Go(func() { answers[i] = a.Node(ctx, node.GetId(), &peerv1.StatusRequest{StateHash: hash}) })
	}
	work.Wait()
	return answers
}

// TakesPart reports whether a replica takes part in its group: it is open and not halted.
func TakesPart(s *peerv1.GroupStatus) bool {
	switch s.GetState() {
	case "", shard.StateHalted, shard.StateShutdown, StateRefused:
		return false
	}
	return true
}
