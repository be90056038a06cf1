package cluster

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/cluster/internal/route"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/wire/callctx"
	"github.com/spexio/spex/internal/wire/refusal"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// listNewest merges the latest instances of all shards. It asks all of them for what follows one place, again and
// again, until the page is full or the time of the call is nearly over. A place holds for every slot, so splits
// between two rounds or two pages do not matter.
func (n *Node) listNewest(ctx context.Context, req *spexv1.ListInstancesRequest) (*spexv1.ListInstancesResponse, error) {
	cluster := n.catalog.machine.Cluster()
	if cluster.Shards == 0 {
		return nil, unavailable("this node does not have the catalog yet: try again, or ask another node")
	}
	at, err := route.ParseTimeToken(req.GetPageToken())
	if err != nil {
		return nil, err
	}
	m := &timeMerge{order: req.GetOrder(), size: int(req.GetPageSize()), at: at, page: &spexv1.ListInstancesResponse{}}
	// The hash gives each shard about the same part of a page.
	each := min(m.size, 2*m.size/int(cluster.Shards)+20)
	paced, cancel := answerContext(ctx)
	defer cancel()
	for {
		call, cancel := callctx.WithShare(ctx, 1, listShare)
		answers := n.router.OnAll(call, stale(req.GetConsistency()), func() *peerv1.ForwardRequest { return listRequest(req, api.FormatPlace(m.at), each) })
		cancel()
		more, err := m.add(answers)
		full := len(m.page.Instances) == m.size
		switch {
		case err != nil:
			return nil, err
		case !more || full && !req.GetPaged():
			return m.page, nil
		case req.GetPaged() && (full || enoughForOneCall(m.page) || len(m.page.Failures) > 0 || paced.Err() != nil):
			m.page.NextPageToken, m.page.ReachedTime = route.TimeToken(m.at), timestamppb.New(m.at.At)
			return m.page, nil
		case paced.Err() != nil:
			return nil, tooManyToSort()
		}
	}
}

func tooManyToSort() error {
	return refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED, "there are more instances than the call could examine in time: set paged, ask for one specification or state, or give the call more time")
}

// timeMerge makes one page in the order of time from the pages of the shards.
type timeMerge struct {
	order spexv1.InstanceOrder
	// size is that of the page.
	size int
	// at is the place up to which page has the instances of all shards that answered.
	at   fsm.Place
	page *spexv1.ListInstancesResponse
}

// add takes what the shards have after m.at, up to the first place at which one of them has stopped: beyond it, that
// shard may have more. It reports whether the list goes on.
func (m *timeMerge) add(answers []route.PartAnswer) (more bool, err error) {
	var found []*spexv1.Instance
	var end fsm.Place
	m.page.Reads = nil // those of the last round stand for all
	for _, a := range answers {
		list := a.Resp.GetList()
		reached, stopped, err := reach(a)
		if refusesFilter(err) {
			return false, err
		}
		if err != nil {
			m.fail(a.Shard, err)
			continue
		}
		if stopped && (!more || query.ComparePlaces(reached, end) < 0) {
			end, more = reached, true
		}
		found = append(found, list.GetInstances()...)
		addExamined(m.page, list)
	}
	found = slices.DeleteFunc(found, func(in *spexv1.Instance) bool {
		return more && query.ComparePlaces(m.placeOf(in), end) > 0
	})
	slices.SortFunc(found, m.compare)
	if room := m.size - len(m.page.Instances); len(found) > room {
		found, end, more = found[:room], m.placeOf(found[room-1]), true
	}
	m.page.Instances, m.at = append(m.page.Instances, found...), end
	return more, nil
}

// reach returns the place at which a shard has stopped, if it has.
func reach(a route.PartAnswer) (at fsm.Place, stopped bool, err error) {
	list := a.Resp.GetList()
	if a.Err != nil || list.GetReachedTime() == nil {
		return at, false, a.Err
	}
	at, err = api.ParsePlace(list.GetNextPageToken())
	return at, true, err
}

func (m *timeMerge) fail(id uint32, err error) {
	i, known := slices.BinarySearchFunc(m.page.Failures, id, func(f *spexv1.ShardFailure, id uint32) int { return int(f.GetShard()) - int(id) })
	if !known {
		m.page.Failures = slices.Insert(m.page.Failures, i, shardFailure(id, err))
	}
}

func (m *timeMerge) placeOf(in *spexv1.Instance) fsm.Place {
	if m.order == spexv1.InstanceOrder_INSTANCE_ORDER_CREATED {
		return fsm.Place{At: in.GetCreatedAt().AsTime(), ID: in.GetId()}
	}
	return fsm.Place{At: in.GetUpdatedAt().AsTime(), ID: in.GetId()}
}

func (m *timeMerge) compare(a, b *spexv1.Instance) int {
	return query.ComparePlaces(m.placeOf(a), m.placeOf(b))
}
